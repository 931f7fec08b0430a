"""Publishes `key:value` lines from standard input, 100 per request. Usage: publish.py SERVER TOPIC"""

import itertools
import sys
import time

import grpc
from tidemill.v1.common_pb2 import Record
from tidemill.v1.messages_pb2 import PublishRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub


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
        time.sleep(1)
    # end


def parse(line: bytes) -> Record:
    key, separator, value = line.removesuffix(b"\n").partition(b":")
    if not separator:
        raise SystemExit(f"expected key:value, got {line!r}")
    return Record(key=key, value=value)


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, topic = sys.argv[1:]
    with grpc.insecure_channel(server) as channel:
        stub = MessagesStub(channel)
        while lines := list(itertools.islice(sys.stdin.buffer, 100)):
            publish(stub, topic, [parse(line) for line in lines])


if __name__ == "__main__":
    main()
