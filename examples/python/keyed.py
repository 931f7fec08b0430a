"""Handles a FIFO queue's keys in parallel, and each key in order. Usage: keyed.py SERVER QUEUE"""

import os
import sys
import time

import tidemill


def apply(message: tidemill.Message) -> None:
    time.sleep(0.01)  # This stands for a call to a database.
    os.write(1, b"%s %s\n" % (message.key or b"", message.body))


def work(client: tidemill.Client, queue: str) -> None:
    client.work(queue, handler=apply, concurrency=200, prefetch=600)


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, queue = sys.argv[1:]
    with tidemill.connect(server) as client:
        client.stop_on_signals()
        work(client, queue)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
