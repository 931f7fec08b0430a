"""Prints a topic up to its current end, without a group. Usage: history.py SERVER TOPIC"""

import sys

import tidemill


def print_history(client: tidemill.Client, topic: str) -> None:
    for record in client.read(topic, until_end=True):
        print(record.partition, record.offset, (record.value or b"").decode(errors="replace"))


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, topic = sys.argv[1:]
    with tidemill.connect(server) as client:
        print_history(client, topic)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
