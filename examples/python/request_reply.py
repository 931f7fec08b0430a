"""Converts text to upper case through two queues.

Usage: request_reply.py serve SERVER QUEUE
       request_reply.py ask SERVER QUEUE REPLY_QUEUE TEXT
"""

import sys
import threading
import uuid

import tidemill

TIMEOUT_SECONDS = 60


def ask(client: tidemill.Client, queue: str, reply_queue: str, body: bytes) -> bytes:
    correlation, stop = uuid.uuid4().hex.encode(), tidemill.Stop()
    replies: list[bytes] = []

    def receive(reply: tidemill.Message) -> None:
        # A reply with another id is late or repeated, so it is dropped.
        if reply.header("correlation-id") == correlation:
            replies.append(reply.body)
            stop.set()

    headers = {"correlation-id": correlation, "reply-to": reply_queue.encode()}
    client.send(queue, body, headers=headers, ttl=TIMEOUT_SECONDS)
    timer = threading.Timer(TIMEOUT_SECONDS, stop.set)
    timer.start()
    try:
        client.work(reply_queue, handler=receive, stop=stop)
    finally:
        timer.cancel()
    if not replies:
        raise TimeoutError(f"no reply in {TIMEOUT_SECONDS} seconds")
    return replies[0]


def serve(client: tidemill.Client, queue: str) -> None:
    def respond(request: tidemill.Message) -> None:
        if not (reply_queue := request.header("reply-to")):
            raise tidemill.Reject("the request has no reply-to header")
        headers = {"correlation-id": request.header("correlation-id")}
        client.send(reply_queue.decode(), request.body.upper(), headers=headers, ttl=TIMEOUT_SECONDS)

    client.work(queue, handler=respond, concurrency=8)


def main() -> None:
    match sys.argv[1:]:
        case ["serve", server, queue]:
            with tidemill.connect(server) as client:
                client.stop_on_signals()
                serve(client, queue)
        case ["ask", server, queue, reply_queue, text]:
            with tidemill.connect(server) as client:
                print(ask(client, queue, reply_queue, text.encode()).decode())
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
