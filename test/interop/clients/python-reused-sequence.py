"""Aborts a transaction whose batch is unanswered, and commits another: `python-reused-sequence.py PORT TOPIC`.

Prints `did: STEP` per step; reused-sequence.ts breaks the connection and checks the result.
"""

import sys

import confluent_kafka as kafka

TIMEOUT_SECONDS = 25

_, port, topic = sys.argv
errors = []
producer = kafka.Producer({
    "bootstrap.servers": f"127.0.0.1:{port}", "transactional.id": f"id-of-{topic}", "error_cb": errors.append,
    # A rebootstrap moves the partition between librdkafka's threads. An abort during the move does not purge
    # the batch, and then waits for it until the timeout.
    "metadata.recovery.strategy": "none",
})


def begin(value):
    producer.begin_transaction()
    producer.produce(topic, value, partition=0)


producer.init_transactions(TIMEOUT_SECONDS)
begin(b"aborted")
while not any(error.code() == kafka.KafkaError._ALL_BROKERS_DOWN for error in errors):
    producer.poll(0.1)
print("did: lost the connection", flush=True)
producer.abort_transaction(TIMEOUT_SECONDS)

begin(b"committed")
try:
    producer.commit_transaction(TIMEOUT_SECONDS)
except kafka.KafkaException as problem:
    if not problem.args[0].txn_requires_abort():
        raise
    print("did: repeated the transaction", flush=True)
    producer.abort_transaction(TIMEOUT_SECONDS)
    begin(b"committed")
    producer.commit_transaction(TIMEOUT_SECONDS)
print("did: all", flush=True)
