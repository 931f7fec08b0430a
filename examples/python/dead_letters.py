"""Prints a topic's numbers, and copies other records to TOPIC-dead. Usage: dead_letters.py SERVER TOPIC GROUP"""

import sys
from functools import partial

from tidemill.v1.common_pb2 import Header, Record
from tidemill.v1.messages_pb2 import ConsumedRecord
from tidemill.v1.messages_pb2_grpc import MessagesStub

from connect import connect
from consume import consume
from publish import publish


def handle(stub: MessagesStub, record: ConsumedRecord) -> None:
    try:
        number = float(record.value)
    except ValueError as error:
        origin = f"{record.topic}/{record.partition}@{record.offset}"
        headers = [Header(key="origin", value=origin.encode()), Header(key="error", value=str(error).encode()[:1000])]
        letter = Record(key=record.key, value=record.value, headers=[*record.headers, *headers])
        publish(stub, f"{record.topic}-dead", [letter])
        print("skipped", origin, flush=True)
    else:
        print("processed", number, flush=True)


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    server, topic, group = sys.argv[1:]
    with connect(server) as channel:
        stub = MessagesStub(channel)
        consume(stub, topic, group, partial(handle, stub))


if __name__ == "__main__":
    main()
