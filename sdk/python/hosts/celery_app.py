"""Starts a task for each record, and publishes from that task: celery --app celery_app worker"""

import os
import signal
import threading

from celery import Celery, signals

import tidemill

app = Celery("billing")
# Each process of the pool opens its own connection at first use.
client = tidemill.connect(close_timeout=20)


@app.task(acks_late=True)
def bill(order: bytes) -> None:
    """Run in a process of the pool."""
    client.publish("invoices", order)


def consume() -> None:
    """Commit each record once Celery's broker has its task. If no retry can help, stop the worker."""
    try:
        client.consume("orders", group="billing", handler=lambda r: bill.delay(r.value or b""), wait_for_creation=True)
    except tidemill.Error:
        os.kill(os.getpid(), signal.SIGTERM)
        raise


@signals.worker_ready.connect
def start(**_: object) -> None:
    """Consume in the worker's main process."""
    client.create_topic("invoices", keep_existing=True)
    threading.Thread(target=consume, daemon=True).start()


@signals.worker_shutdown.connect
@signals.worker_process_shutdown.connect
def close(**_: object) -> None:
    """Close the client in each process, because the pool's processes exit without running `atexit` functions."""
    client.close()
