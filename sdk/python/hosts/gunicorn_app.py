"""Publishes the body of each request, and consumes in each worker: gunicorn --preload --workers 4 gunicorn_app:app"""

import os
import signal
from collections.abc import Callable
from typing import Any

import tidemill

# With --preload, the master process runs this. Each worker opens its own connection at first use.
client = tidemill.connect(close_timeout=20)
client.create_topic("orders", partitions=4, keep_existing=True)


def app(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    """Respond once the order is durable."""
    client.publish("orders", environ["wsgi.input"].read())
    start_response("204 No Content", [])
    return []


def bill(record: tidemill.Record) -> None:
    """Handle one order."""
    print(f"billing {record.value!r}", flush=True)


def consume() -> None:
    """Run until the client is closed. If no retry can help, let gunicorn replace this worker."""
    try:
        client.consume("orders", group="billing", handler=bill)
    except tidemill.Error:
        os.kill(os.getpid(), signal.SIGTERM)
        raise
