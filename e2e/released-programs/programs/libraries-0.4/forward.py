"""Copies COUNT records of a compacted topic, and skips one that has failed three times. Arguments: FROM TO COUNT"""

import sys

import tidemill

source, target, left = sys.argv[1], sys.argv[2], int(sys.argv[3])
failures = 0


def finish() -> None:
    """Stop after the last record."""
    global left, failures
    left, failures = left - 1, 0
    if left == 0:
        client.stop()


def forward(record: tidemill.Record) -> None:
    """Pass the fields on as they are."""
    client.publish(target, record.value, key=record.key, headers=record.headers)
    finish()


def on_error(error: Exception, _record: tidemill.Record) -> tidemill.Action:
    """Give up at the third failure in a row."""
    global failures
    print("failed", error)
    failures += 1
    if failures < 3:
        return tidemill.Action.RETRY
    finish()
    return tidemill.Action.SKIP


with tidemill.connect() as client:
    client.consume(source, group=target, handler=forward, on_error=on_error)
