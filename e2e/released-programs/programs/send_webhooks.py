"""Posts each line of standard input as a webhook, and prints the status. Argument: the path of the URL

Like many senders, it always adds an Idempotency-Key, and does not percent-encode the attributes of its events.
"""

import http.client
import os
import sys
import uuid

connection = http.client.HTTPConnection(os.environ["TIDEMILL_SERVER"])
for line in sys.stdin.read().splitlines():
    headers = {"Content-Type": "text/plain", "Idempotency-Key": str(uuid.uuid4()), "ce-subject": line}
    headers |= {"ce-specversion": "1.0", "ce-id": str(uuid.uuid4()), "ce-source": "/shop", "ce-type": "sale"}
    connection.request("POST", sys.argv[1], line.encode(), headers)
    with connection.getresponse() as response:
        response.read()
        print(response.status)
