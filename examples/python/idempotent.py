"""Adds each payment to a balance in SQLite once, however often it arrives. Usage: idempotent.py SERVER TOPIC GROUP

A record's key is the account, and its value is JSON such as {"id": "p1", "cents": 500}.
"""

import json
import sqlite3
import sys
from contextlib import closing

from tidemill.v1.messages_pb2 import ConsumedRecord
from tidemill.v1.messages_pb2_grpc import MessagesStub

from connect import connect
from consume import consume

SCHEMA = """
CREATE TABLE IF NOT EXISTS processed (id TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS balances (account TEXT PRIMARY KEY, cents INTEGER NOT NULL);
"""


def apply_payment(db: sqlite3.Connection, record: ConsumedRecord) -> str:
    account, payment = record.key.decode(), json.loads(record.value)
    with db:  # One transaction stores both the id and the effect, or neither.
        if db.execute("INSERT OR IGNORE INTO processed VALUES (?)", [payment["id"]]).rowcount == 0:
            return f"skipped duplicate {payment['id']}"
        db.execute("INSERT OR IGNORE INTO balances VALUES (?, 0)", [account])
        db.execute("UPDATE balances SET cents = cents + ? WHERE account = ?", [payment["cents"], account])
        (cents,) = db.execute("SELECT cents FROM balances WHERE account = ?", [account]).fetchone()
    return f"applied {payment['id']}: {account} has {cents}"


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    server, topic, group = sys.argv[1:]
    with closing(sqlite3.connect("balances.db")) as db, connect(server) as channel:
        db.executescript(SCHEMA)
        consume(MessagesStub(channel), topic, group, lambda record: print(apply_payment(db, record), flush=True))


if __name__ == "__main__":
    main()
