"""Publishes values and consumes as many records with generated stubs alone, as a language without a library would.

Usage: plain_stubs.py SERVER TOPIC GROUP VALUE...
"""

import sys
import time
from collections.abc import Callable

import grpc
from tidemill.v1.common_pb2 import Publisher, Record
from tidemill.v1.messages_pb2 import CommitRequest, ConsumeRequest, InitPublisherRequest, PublishRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub

RETRY_SECONDS = 120
CHANNEL_OPTIONS = [
    # gRPC's default of 4 MiB is too small: a record can have 8 MiB, or 64 MiB if its producer compressed it.
    ("grpc.max_receive_message_length", 65 << 20),
    # Without pings, a stream waits forever on a connection that has silently dropped.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
]


class RetryableError(Exception):
    """Some records of a request have failed, and a retry can help."""


def retry[T](attempt: Callable[[], T]) -> T:
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            return attempt()
        except (grpc.RpcError, RetryableError) as error:
            curable = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
            if time.monotonic() > deadline or (isinstance(error, grpc.RpcError) and error.code() not in curable):
                raise
            print("retrying:", error, file=sys.stderr)
        time.sleep(1)


def init_publisher(stub: MessagesStub, topic: str, previous: Publisher | None = None) -> Publisher:
    request = InitPublisherRequest(topic=topic, previous=previous)
    return retry(lambda: stub.InitPublisher(request, timeout=30)).publisher


def publish(stub: MessagesStub, topic: str, publisher: Publisher, records: list[Record]) -> Publisher:
    """Write the records once, and return the Publisher for the next request."""
    # Repeating the unchanged request with the same Publisher writes nothing twice.
    request = PublishRequest(topic=topic, records=records, publisher=publisher)

    def attempt() -> Publisher | None:
        response = stub.Publish(request, timeout=30)
        # The status is OK even if some records have failed.
        if errors := [result.error for result in response.results if result.HasField("error")]:
            raise (RetryableError if any(error.retryable for error in errors) else RuntimeError)(errors[0].message)
        return response.publisher if response.HasField("publisher") else None

    return retry(attempt) or init_publisher(stub, topic, publisher)


def consume(stub: MessagesStub, topic: str, group: str, count: int) -> None:
    """Print records until at least `count` are committed."""

    def attempt() -> None:
        nonlocal count
        stream = stub.Consume(ConsumeRequest(topics=[topic], group=group, report_revocations=True))
        try:
            for response in stream:
                for record in response.records:
                    print(record.value.decode(), flush=True)
                stub.Commit(CommitRequest(token=response.token), timeout=30)
                count -= len(response.records)
                if count <= 0:
                    return
        finally:
            stream.cancel()  # Leave the group before joining it again.

    retry(attempt)


def main() -> None:
    if len(sys.argv) < 5:
        raise SystemExit(__doc__)
    server, topic, group, *values = sys.argv[1:]
    with grpc.insecure_channel(server, CHANNEL_OPTIONS) as channel:
        stub = MessagesStub(channel)
        publisher = init_publisher(stub, topic)
        for value in values:
            publisher = publish(stub, topic, publisher, [Record(value=value.encode())])
        consume(stub, topic, group, len(values))


if __name__ == "__main__":
    try:
        main()
    except grpc.RpcError as error:
        raise SystemExit(f"error: {error.details()}") from None
