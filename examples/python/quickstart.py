"""Publishes a record, and prints the topic's records until Ctrl-C."""

import tidemill


def greet(record: tidemill.Record) -> None:
    print("hello", (record.value or b"").decode(), flush=True)


with tidemill.connect() as client:  # Uses TIDEMILL_SERVER, or 127.0.0.1:7450.
    client.stop_on_signals()
    client.create_topic("visitors")
    client.publish("visitors", b"alice")  # Returns when the record is on disk.
    client.consume("visitors", group="greeters", handler=greet)
