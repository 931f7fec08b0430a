"""Prints the messages of a queue, and fails on those that are not UTF-8. Usage: worker.py SERVER QUEUE"""

import sys
import time
from collections.abc import Callable

import grpc
from tidemill.v1.queues_pb2 import AcknowledgeRequest, ReceiveRequest, ReleaseRequest
from tidemill.v1.queues_pb2_grpc import QueuesStub

from connect import connect


# begin
def work(stub: QueuesStub, queue: str, handle: Callable[[bytes], None]) -> None:
    while True:
        try:
            for message in stub.Receive(ReceiveRequest(queue=queue, wait_ms=20_000), timeout=30).messages:
                try:
                    handle(message.body)
                except ValueError as error:
                    stub.Release(ReleaseRequest(queue=queue, receipts=[message.receipt], error=str(error)))
                else:
                    stub.Acknowledge(AcknowledgeRequest(queue=queue, receipts=[message.receipt]))
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
            print("retrying:", error.details(), file=sys.stderr)
            time.sleep(1)
    # end


def print_body(body: bytes) -> None:
    print(body.decode(), flush=True)


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    with connect(sys.argv[1]) as channel:
        work(QueuesStub(channel), sys.argv[2], print_body)


if __name__ == "__main__":
    main()
