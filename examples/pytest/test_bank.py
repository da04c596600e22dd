"""Tests that run under walrelay dev; see README.md."""

import json
import os
import time
import uuid
from collections.abc import Iterator

import psycopg
import pytest
from confluent_kafka import Consumer, KafkaError

from bank import book


@pytest.fixture
def db() -> Iterator[psycopg.Connection]:
    """A connection that really commits."""
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as connection:
        yield connection


@pytest.fixture
def account(db: psycopg.Connection) -> str:
    """A key of this test alone, because the topic keeps the events of earlier tests."""
    key = str(uuid.uuid4())
    db.execute("INSERT INTO accounts VALUES (%s, 0)", [key])
    return key


def first_event(key: str) -> object:
    """Wait for the first event with this key, and return its payload."""
    settings = {
        "bootstrap.servers": os.environ["KAFKA_BROKERS"],
        "group.id": str(uuid.uuid4()),
        "auto.offset.reset": "earliest",
        "isolation.level": "read_committed",
        "topic.metadata.refresh.interval.ms": "500",  # the first event may have yet to create the topic
    }
    with Consumer(settings) as consumer:
        consumer.subscribe(["bookings"])
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            record = consumer.poll(1)
            if record is None:
                continue
            if error := record.error():
                assert error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART, error
            elif record.key() == key.encode():
                return json.loads(record.value() or "null")
    raise TimeoutError(f"no event for {key}")


def test_a_deposit_is_published(db: psycopg.Connection, account: str) -> None:
    book(db, account, 500)
    assert first_event(account) == {"cents": 500}


def test_an_overdraft_is_not_published(db: psycopg.Connection, account: str) -> None:
    with pytest.raises(psycopg.errors.CheckViolation):
        book(db, account, -100)
    # The events of a key are in order, so a later event proves that none came before it.
    book(db, account, 1)
    assert first_event(account) == {"cents": 1}
