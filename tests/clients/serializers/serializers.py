"""Confluent's serializers for Python. tests/clients/README.md describes the arguments and the lines."""

import json
import sys

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, timestamp_pb2

HEADER = "__value_schema_id"

path, url, action = sys.argv[1:]
with open(path, encoding="utf-8") as file:
    schemas = json.load(file)
client = SchemaRegistryClient({"url": url})

pool = descriptor_pool.DescriptorPool()
pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
for name in ("customer", "order"):
    proto = json_format.ParseDict(schemas["PROTOBUF"][name], descriptor_pb2.FileDescriptorProto())
    pool.AddSerializedFile(proto.SerializeToString())
Order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def serialize(topic, config, context):
    if topic == "PROTOBUF":
        config = {**config, "normalize.schemas": True}
        return ProtobufSerializer(Order, client, config)(json_format.ParseDict(schemas["order"], Order()), context)
    name = schemas[topic]["reference"]
    client.register_schema(name, Schema(json.dumps(schemas[topic]["customer"]), topic))
    order = Schema(json.dumps(schemas[topic]["order"]), topic, [SchemaReference(name, name, 1)])
    if topic == "AVRO":
        return AvroSerializer(client, order, conf=config)(schemas["order"], context)
    return JSONSerializer(order, client, conf=config)(schemas["order"], context)


def deserialize(topic, value, context):
    if topic == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(Order, {}, client)(value, context))
    if topic == "AVRO":
        return AvroDeserializer(client)(value, context)
    return JSONDeserializer(None, schema_registry_client=client)(value, context)


if action == "write":
    for topic in ("AVRO", "JSON", "PROTOBUF"):
        for config in ({}, {"schema.id.serializer": header_schema_id_serializer}):
            context = SerializationContext(topic, MessageField.VALUE, {})
            value = serialize(topic, config, context)
            print(topic, value.hex(), context.headers.get(HEADER, b"").hex())
else:
    for line in sys.stdin:
        topic, value, header = line.rstrip("\n").split(" ")
        context = SerializationContext(topic, MessageField.VALUE, {HEADER: bytes.fromhex(header)} if header else {})
        print(json.dumps(deserialize(topic, bytes.fromhex(value), context)))
