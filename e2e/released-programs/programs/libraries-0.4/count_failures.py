"""Stores COUNT records in a database, and skips one that has failed eight times. Arguments: TOPIC GROUP COUNT

It counts the failures since its last success.
The database goes down after 100 records, until one has failed four times.
"""

import sys
import time
from collections import Counter

import tidemill

topic, group, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
refusals: Counter[bytes | None] = Counter()
finished = failures = 0


def store(value: bytes | None) -> None:
    """Stand in for the database."""
    if finished >= 100 and max(refusals.values(), default=0) < 4:
        refusals[value] += 1
        raise ConnectionError("the database is down")
    time.sleep(0.002)


def finish(event: str, record: tidemill.Record) -> None:
    """Print what became of a record, and stop after the last one."""
    global finished, failures
    print(event, (record.value or b"").decode())
    finished, failures = finished + 1, 0
    if finished == count:
        client.stop()


def handle(record: tidemill.Record) -> None:
    """Store one record."""
    store(record.value)
    finish("stored", record)


def on_error(error: Exception, record: tidemill.Record) -> tidemill.Action:
    """Give up at the eighth failure in a row."""
    global failures
    print("failed", error)
    failures += 1
    if failures < 8:
        return tidemill.Action.RETRY
    finish("skipped", record)
    return tidemill.Action.SKIP


with tidemill.connect() as client:
    client.consume(topic, group=group, handler=handle, on_error=on_error)
