"""The serializers of confluent-kafka. serializers.py describes the commands, and generates order_pb2."""

import json
import sys
from pathlib import Path

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, Parse
from order_pb2 import Order

client = SchemaRegistryClient({"url": sys.argv[1]})
writers = {
    "avro": AvroSerializer(client, Path("order.avsc").read_text()),
    "json": JSONSerializer(Path("order.json").read_text(), client),
    "protobuf": ProtobufSerializer(Order, client),
}
readers = {
    "avro": AvroDeserializer(client),
    "json": JSONDeserializer(None, schema_registry_client=client),
    "protobuf": ProtobufDeserializer(Order, schema_registry_client=client),
}

for line in sys.stdin:
    verb, kind, topic, data = line.split(" ", 3)
    context = SerializationContext(topic, MessageField.VALUE)
    if verb == "write":
        value = Parse(data, Order()) if kind == "protobuf" else json.loads(data)
        print(writers[kind](value, context).hex())
    else:
        print(json.dumps(readers[kind](bytes.fromhex(data), context), default=MessageToDict))
