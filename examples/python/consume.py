"""Prints a topic's records as `key:value` lines, as a member of a group. Usage: consume.py SERVER TOPIC GROUP"""

import sys

import tidemill


# begin
def print_record(record: tidemill.Record) -> None:
    sys.stdout.buffer.write(b"%s:%s\n" % (record.key or b"", record.value or b""))
    sys.stdout.buffer.flush()


def consume(server: str, topic: str, group: str) -> None:
    with tidemill.connect(server) as client:
        client.stop_on_signals()
        client.consume(topic, group=group, handler=print_record)
    # end


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    consume(*sys.argv[1:])


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
