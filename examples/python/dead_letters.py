"""Prints a topic's numbers, and copies other records to TOPIC-dead. Usage: dead_letters.py SERVER TOPIC GROUP"""

import sys
from functools import partial

import tidemill


def handle(client: tidemill.Client, record: tidemill.Record) -> None:
    try:
        number = float(record.value or b"")
    except ValueError as error:
        origin = f"{record.topic}/{record.partition}@{record.offset}"
        headers = [*record.headers, ("origin", origin.encode()), ("error", str(error).encode()[:1000])]
        client.publish(f"{record.topic}-dead", record.value, key=record.key, headers=headers)
        print("skipped", origin, flush=True)
    else:
        print("processed", number, flush=True)


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    server, topic, group = sys.argv[1:]
    with tidemill.connect(server) as client:
        client.stop_on_signals()
        client.consume(topic, group=group, handler=partial(handle, client))


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
