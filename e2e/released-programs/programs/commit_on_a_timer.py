"""Prints the next COUNT records of a group, while another thread commits once a second. Arguments: TOPIC GROUP COUNT"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from api_0_3 import message, stub

topic, group, left = sys.argv[1], sys.argv[2], int(sys.argv[3])
messages = stub("Messages")
token = b""
finished = threading.Event()


def commit_every_second() -> None:
    """Commit the latest token, whether or not it has changed, and once more at the end."""
    is_last = False
    while not is_last:
        is_last = finished.wait(1)
        if token:
            messages.Commit(message("CommitRequest", token=token))


stream = messages.Consume(message("ConsumeRequest", topics=[topic], group=group))
with ThreadPoolExecutor() as threads:
    timer = threads.submit(commit_every_second)
    try:
        for response in stream:
            for record in response.records:
                print(record.value.decode())
            token = response.token
            left -= len(response.records)
            if left <= 0:
                break
    finally:
        finished.set()
    timer.result()
stream.cancel()
