"""Prints a topic's numbers, and moves other records to TOPIC-dead. Usage: dead_letters.py SERVER TOPIC GROUP"""

import sys

import tidemill


def handle(record: tidemill.Record) -> None:
    try:
        number = float(record.value or b"")
    except ValueError:
        raise tidemill.Reject("not a number") from None
    print("processed", number, flush=True)


def consume(client: tidemill.Client, topic: str, group: str) -> None:
    client.consume(topic, group=group, handler=handle, dead_letter_topic=f"{topic}-dead")


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    server, topic, group = sys.argv[1:]
    with tidemill.connect(server) as client:
        client.stop_on_signals()
        consume(client, topic, group)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
