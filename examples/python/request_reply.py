"""Converts text to upper case through two queues.

Usage: request_reply.py serve SERVER QUEUE
       request_reply.py ask SERVER QUEUE REPLY_QUEUE TEXT
"""

import sys
import time
import uuid

from tidemill.v1.common_pb2 import Header
from tidemill.v1.queues_pb2 import AcknowledgeRequest, OutgoingMessage, ReceiveRequest, SendRequest
from tidemill.v1.queues_pb2_grpc import QueuesStub

from connect import connect

TIMEOUT_MS = 60_000


def ask(stub: QueuesStub, queue: str, reply_queue: str, body: bytes) -> bytes:
    correlation = Header(key="correlation-id", value=uuid.uuid4().hex.encode())
    headers = [correlation, Header(key="reply-to", value=reply_queue.encode())]
    deadline = time.monotonic() + TIMEOUT_MS / 1000
    stub.Send(SendRequest(queue=queue, messages=[OutgoingMessage(body=body, headers=headers, ttl_ms=TIMEOUT_MS)]))
    while (left_ms := int((deadline - time.monotonic()) * 1000)) > 0:
        for reply in stub.Receive(ReceiveRequest(queue=reply_queue, wait_ms=left_ms)).messages:
            stub.Acknowledge(AcknowledgeRequest(queue=reply_queue, receipts=[reply.receipt]))
            # A reply with another id is late or repeated, so it is dropped.
            if correlation in reply.headers:
                return bytes(reply.body)
    raise TimeoutError(f"no reply in {TIMEOUT_MS} ms")


def serve(stub: QueuesStub, queue: str) -> None:
    while True:
        for request in stub.Receive(ReceiveRequest(queue=queue, wait_ms=20_000)).messages:
            headers = {header.key: header.value for header in request.headers}
            correlation = Header(key="correlation-id", value=headers["correlation-id"])
            reply = OutgoingMessage(body=request.body.upper(), headers=[correlation], ttl_ms=TIMEOUT_MS)
            stub.Send(SendRequest(queue=headers["reply-to"].decode(), messages=[reply]))
            stub.Acknowledge(AcknowledgeRequest(queue=queue, receipts=[request.receipt]))


def main() -> None:
    match sys.argv[1:]:
        case ["serve", server, queue]:
            with connect(server) as channel:
                serve(QueuesStub(channel), queue)
        case ["ask", server, queue, reply_queue, text]:
            with connect(server) as channel:
                print(ask(QueuesStub(channel), queue, reply_queue, text.encode()).decode())
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    main()
