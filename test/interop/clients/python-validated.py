"""Prints a topic's first values as JSON, read with Confluent's JSON deserializer and no schema of its own."""
import json
import sys

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

bootstrap, registry_url, topic, count = sys.argv[1:]
deserialize = JSONDeserializer(None, schema_registry_client=SchemaRegistryClient({"url": registry_url}))
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": topic})
consumer.assign([TopicPartition(topic, 0, 0)])
values = [
    deserialize(message.value(), SerializationContext(topic, MessageField.VALUE, message.headers()))
    for message in consumer.consume(int(count), 30)
]
consumer.close()
print(json.dumps(values))
