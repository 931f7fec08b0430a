"""Publishes `key:value` lines from standard input as they arrive. Usage: publish.py SERVER TOPIC"""

import signal
import sys
from collections import deque
from collections.abc import Iterable
from concurrent.futures import Future

import tidemill


# begin
def publish(client: tidemill.Client, topic: str, lines: Iterable[bytes]) -> None:
    results: deque[Future[tidemill.Published]] = deque()
    for line in lines:
        key, separator, value = line.removesuffix(b"\n").partition(b":")
        if not separator:
            raise SystemExit(f"expected key:value, got {line!r}")
        results.append(client.publish_async(topic, value, key=key))
        while results and results[0].done():
            results.popleft().result()  # Raises tidemill.Error if the record failed.
    for result in results:
        result.result()
    # end


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, topic = sys.argv[1:]
    # Ctrl-C ends the program at once, instead of waiting for records that are being retried.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    with tidemill.connect(server) as client:
        publish(client, topic, sys.stdin.buffer)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
