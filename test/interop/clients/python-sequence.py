"""`python-sequence.py BOOTSTRAP TOPIC PARTITIONS INTERVAL_MS`: a librdkafka idempotent producer and one consumer per
group protocol. test/cluster/rounds/sequence-history.ts describes the output."""

import os
import select
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

bootstrap, topic, partitions, interval_ms = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
COMMON = {
    "bootstrap.servers": bootstrap,
    "socket.timeout.ms": 2000,
    "reconnect.backoff.max.ms": 250,
    "retry.backoff.max.ms": 250,
    "topic.metadata.refresh.interval.ms": 5000,
    "enable.metrics.push": False,
}


def report(*fields):
    os.write(1, (" ".join(map(str, fields)) + "\n").encode())


def on_delivery(error, message):
    if error:
        report("failed", error)
    else:
        number, offset = int(message.value()), message.offset()
        # librdkafka reports no offset for a batch that a later batch acknowledges implicitly. The consumers and the
        # stored log still check its position.
        report("acked producer", message.partition(), number // partitions if offset is None else offset, number)


def produce():
    producer = Producer({**COMMON, "enable.idempotence": True, "message.timeout.ms": 0, "request.timeout.ms": 2000})
    count = 0
    while not select.select([sys.stdin], [], [], interval_ms / 1000)[0]:
        producer.produce(topic, str(count), partition=count % partitions, on_delivery=on_delivery)
        producer.poll(0)
        count += 1
    producer.flush()
    report("sent", count)


def consume(protocol):
    timeouts = {"session.timeout.ms": 10000, "heartbeat.interval.ms": 1000} if protocol == "classic" else {}
    group = {"group.id": f"{topic}-{protocol}", "group.protocol": protocol, **timeouts}
    consumer = Consumer({**COMMON, **group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(0.2)
        while message is not None:
            if message.error():
                report("failed" if message.error().fatal() else "retrying", message.error())
            else:
                report("read", protocol, message.partition(), message.offset(), int(message.value()))
            message = consumer.poll(0)
        commit(consumer, protocol)
        time.sleep(0.3)


def commit(consumer, protocol):
    try:
        for entry in consumer.commit(asynchronous=False):
            if entry.error is None and entry.offset >= 0:
                report("committed", protocol, entry.partition, entry.offset)
    except KafkaException as problem:
        if problem.args[0].code() != KafkaError._NO_OFFSET:
            print("commit postponed:", problem, file=sys.stderr)


threading.excepthook = lambda failure: report("failed", repr(failure.exc_value))
threading.Thread(target=produce).start()
for group_protocol in ("classic", "consumer"):
    threading.Thread(target=consume, args=(group_protocol,)).start()
