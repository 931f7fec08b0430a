"""Prints a group's backlog, and commits once the stream has been silent for 0.8 seconds. Arguments: TOPIC GROUP"""

import queue
import sys
import threading
from contextlib import suppress
from typing import Any

import grpc

from api_0_3 import message, stub

messages = stub("Messages")
stream = messages.Consume(message("ConsumeRequest", topics=[sys.argv[1]], group=sys.argv[2]))
responses: queue.Queue[Any] = queue.Queue()


def read() -> None:
    """Pass the responses on, because a stream cannot be read with a timeout."""
    try:
        for response in stream:
            responses.put(response)
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.CANCELLED:
            raise


reader = threading.Thread(target=read, daemon=True)
reader.start()
# Joining the group may take longer.
last = responses.get(timeout=120)
with suppress(queue.Empty):
    while True:
        for record in last.records:
            print(record.value.decode())
        last = responses.get(timeout=0.8)
messages.Commit(message("CommitRequest", token=last.token))
stream.cancel()
reader.join()
