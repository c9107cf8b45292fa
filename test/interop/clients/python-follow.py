"""Follows a topic until it is killed: `python-follow.py CLIENT PORT TOPIC GROUP`. An empty GROUP reads without one.

Prints `read: PARTITION OFFSET VALUE` for each committed record.
"""

import asyncio
import sys

client, port, topic, group = sys.argv[1:]
server = f"127.0.0.1:{port}"
options = dict(
    bootstrap_servers=server, group_id=group or None, isolation_level="read_committed",
    auto_offset_reset="earliest", auto_commit_interval_ms=200,
)


def show(partition, offset, value):
    print(f"read: {partition} {offset} {value.decode()}", flush=True)


def kafka_python():
    import kafka

    consumer = kafka.KafkaConsumer(**options)
    if group:
        consumer.subscribe([topic])
    else:
        consumer.assign([kafka.TopicPartition(topic, each) for each in consumer.partitions_for_topic(topic)])
    for record in consumer:
        show(record.partition, record.offset, record.value)


def confluent_kafka():
    import confluent_kafka as kafka

    config = {name.replace("_", "."): value for name, value in options.items()}
    consumer = kafka.Consumer({**config, "group.id": group or "unused", "enable.auto.commit": bool(group)})
    if group:
        consumer.subscribe([topic])
    else:
        consumer.assign([kafka.TopicPartition(topic, each) for each in consumer.list_topics(topic).topics[topic].partitions])
    while True:
        record = consumer.poll()
        if record.error() is not None:
            raise kafka.KafkaException(record.error())
        show(record.partition(), record.offset(), record.value())


async def aiokafka():
    from aiokafka import AIOKafkaConsumer

    async with AIOKafkaConsumer(topic, **options) as consumer:
        async for record in consumer:
            show(record.partition, record.offset, record.value)


{"kafka-python": kafka_python, "confluent-kafka": confluent_kafka, "aiokafka": lambda: asyncio.run(aiokafka())}[client]()
