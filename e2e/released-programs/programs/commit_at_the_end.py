"""Prints the next COUNT records of a group, and commits once, after the last one. Arguments: TOPIC GROUP COUNT"""

import sys

from api_0_3 import message, stub

topic, group, left = sys.argv[1], sys.argv[2], int(sys.argv[3])
messages = stub("Messages")
stream = messages.Consume(message("ConsumeRequest", topics=[topic], group=group))
for response in stream:
    for record in response.records:
        print(record.value.decode())
    left -= len(response.records)
    if left <= 0:
        messages.Commit(message("CommitRequest", token=response.token))
        break
stream.cancel()
