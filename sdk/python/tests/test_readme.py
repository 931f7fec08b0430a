"""Runs the examples under "Common tasks" in the README, as they are written, against a real cluster."""

import sqlite3
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path

from support import TIMEOUT, shared_cluster, until

import tidemill

README = (Path(__file__).parent.parent / "README.md").read_text(encoding="utf-8")


class ReadmeTest(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(shared_cluster().connect())
        self.orders = self.id()
        self.client.create_topic(self.orders)

    def run_example(self, heading, **names):
        code = README.split(f"### {heading}\n")[1].split("```python\n")[1].split("```")[0]
        exec(code.replace('"orders"', repr(self.orders)), {"client": self.client, "tidemill": tidemill, **names})

    def values(self, topic):
        return [record.value for record in self.client.read(topic, until_end=True)]

    def test_idempotency_key(self):
        self.run_example("Publish once for each web request")
        self.assertEqual(self.values("payments"), [b"25 EUR"])

    def test_atomic(self):
        self.run_example("Write an order and its events together")
        self.assertEqual(self.values(self.orders), [b"placed", b"reserved"])

    def test_offsets_in_a_database(self):
        for value in "abc":
            self.client.publish(self.orders, value)
        db = self.enterContext(closing(sqlite3.connect(":memory:")))
        db.create_function("stop", 0, self.client.stop)
        db.executescript("""
            CREATE TABLE orders (value); CREATE TABLE positions (part PRIMARY KEY, next);
            INSERT INTO positions VALUES (0, 2);
            CREATE TRIGGER last AFTER INSERT ON orders WHEN new.value = CAST('c' AS BLOB) BEGIN SELECT stop(); END;
        """)
        self.run_example("Keep offsets in your database", db=db)
        self.assertEqual(db.execute("SELECT value, next FROM orders, positions").fetchall(), [(b"c", 3)])

    def test_replay(self):
        class Fixed(datetime):
            @classmethod
            def now(cls, tz):
                return now

        now, printed = datetime.now(UTC), []
        for days in (2, 1, 0):
            self.client.publish(
                self.orders, f"{days} days ago", timestamp_ms=int(now.timestamp() - days * 86_400) * 1000
            )
        self.run_example("Replay yesterday", datetime=Fixed, timedelta=timedelta, UTC=UTC, print=printed.append)
        self.assertEqual(printed, [b"1 days ago"])

    def test_table(self):
        self.client.create_topic("prices", config={"cleanup.policy": "compact"})
        for key, value in [("tea", "1"), ("soup", "2"), ("soup", None)]:
            self.client.publish("prices", value, key=key)
        prices, ready = {}, threading.Event()
        with ThreadPoolExecutor() as threads:
            reading = threads.submit(self.run_example, "Keep a table in memory", prices=prices, ready=ready)
            reading.add_done_callback(lambda _: ready.set())
            try:
                self.assertTrue(ready.wait(TIMEOUT))
                self.assertEqual(prices, {b"tea": b"1"})
                self.client.publish("prices", "3", key="tea")
                until(lambda: prices == {b"tea": b"3"})
            finally:
                self.client.stop()
                reading.result()
