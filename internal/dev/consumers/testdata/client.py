"""Folds the topics of the format in the argument with confluent-kafka and its deserializers."""
import base64
import datetime
import functools
import json
import os
import pathlib
import subprocess
import sys

import boto3
from aws_schema_registry import KafkaDeserializer, SchemaRegistryClient as GlueClient
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

FORMAT = sys.argv[1]
registry = SchemaRegistryClient({"url": os.environ["REGISTRY"]})


@functools.cache
def protobuf_deserializer(subject):
    """Compiles the subject's newest schema, which must also read the older records."""
    pathlib.Path("s.proto").write_text(registry.get_latest_version(subject).schema.schema_str)
    subprocess.check_call([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oset", "s.proto"])
    files = descriptor_pb2.FileDescriptorSet.FromString(pathlib.Path("set").read_bytes()).file
    name = f"{files[-1].package}.{files[-1].message_type[0].name}"
    return ProtobufDeserializer(message_factory.GetMessages(files)[name])


def decode_protobuf(data, context):
    message = protobuf_deserializer(f"{context.topic}-{context.field.value}")(data, context)
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


@functools.cache
def glue_deserializer():
    return KafkaDeserializer(GlueClient(boto3.client("glue", endpoint_url=os.environ["REGISTRY"])))


decode = {
    "json": lambda data, context: json.loads(data),
    "avro": AvroDeserializer(registry),
    "debezium_avro": AvroDeserializer(registry),
    "jsonschema": JSONDeserializer(None, schema_registry_client=registry),
    "glue": lambda data, context: glue_deserializer().deserialize(context.topic, data).data,
    "protobuf": decode_protobuf,
}[FORMAT]


def apply(rows, record):
    change = record.value() and decode(record.value(), SerializationContext(record.topic(), MessageField.VALUE))
    if change and change["op"] == "t":
        rows.clear()
        return
    key = str(decode(record.key(), SerializationContext(record.topic(), MessageField.KEY)))
    if not change or change["op"] == "d":
        rows.pop(key, None)
        return
    for path, value in json.loads(dict(record.headers()).get("overflow", "{}")).items():
        side, column = path.split(".")
        change[side][column] = value
    if isinstance(days := change["after"].get("due"), int):  # io.debezium.time.Date
        change["after"]["due"] = datetime.date(1970, 1, 1) + datetime.timedelta(days)
    rows[record.offset() if record.topic().endswith("ledger") else key] = change["after"]


def text(value):
    return base64.b64encode(value).decode() if isinstance(value, bytes) else str(value)


consumer = Consumer({
    "bootstrap.servers": os.environ["BROKERS"], "group.id": "fold", "isolation.level": "read_committed",
    "enable.auto.commit": False, "enable.partition.eof": True,
})
topics = [f"{os.environ['PREFIX']}{FORMAT}.public.{table}" for table in ("orders", "items", "prices", "ledger")]
unfinished = {(topic, p): {} for topic in topics for p in consumer.list_topics(topic).topics[topic].partitions}
consumer.assign([TopicPartition(topic, p, 0) for topic, p in unfinished])
while unfinished:
    record = consumer.poll()
    if not record.error():
        apply(unfinished[record.topic(), record.partition()], record)
    elif record.error().code() == KafkaError._PARTITION_EOF:
        for row in unfinished.pop((record.topic(), record.partition())).values():
            print(record.topic(), json.dumps({name: text(value) for name, value in row.items() if value is not None}))
    else:
        raise KafkaException(record.error())
consumer.close()
