"""The library's example for gunicorn, with a handler that reports to the test."""

import json
import os

import gunicorn_app
import tidemill


def report(**event: object) -> None:
    """Write the line in one call, so that the lines of the workers do not mix."""
    os.write(1, json.dumps(event).encode() + b"\n")


def bill(record: tidemill.Record) -> None:
    report(event="handled", partition=record.partition, value=(record.value or b"").decode())


gunicorn_app.bill = bill
os.register_at_fork(after_in_child=lambda: report(event="ready"))
app = gunicorn_app.app
