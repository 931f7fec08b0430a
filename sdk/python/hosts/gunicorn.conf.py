"""Starts and stops the consumer of gunicorn_app.py in each worker. gunicorn reads this file from the current folder."""

import os
import threading
from typing import Any


def post_worker_init(_worker: Any) -> None:
    """Start the thread here, because a thread of the master process does not survive the fork."""
    from gunicorn_app import consume

    threading.Thread(target=consume, daemon=True).start()


def worker_exit(_server: Any, worker: Any) -> None:
    """Finish the running handler, commit and flush. The master also calls this, for a worker that has vanished."""
    if worker.pid == os.getpid():
        from gunicorn_app import client

        client.close()
