"""Publishes `key:value` lines from standard input as they arrive. Usage: publish.py SERVER TOPIC"""

import os
import sys
import time
from collections.abc import Iterator

import grpc
from tidemill.v1.common_pb2 import Record
from tidemill.v1.messages_pb2 import PublishRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub

from connect import connect


# begin
def publish(stub: MessagesStub, topic: str, records: list[Record]) -> None:
    deadline = time.monotonic() + 120
    while True:
        try:
            request = PublishRequest(topic=topic, records=records)
            response = stub.Publish(request, timeout=deadline - time.monotonic())
            if not response.failed:
                return
            # Resend only the records that failed.
            records = [records[i] for i, result in enumerate(response.results) if result.HasField("error")]
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            print("retrying:", error.details(), file=sys.stderr)
        time.sleep(1)
    # end


def parse(line: bytes) -> Record:
    key, separator, value = line.partition(b":")
    if not separator:
        raise SystemExit(f"expected key:value, got {line!r}")
    return Record(key=key, value=value)


def batches() -> Iterator[list[bytes]]:
    """Yield the lines that have arrived, up to 100 at a time, without waiting for more."""
    rest = b""
    while chunk := os.read(sys.stdin.fileno(), 1 << 20):
        *lines, rest = (rest + chunk).split(b"\n")
        yield from (lines[start : start + 100] for start in range(0, len(lines), 100))
    if rest:
        yield [rest]


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, topic = sys.argv[1:]
    with connect(server) as channel:
        stub = MessagesStub(channel)
        for lines in batches():
            publish(stub, topic, [parse(line) for line in lines])


if __name__ == "__main__":
    main()
