"""Publishes standard input in batches of 100 lines, and prints each line's partition and offset. Arguments: TOPIC JOB

Each batch has an idempotency key, so both a failed request and the whole job can be repeated.
"""

import sys
import time
from typing import Any

import grpc

from api_0_3 import message, stub

topic, job = sys.argv[1:]
messages = stub("Messages")


def publish(request: Any) -> Any:
    """Repeat the request until all its records are written."""
    while True:
        try:
            response = messages.Publish(request, timeout=30)
            if not response.failed:
                return response
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
        time.sleep(0.5)


lines = sys.stdin.buffer.read().splitlines()
for start in range(0, len(lines), 100):
    records = [message("Record", key=line[-1:], value=line) for line in lines[start : start + 100]]
    batch = message("PublishRequest", topic=topic, records=records, idempotency_key=f"{job}-{start}")
    for result in publish(batch).results:
        print(result.partition, result.offset)
