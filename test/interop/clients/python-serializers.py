"""Round-trips Confluent's three serializers. Arguments: KAFKA_ADDRESS WRITER_URL READER_URL TOPIC_PREFIX."""
import json
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

kafka, writer_url, reader_url, prefix = sys.argv[1:]

AVRO = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
JSON = json.dumps({"title": "Order", "type": "object", "properties": {"id": {"type": "integer"}}})
ORDER = {"id": 2**60 + 1}

# The second message of a file that imports another, which the serializer registers as a reference.
pool = descriptor_pool.DescriptorPool()
pool.Add(descriptor_pb2.FileDescriptorProto(
    name="shop/money.proto", package="shop", syntax="proto3",
    message_type=[{"name": "Money", "field": [{"name": "cents", "number": 1, "type": 3, "label": 1}]}]))
price = {"name": "price", "number": 1, "type": 11, "label": 1, "type_name": ".shop.Money"}
pool.Add(descriptor_pb2.FileDescriptorProto(
    name="shop/order.proto", package="shop", syntax="proto3", dependency=["shop/money.proto"],
    message_type=[{"name": "Unused"}, {"name": "Order", "field": [price]}]))
Order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))

FORMATS = {
    "avro": (ORDER, lambda client, conf: AvroSerializer(client, AVRO, conf=conf), AvroDeserializer),
    "json": (ORDER, lambda client, conf: JSONSerializer(JSON, client, conf=conf),
             lambda client: JSONDeserializer(None, schema_registry_client=client)),
    "protobuf": (Order(price={"cents": 2**60 + 1}), lambda client, conf: ProtobufSerializer(Order, client, conf),
                 lambda client: ProtobufDeserializer(Order, schema_registry_client=client)),
}
CONFIGS = [
    {},
    {"auto.register.schemas": False},
    {"auto.register.schemas": False, "use.latest.version": True},
    {"schema.id.serializer": header_schema_id_serializer},
]

producer = Producer({"bootstrap.servers": kafka})
consumer = Consumer({"bootstrap.servers": kafka, "group.id": prefix, "enable.auto.commit": False})
for name, (value, serializer, deserializer) in FORMATS.items():
    topic = f"{prefix}-{name}"
    for conf in CONFIGS:
        context = SerializationContext(topic, MessageField.VALUE, [])
        payload = serializer(SchemaRegistryClient({"url": writer_url}), conf)(value, context)
        producer.produce(topic, payload, headers=context.headers, partition=0)
    assert producer.flush(30) == 0
    consumer.assign([TopicPartition(topic, 0, 0)])
    for _ in CONFIGS:
        message = consumer.poll(30)
        context = SerializationContext(topic, MessageField.VALUE, message.headers())
        assert deserializer(SchemaRegistryClient({"url": reader_url}))(message.value(), context) == value
    assert SchemaRegistryClient({"url": reader_url}).get_versions(f"{topic}-value") == [1]
    print(name)
consumer.close()
