"""Prints a topic's records as `key:value` lines, as a member of a group. Usage: consume.py SERVER TOPIC GROUP"""

import sys
import time
from collections.abc import Callable

import grpc
from tidemill.v1.messages_pb2 import CommitRequest, ConsumedRecord, ConsumeRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub

from connect import connect


# begin
def consume(stub: MessagesStub, topic: str, group: str, handle: Callable[[ConsumedRecord], None]) -> None:
    while True:
        stream = stub.Consume(ConsumeRequest(topics=[topic], group=group))
        try:
            for response in stream:
                for record in response.records:
                    handle(record)
                stub.Commit(CommitRequest(token=response.token))
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            print("retrying:", error.details(), file=sys.stderr)
        finally:
            stream.cancel()  # Leave the group before joining it again.
        time.sleep(1)
    # end


def print_record(record: ConsumedRecord) -> None:
    sys.stdout.buffer.write(b"%s:%s\n" % (record.key, record.value))
    sys.stdout.buffer.flush()


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    server, topic, group = sys.argv[1:]
    with connect(server) as channel:
        consume(MessagesStub(channel), topic, group, print_record)


if __name__ == "__main__":
    main()
