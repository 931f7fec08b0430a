"""SQS clients, with boto3."""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from itertools import islice
from typing import Any

import boto3

from crowd.client import Client
from crowd.errors import Refused
from crowd.flow import Flow, Load
from crowd.servers import Broker

Sqs = Any

# A session is expensive, and only one thread may use it at a time.
SESSION_LOCK = threading.Lock()


@cache
def session() -> Any:
    return boto3.Session(aws_access_key_id="test", aws_secret_access_key="test", region_name="us-east-1")


@contextmanager
def connect(client: Client, broker: Broker) -> Iterator[Sqs]:
    def on_attempt(caught_exception: Exception | None, **_: object) -> None:
        # The library retries after a disconnection without raising an error.
        if caught_exception is not None:
            client.record_error(caught_exception)

    with SESSION_LOCK:
        sqs = session().client("sqs", endpoint_url=f"http://{broker.sqs}")
    sqs.meta.events.register("needs-retry.sqs", on_attempt)
    try:
        yield sqs
    finally:
        sqs.close()


def receive(flow: Flow, url: str, work_seconds: float) -> None:
    with connect(flow.client, flow.client.broker()) as sqs:
        flow.subscribed()
        while flow.open:
            response = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=3)
            for message in response.get("Messages", []):
                flow.arrived(message["Body"].encode())
                if work_seconds:
                    flow.client.pause(work_seconds)
                sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def send_batch(flow: Flow, sqs: Sqs, url: str, bodies: list[bytes]) -> None:
    entries = [{"Id": str(index), "MessageBody": body.decode()} for index, body in enumerate(bodies)]
    with flow.request(*bodies):
        response = sqs.send_message_batch(QueueUrl=url, Entries=entries)
    for failure in response.get("Failed", []):
        flow.refused(bodies[int(failure["Id"])])
        flow.client.record_error(Refused(str(failure)))


def pair(client: Client, load: Load, batch: int = 1, work_seconds: float = 0) -> None:
    flow = Flow(client)
    with connect(client, client.broker(1)) as sqs:
        url = sqs.create_queue(QueueName=client.resource)["QueueUrl"]
        with flow.receivers([partial(receive, url=url, work_seconds=work_seconds)]):
            bodies = flow.bodies(load)
            while group := list(islice(bodies, batch)):
                if batch > 1:
                    send_batch(flow, sqs, url, group)
                else:
                    with flow.request(*group):
                        sqs.send_message(QueueUrl=url, MessageBody=group[0].decode())


def leak_clients(client: Client, count: int, hold_seconds: float) -> None:
    """Create a client for each message, and keep them all with their connections."""
    client.crowd.admin.create_queue(client.resource)
    with ExitStack() as connections:
        for _ in range(count):
            sqs = connections.enter_context(connect(client, client.broker()))
            url = sqs.get_queue_url(QueueName=client.resource)["QueueUrl"]
            sqs.send_message(QueueUrl=url, MessageBody="." * 100_000)
            client.worked()
            if not client.pause(0.2):
                return
        client.pause(hold_seconds)


def churn(client: Client, queues: int, interval: float) -> None:
    """Create queues, and delete each after one message."""
    with connect(client, client.broker()) as sqs:
        for number in range(queues):
            url = sqs.create_queue(QueueName=f"{client.resource}-{number}")["QueueUrl"]
            sqs.send_message(QueueUrl=url, MessageBody="once")
            sqs.delete_queue(QueueUrl=url)
            client.worked()
            if not client.pause(interval):
                return
