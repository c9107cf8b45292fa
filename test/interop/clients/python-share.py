"""A librdkafka share consumer that rejects "bad", releases "retry" once and accepts the rest."""
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

port, name, left = sys.argv[1], sys.argv[2], int(sys.argv[3])
config = {"bootstrap.servers": f"127.0.0.1:{port}", "group.id": name, "share.acknowledgement.mode": "explicit"}
with ShareConsumer(config) as consumer:
    consumer.subscribe([name])
    while left > 0:
        for message in consumer.poll(0.2):
            value, count = message.value().decode(), message.delivery_count()
            if value == "retry" and count == 1:
                consumer.acknowledge(message, AcknowledgeType.RELEASE)
                continue
            consumer.acknowledge(message, AcknowledgeType.REJECT if value == "bad" else AcknowledgeType.ACCEPT)
            print(value, count)
            left -= 1
        errors = [error for error in consumer.commit_sync().values() if error is not None]
        assert not errors, errors
