"""One of kafka-python, confluent-kafka and aiokafka against a broker: `python-clients.py CLIENT PORT TOPIC [configs]`.

Prints `did: STEP` per step and `record: JSON` per consumed record; client-program.ts checks both.
"""

import asyncio
import json
import sys
import threading
import time

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PARTITIONS = 4
RECORDS_PER_CODEC = 10
DEADLINE_SECONDS = 25


def report_step(step):
    print(f"did: {step}", flush=True)


def expect(found, wanted, description):
    if found != wanted:
        raise AssertionError(f"{description}: {found!r}, not {wanted!r}")


def wait_for(condition, description, describe=str):
    """Polls `condition` until it is true or the deadline passes."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {DEADLINE_SECONDS} s: {description}; {describe()}")
        time.sleep(0.05)


def records_of(codec):
    """Yields (key, value, headers). The ninth record has no key and the tenth no value."""
    for i in range(RECORDS_PER_CODEC):
        key = None if i == RECORDS_PER_CODEC - 2 else f"{codec}-{i}".encode()
        value = None if i == RECORDS_PER_CODEC - 1 else f"{codec} {i} ".encode() * 20
        yield key, value, [("codec", codec.encode()), ("empty", b"")]


def print_record(key, value, headers):
    text = lambda data: None if data is None else bytes(data).decode()
    pairs = [[name, text(data)] for name, data in headers]
    print("record: " + json.dumps({"key": text(key), "value": text(value), "headers": pairs}), flush=True)


TOTAL = len(CODECS) * RECORDS_PER_CODEC


class Member(threading.Thread):
    """Polls until stopped. `poll` returns records; `assignment_size` returns the number of assigned partitions."""

    def __init__(self, poll, assignment_size, close):
        super().__init__(daemon=True)
        self.poll, self.assignment_size, self.close = poll, assignment_size, close
        self.records, self.problem, self.partitions = [], None, 0
        self.stopping = threading.Event()

    def run(self):
        try:
            while not self.stopping.is_set():
                self.records.extend(self.poll())
                self.partitions = self.assignment_size()
            self.close()
        except BaseException as problem:  # re-raised by check()
            self.problem = problem

    def check(self):
        if self.problem is not None:
            raise self.problem

    def stop(self):
        self.stopping.set()
        self.join(DEADLINE_SECONDS)
        self.check()


def check_rebalance(make_member, produce_more):
    """Checks the assignment as a second member joins and then leaves."""
    first = make_member()
    first.start()

    def has(*assignments):
        for member, _ in assignments:
            member.check()
        return all(member.partitions == partitions for member, partitions in assignments)

    wait_for(lambda: has((first, 4)) and len(first.records) == TOTAL, "one member reads all", lambda: (first.partitions, len(first.records)))
    second = make_member()
    second.start()
    wait_for(lambda: has((first, 2), (second, 2)), "two members have two partitions each")
    report_step("a second member joined: 2 and 2 partitions")
    more = produce_more()
    
    def all_read():
        return has((first, 2), (second, 2)) and len(first.records) + len(second.records) == TOTAL + more

    wait_for(all_read, "both members read the new records")
    expect(len(first.records) + len(second.records), TOTAL + more, "records read by two")
    second.stop()
    wait_for(lambda: has((first, 4)), "the first member owns all partitions again")
    report_step("the second member left: 4 partitions")
    first.stop()
    for record in first.records + second.records:
        print_record(*record)


def kafka_python(server, topic):
    import kafka
    from kafka.admin import KafkaAdminClient, NewTopic

    report_step(f"kafka-python {kafka.__version__}")
    admin = KafkaAdminClient(bootstrap_servers=server)
    other = f"{topic}-other"
    admin.create_topics([NewTopic(topic, PARTITIONS, 1), NewTopic(other, 1, 1)])
    report_step("created topics")
    described = {item["name"]: item for item in admin.describe_topics([topic, other])}
    expect({name: len(item["partitions"]) for name, item in described.items()}, {topic: PARTITIONS, other: 1}, "partitions")
    report_step("described topics")
    for codec in CODECS:
        compression = None if codec == "none" else codec
        producer = kafka.KafkaProducer(bootstrap_servers=server, compression_type=compression, enable_idempotence=True)
        sent = [producer.send(topic, value, key, headers) for key, value, headers in records_of(codec)]
        for future in sent:
            future.get(30)
        producer.close()
        report_step(f"produced {codec}")
    report_step("produced idempotently")

    def make_member():
        consumer = kafka.KafkaConsumer(
            topic, bootstrap_servers=server, group_id=f"group-of-{topic}", auto_offset_reset="earliest",
            enable_auto_commit=False, heartbeat_interval_ms=300,
        )
        # This hub has no initial rebalance delay, so the client could join before it has the topic's metadata. It then
        # joins again, and kafka-python 3.0 drops that assignment if a poll times out meanwhile.
        consumer.partitions_for_topic(topic)

        def poll():
            polled = consumer.poll(timeout_ms=200)
            records = [(item.key, item.value, item.headers) for batch in polled.values() for item in batch]
            if records:
                consumer.commit()
            return records

        return Member(poll, lambda: len(consumer.assignment()), lambda: consumer.close())

    def produce_more():
        producer = kafka.KafkaProducer(bootstrap_servers=server)
        for partition in range(PARTITIONS):
            producer.send(topic, b"more", f"more-{partition}".encode(), [], partition).get(30)
        producer.close()
        return PARTITIONS

    check_rebalance(make_member, produce_more)
    offsets = admin.list_group_offsets(f"group-of-{topic}")
    if f"group-of-{topic}" in offsets:
        offsets = offsets[f"group-of-{topic}"]
    expect(sum(item.offset for item in offsets.values()), TOTAL + PARTITIONS, "committed offsets")
    report_step("committed offsets")
    consumer = kafka.KafkaConsumer(bootstrap_servers=server)
    partitions = [kafka.TopicPartition(topic, partition) for partition in range(PARTITIONS)]
    by_time = consumer.offsets_for_times({part: 1 for part in partitions})
    expect([by_time[part].offset for part in partitions], [0] * PARTITIONS, "offsets at time 1")
    future = consumer.offsets_for_times({part: int(time.time() * 1000) + 3_600_000 for part in partitions})
    expect([future[part] for part in partitions], [None] * PARTITIONS, "offsets in the future")
    expect(sum(consumer.end_offsets(partitions).values()), TOTAL + PARTITIONS, "end offsets")
    consumer.close()
    report_step("listed offsets by time")
    admin.delete_topics([other])
    expect(other in admin.list_topics(), False, "the deleted topic is listed")
    report_step("deleted a topic")
    admin.close()


def results(futures):
    return {description: future.result(30) for description, future in futures.items()}


def confluent_kafka(server, topic):
    import confluent_kafka as kafka
    from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

    report_step(f"confluent-kafka {kafka.version()}, librdkafka {kafka.libversion()[0]}")
    base_config = {"bootstrap.servers": server}
    admin = AdminClient(base_config)
    other = f"{topic}-other"

    results(admin.create_topics([NewTopic(topic, PARTITIONS, 1), NewTopic(other, 1, 1)]))
    report_step("created topics")
    described = results(admin.describe_topics(kafka.TopicCollection([topic, other])))
    expect({name: len(item.partitions) for name, item in described.items()}, {topic: PARTITIONS, other: 1}, "partitions")
    report_step("described topics")
    problems = []

    def delivered(error, _message):
        if error is not None:
            problems.append(error)

    for codec in CODECS:
        producer = kafka.Producer({**base_config, "compression.type": codec, "enable.idempotence": True, "linger.ms": 20})
        for key, value, headers in records_of(codec):
            producer.produce(topic, value, key, headers=headers, on_delivery=delivered)
        expect(producer.flush(30), 0, "records left")
        expect(problems, [], "delivery errors")
        report_step(f"produced {codec}")
    report_step("produced idempotently")

    def make_member():
        consumer = kafka.Consumer({
            **base_config, "group.id": f"group-of-{topic}", "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "heartbeat.interval.ms": 300,
        })
        consumer.subscribe([topic])

        def poll():
            messages = consumer.consume(100, 0.2)
            for message in messages:
                if message.error() is not None:
                    raise kafka.KafkaException(message.error())
            if messages:
                consumer.commit(asynchronous=False)
            return [(item.key(), item.value(), item.headers() or []) for item in messages]

        return Member(poll, lambda: len(consumer.assignment()), consumer.close)

    def produce_more():
        producer = kafka.Producer(base_config)
        for partition in range(PARTITIONS):
            producer.produce(topic, b"more", f"more-{partition}".encode(), partition, on_delivery=delivered)
        expect(producer.flush(30), 0, "records left")
        expect(problems, [], "delivery errors")
        return PARTITIONS

    check_rebalance(make_member, produce_more)
    wanted = kafka.ConsumerGroupTopicPartitions(f"group-of-{topic}")
    (offsets,) = results(admin.list_consumer_group_offsets([wanted])).values()
    expect(sum(item.offset for item in offsets.topic_partitions), TOTAL + PARTITIONS, "committed offsets")
    report_step("committed offsets")
    partitions = [kafka.TopicPartition(topic, partition) for partition in range(PARTITIONS)]

    def at(spec):
        return [item.offset for item in results(admin.list_offsets({part: spec for part in partitions})).values()]

    expect(at(OffsetSpec.for_timestamp(1)), [0] * PARTITIONS, "offsets at time 1")
    expect(at(OffsetSpec.for_timestamp(int(time.time() * 1000) + 3_600_000)), [-1] * PARTITIONS, "offsets in the future")
    expect(sum(at(OffsetSpec.latest())), TOTAL + PARTITIONS, "end offsets")
    report_step("listed offsets by time")
    results(admin.delete_topics([other]))
    expect(other in admin.list_topics(timeout=30).topics, False, "the deleted topic is listed")
    report_step("deleted a topic")


async def aiokafka_client(server, topic):
    import aiokafka
    from aiokafka.admin import AIOKafkaAdminClient, NewTopic

    report_step(f"aiokafka {aiokafka.__version__}")
    admin = AIOKafkaAdminClient(bootstrap_servers=server)
    await admin.start()
    other = f"{topic}-other"
    await admin.create_topics([NewTopic(topic, PARTITIONS, 1), NewTopic(other, 1, 1)])
    report_step("created topics")
    described = {item["topic"]: item for item in await admin.describe_topics([topic, other])}
    expect({name: len(item["partitions"]) for name, item in described.items()}, {topic: PARTITIONS, other: 1}, "partitions")
    report_step("described topics")
    for codec in CODECS:
        compression = None if codec == "none" else codec
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=server, compression_type=compression, enable_idempotence=True)
        await producer.start()
        sent = [await producer.send(topic, value, key, headers=headers) for key, value, headers in records_of(codec)]
        await asyncio.gather(*sent)
        await producer.stop()
        report_step(f"produced {codec}")
    report_step("produced idempotently")

    records = []

    async def start_member():
        consumer = aiokafka.AIOKafkaConsumer(
            topic, bootstrap_servers=server, group_id=f"group-of-{topic}", auto_offset_reset="earliest",
            enable_auto_commit=False, heartbeat_interval_ms=300, metadata_max_age_ms=5_000,
        )
        await consumer.start()
        return consumer

    async def read_until(consumers, condition, description):
        deadline = time.monotonic() + DEADLINE_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise AssertionError(f"timed out after {DEADLINE_SECONDS} s: {description}")
            for consumer in consumers:
                polled = await consumer.getmany(timeout_ms=100)
                found = [(item.key, item.value, item.headers) for batch in polled.values() for item in batch]
                if found:
                    await consumer.commit()
                records.extend(found)

    def has(consumer, partitions):
        return len(consumer.assignment()) == partitions

    first = await start_member()
    await read_until([first], lambda: has(first, 4) and len(records) == TOTAL, "one member reads all")
    # start() blocks until the rebalance completes, so keep polling the first member.
    joining = asyncio.ensure_future(start_member())
    await read_until([first], joining.done, "a second member joins")
    second = joining.result()
    await read_until([first, second], lambda: has(first, 2) and has(second, 2), "two members have two partitions each")
    report_step("a second member joined: 2 and 2 partitions")
    producer = aiokafka.AIOKafkaProducer(bootstrap_servers=server)
    await producer.start()
    for partition in range(PARTITIONS):
        await producer.send_and_wait(topic, b"more", f"more-{partition}".encode(), partition)
    await producer.stop()
    await read_until([first, second], lambda: len(records) == TOTAL + PARTITIONS, "both members read the new records")
    await second.stop()
    await read_until([first], lambda: has(first, 4), "the first member owns all partitions again")
    report_step("the second member left: 4 partitions")
    for record in records:
        print_record(*record)

    offsets = await admin.list_consumer_group_offsets(f"group-of-{topic}")
    expect(sum(item.offset for item in offsets.values()), TOTAL + PARTITIONS, "committed offsets")
    report_step("committed offsets")
    partitions = [aiokafka.TopicPartition(topic, partition) for partition in range(PARTITIONS)]
    by_time = await first.offsets_for_times({part: 1 for part in partitions})
    expect([by_time[part].offset for part in partitions], [0] * PARTITIONS, "offsets at time 1")
    future = await first.offsets_for_times({part: int(time.time() * 1000) + 3_600_000 for part in partitions})
    expect([future[part] for part in partitions], [None] * PARTITIONS, "offsets in the future")
    expect(sum((await first.end_offsets(partitions)).values()), TOTAL + PARTITIONS, "end offsets")
    report_step("listed offsets by time")
    await first.stop()
    await admin.delete_topics([other])
    expect(other in await admin.list_topics(), False, "the deleted topic is listed")
    report_step("deleted a topic")
    await admin.close()


def kafka_python_configs(server, topic):
    from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient, NewTopic

    admin = KafkaAdminClient(bootstrap_servers=server)
    admin.create_topics([NewTopic(topic, 1, 1, topic_configs={"retention.ms": "86400000"})])

    def has(text):
        configs = admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
        if text not in str(configs):
            raise AssertionError(f"no {text} in {configs}")

    has("86400000")
    report_step("described configs")
    admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "90000000"})])
    has("90000000")
    report_step("altered configs")
    admin.close()


def confluent_kafka_configs(server, topic):
    from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

    admin = AdminClient({"bootstrap.servers": server})
    results(admin.create_topics([NewTopic(topic, 1, 1, config={"retention.ms": "86400000"})]))
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    (configs,) = results(admin.describe_configs([resource])).values()
    expect(configs["retention.ms"].value, "86400000", "retention.ms")
    report_step("described configs")
    entry = ConfigEntry("retention.ms", "90000000", incremental_operation=AlterConfigOpType.SET)
    altered = ConfigResource(ConfigResource.Type.TOPIC, topic, incremental_configs=[entry])
    results(admin.incremental_alter_configs([altered]))
    (configs,) = results(admin.describe_configs([resource])).values()
    expect(configs["retention.ms"].value, "90000000", "retention.ms")
    report_step("altered configs")


async def aiokafka_configs(server, topic):
    from aiokafka.admin import AIOKafkaAdminClient, NewTopic
    from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType

    admin = AIOKafkaAdminClient(bootstrap_servers=server)
    await admin.start()
    await admin.create_topics([NewTopic(topic, 1, 1, topic_configs={"retention.ms": "86400000"})])

    async def has(text):
        configs = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
        if text not in str(configs):
            raise AssertionError(f"no {text} in {configs}")

    await has("86400000")
    report_step("described configs")
    await admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "90000000"})])
    await has("90000000")
    report_step("altered configs")
    await admin.close()


CLIENTS = {
    "kafka-python": kafka_python,
    "confluent-kafka": confluent_kafka,
    "aiokafka": lambda server, topic: asyncio.run(aiokafka_client(server, topic)),
}

CONFIGS = {
    "kafka-python": kafka_python_configs,
    "confluent-kafka": confluent_kafka_configs,
    "aiokafka": lambda server, topic: asyncio.run(aiokafka_configs(server, topic)),
}

if __name__ == "__main__":
    _, client, port, name, *part = sys.argv
    (CONFIGS if part == ["configs"] else CLIENTS)[client](f"127.0.0.1:{port}", name)
    report_step("all")
