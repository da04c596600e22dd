"""An application of python-cqrs; see frameworks_test.go. VARIANT is json, protobuf or zlib."""

import asyncio
import base64
import json
import os
import sys

import cqrs
from cqrs.deserializers import JsonDeserializer, ProtobufDeserializer
from cqrs.message_brokers.kafka import KafkaMessageBroker
from cqrs.outbox.sqlalchemy import Base
from google.protobuf.wrappers_pb2 import StringValue
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

VARIANT = os.environ["VARIANT"]


class Issued(cqrs.NotificationEvent[dict]):
    def proto(self):
        return StringValue(value=self.payload["invoice"])

    @classmethod
    def from_proto(cls, proto):
        return issued(proto.value)


def issued(invoice):
    return Issued(event_name="issued", topic="invoices", payload={"invoice": invoice})


class Recorder:
    """Takes the place of the Kafka client below the library's own relay."""

    def __init__(self):
        self.sent = []

    async def produce(self, topic, message, headers=None):
        self.sent.append((topic, message, headers or {}))


async def relay(repository):
    """Runs the library's relay over the pending rows, and returns what it sends."""
    recorder = Recorder()
    producer = cqrs.EventProducer(KafkaMessageBroker(recorder), repository)
    for event in await repository.get_many():
        await producer.send_message(event)
    return recorder.sent


async def check(session, repository):
    records = json.load(sys.stdin)
    values = [base64.b64decode(r["value"]) for r in records]
    read = ProtobufDeserializer(Issued, StringValue) if VARIANT == "protobuf" else JsonDeserializer(Issued)
    invoices = [read(value).payload["invoice"] for value in values]
    assert invoices == ["pending", "später"], invoices
    assert await relay(repository) == [], "the library does not accept walrelay's marks"
    await session.execute(text("UPDATE outbox SET event_status = 'NEW' WHERE id > (SELECT min(id) FROM outbox)"))
    own = await relay(repository)
    assert [(topic, value) for topic, value, _ in own] == [("invoices", value) for value in values], (own, values)
    for record, (_, _, headers) in zip(records, own):
        if VARIANT == "protobuf":  # from_proto makes up another event id, which the relay then sends
            assert record["headers"]["event_name"] == headers["event_name"], record
            assert record["headers"]["message_id"] == record["headers"]["id"], record


async def main(step, dsn):
    codec = cqrs.ProtobufEventSerializer({Issued: StringValue}) if VARIANT == "protobuf" else None
    cqrs.OutboxedEventMap.register("issued", Issued, codec)
    engine = create_async_engine("postgresql+asyncpg://" + dsn.split("://")[1].split("?")[0])
    async with engine.begin() as conn:
        await conn.run_sync(Base.metadata.create_all)
    async with AsyncSession(engine) as session:
        compressor = cqrs.ZlibCompressor() if VARIANT == "zlib" else None
        repository = cqrs.SqlAlchemyOutboxedEventRepository(session, compressor)
        if step == "before":
            repository.add(issued("sent"))
            await relay(repository)
            repository.add(issued("pending"))
        elif step == "after":
            repository.add(issued("später"))
        else:
            await check(session, repository)
        await repository.commit()
    await engine.dispose()


asyncio.run(main(*sys.argv[1:]))
