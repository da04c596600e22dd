"""The application under test."""

import psycopg
from psycopg.types.json import Jsonb


def book(db: psycopg.Connection, account: str, cents: int) -> None:
    """Change a balance, and publish that in the same transaction."""
    with db.transaction():
        db.execute(
            "INSERT INTO outbox (aggregate_id, event_type, payload) VALUES (%s, 'booked', %s)",
            [account, Jsonb({"cents": cents})],
        )
        db.execute("UPDATE accounts SET cents = cents + %s WHERE id = %s", [cents, account])
