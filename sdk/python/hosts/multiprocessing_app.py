"""Publishes from a pool of processes, with any start method: python multiprocessing_app.py [fork|forkserver|spawn]"""

import multiprocessing
import sys

import tidemill

# Each process of the pool opens its own connection at first use.
client = tidemill.connect(close_timeout=20)


def square(number: int) -> None:
    """Wait until the record is durable, because leaving the pool's `with` block kills its processes."""
    client.publish("squares", b"%d" % number**2)


if __name__ == "__main__":
    context = multiprocessing.get_context(sys.argv[1] if len(sys.argv) > 1 else None)
    with client:
        client.create_topic("squares", keep_existing=True)
        with context.Pool(4) as pool:
            pool.map(square, range(100))
