"""Adds each payment to a balance in SQLite once, however often it arrives. Usage: idempotent.py SERVER TOPIC GROUP

A record's key is the account, and its value is JSON such as {"id": "p1", "cents": 500}.
"""

import json
import sqlite3
import sys
from contextlib import closing

import tidemill

SCHEMA = """
CREATE TABLE IF NOT EXISTS processed (id TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS balances (account TEXT PRIMARY KEY, cents INTEGER NOT NULL);
"""


def apply_payment(db: sqlite3.Connection, record: tidemill.Record) -> str:
    account, payment = (record.key or b"").decode(), json.loads(record.value or b"")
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
    with closing(sqlite3.connect("balances.db")) as db, tidemill.connect(server) as client:
        db.executescript(SCHEMA)
        client.stop_on_signals()
        client.consume(topic, group=group, handler=lambda record: print(apply_payment(db, record), flush=True))


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
