"""Works on COUNT messages, and prints the body and the count of each delivery. Arguments: QUEUE COUNT

The first two attempts at each message fail. The program then releases it, and receives it again at once.
"""

import sys

from api_0_3 import message, stub

name, left = sys.argv[1], int(sys.argv[2])
queues = stub("Queues")
while left:
    for job in queues.Receive(message("ReceiveRequest", queue=name, wait_ms=20_000, lease_ms=600_000)).messages:
        print(job.body.decode(), job.deliveries)
        if job.deliveries < 3:
            queues.Release(message("ReleaseRequest", queue=name, receipts=[job.receipt], error="try again"))
        else:
            queues.Acknowledge(message("AcknowledgeRequest", queue=name, receipts=[job.receipt]))
            left -= 1
