"""Logs in with librdkafka. See kafka-security.ts for the arguments and the output."""

import sys
import time
from urllib.request import ProxyHandler, build_opener

from confluent_kafka import Consumer, Producer, TopicPartition


def credentials(mechanism, secret):
    if mechanism == "none":
        return {"security.protocol": "SSL"}
    if mechanism == "mTLS":
        return {"security.protocol": "SSL", "ssl.certificate.location": secret, "ssl.key.location": secret}
    sasl = {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism}
    if mechanism == "OAUTHBEARER":
        token = build_opener(ProxyHandler({})).open(secret).read().decode()
        return {**sasl, "oauth_cb": lambda _: (token, time.time() + 600)}
    return {**sasl, "sasl.username": "alice", "sasl.password": secret}


def attempt(broker, mechanism, secret, topic):
    config = {"bootstrap.servers": broker, "ssl.ca.location": sys.argv[1], **credentials(mechanism, secret)}
    outcomes = []
    producer = Producer({**config, "error_cb": outcomes.append})
    producer.produce(topic, "ok", on_delivery=lambda error, _: outcomes.append(error))
    while not outcomes:
        producer.poll(0.05)
    if outcomes[0] is not None:
        return outcomes[0]
    consumer = Consumer({**config, "group.id": "readers", "fetch.wait.max.ms": 50})
    consumer.assign([TopicPartition(topic, 0, 0)])
    message = consumer.poll(30)
    consumer.close()
    return message.error() or message.value().decode()


for argument in sys.argv[2:]:
    print(attempt(*argument.split("\t")), flush=True)
