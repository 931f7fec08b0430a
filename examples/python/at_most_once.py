"""Prints a topic's numbers at most once, and crashes on other records. Usage: at_most_once.py SERVER TOPIC GROUP"""

import sys
import time
from collections.abc import Callable

import grpc
from tidemill.v1.messages_pb2 import CommitRequest, ConsumedRecord, ConsumeRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub

from connect import connect


def consume_at_most_once(stub: MessagesStub, topic: str, group: str, handle: Callable[[ConsumedRecord], None]) -> None:
    while True:
        stream = stub.Consume(ConsumeRequest(topics=[topic], group=group, max_records=1))
        try:
            for response in stream:
                committed = stub.Commit(CommitRequest(token=response.token))
                # These partitions have moved, and their new member receives the same records.
                moved = {refused.partition for refused in committed.refused}
                for record in response.records:
                    if record.partition not in moved:
                        handle(record)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            print("retrying:", error.details(), file=sys.stderr)
        finally:
            stream.cancel()
        time.sleep(1)


def print_number(record: ConsumedRecord) -> None:
    print("processed", int(record.value), flush=True)


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    server, topic, group = sys.argv[1:]
    with connect(server) as channel:
        consume_at_most_once(MessagesStub(channel), topic, group, print_number)


if __name__ == "__main__":
    main()
