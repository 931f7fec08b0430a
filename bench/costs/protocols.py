"""The operations of the HTTP API, and of the AMQP and SQS listeners."""

import http.client
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import cycle, islice
from typing import Any

import amqp
import boto3

from cluster import WAIT_LIMIT_SECONDS, CheckError
from costs.libraries import SINGLE_MESSAGES, bulk_topic
from costs.session import Operation, Session, keep_in_flight


def connect_http(session: Session) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection(session.servers.grpc, timeout=WAIT_LIMIT_SECONDS))


def successful_response(connection: http.client.HTTPConnection) -> http.client.HTTPResponse:
    response = connection.getresponse()
    if response.status != 200:
        raise CheckError(f"an HTTP request failed with status {response.status}: {response.read().decode()}")
    return response


def http_post(session: Session, *, window: int = 1, to_queue: bool = False, idempotent: bool = False) -> None:
    path = f"/v1/queues/{session.new_queue()}/messages" if to_queue else f"/v1/topics/{session.new_topic()}/records"
    value, requests = session.value(), session.scaled(100 if window == 1 else 1_000)

    def send(connection: http.client.HTTPConnection) -> None:
        connection.request("POST", path, value, {"Idempotency-Key": uuid.uuid4().hex} if idempotent else {})

    def wait(connection: http.client.HTTPConnection) -> None:
        successful_response(connection).read()

    with ExitStack() as stack:
        connections = [stack.enter_context(connect_http(session)) for _ in range(window)]
        keep_in_flight(connections, window, send, wait)
        with session.measure(requests):
            keep_in_flight(islice(cycle(connections), requests), window, send, wait)


def http_events(session: Session) -> None:
    topic, records = bulk_topic(session, "consume"), session.bulk()
    with connect_http(session) as connection, session.measure(records):
        connection.request("GET", f"/v1/topics/{topic}/records", headers={"Accept": "text/event-stream"})
        found = (line for line in successful_response(connection) if line.startswith(b"data:") and b'"v ' in line)
        if sum(1 for _ in islice(found, records)) != records:
            raise CheckError("the stream of events ended early")


@contextmanager
def amqp_queue(session: Session) -> Iterator[tuple[Any, str]]:
    """Yield a channel on which a publish waits for its confirmation, and the name of a new durable queue."""
    with amqp.Connection(session.servers.amqp, confirm_publish=True, read_timeout=WAIT_LIMIT_SECONDS) as connection:
        channel, queue = connection.channel(), f"q-{uuid.uuid4().hex}"
        channel.queue_declare(queue, durable=True, auto_delete=False)
        yield channel, queue


def amqp_publish(session: Session) -> None:
    message, messages = amqp.Message(session.value(), delivery_mode=2), session.scaled(100)
    with amqp_queue(session) as (channel, queue):
        channel.basic_publish(message, routing_key=queue)
        with session.measure(messages):
            for _ in range(messages):
                channel.basic_publish(message, routing_key=queue)


def amqp_consume(session: Session, *, prefetch: int) -> None:
    messages = session.scaled(SINGLE_MESSAGES if prefetch == 1 else 2_000)
    received: list[Any] = []
    with amqp_queue(session) as (channel, queue):
        session.fill(queue, messages)
        channel.basic_qos(0, prefetch, False)
        with session.measure(messages):
            channel.basic_consume(queue, callback=received.append)
            for _ in range(messages):
                while not received:
                    channel.connection.drain_events(WAIT_LIMIT_SECONDS)
                channel.basic_ack(received.pop(0).delivery_tag)


@contextmanager
def sqs_queue(session: Session) -> Iterator[tuple[Any, str]]:
    """Yield a client and the URL of a new queue."""
    keys = {"aws_access_key_id": "bench", "aws_secret_access_key": "bench", "region_name": "us-east-1"}
    with closing(boto3.client("sqs", endpoint_url=f"http://{session.servers.sqs}", **keys)) as sqs:
        yield sqs, sqs.create_queue(QueueName=f"q-{uuid.uuid4().hex}")["QueueUrl"]


def require_success(response: Any) -> None:
    if response.get("Failed"):
        raise CheckError(f"an SQS request failed in part: {response['Failed']}")


def sqs_send(session: Session, *, batch: int) -> None:
    body, requests = session.value().decode(), session.scaled(50)
    entries = [{"Id": str(number), "MessageBody": body} for number in range(batch)]
    with sqs_queue(session) as (sqs, url):
        sqs.send_message(QueueUrl=url, MessageBody=body)
        with session.measure(requests * batch):
            for _ in range(requests):
                if batch == 1:
                    sqs.send_message(QueueUrl=url, MessageBody=body)
                else:
                    require_success(sqs.send_message_batch(QueueUrl=url, Entries=entries))


def sqs_receive(session: Session, *, batch: int) -> None:
    """Measure receiving and deleting."""
    left = session.scaled(50) * batch
    with sqs_queue(session) as (sqs, url):
        session.fill(url.rpartition("/")[2], left)
        with session.measure(left):
            while left:
                messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=batch, WaitTimeSeconds=20)["Messages"]
                entries = [{"Id": str(n), "ReceiptHandle": m["ReceiptHandle"]} for n, m in enumerate(messages)]
                require_success(sqs.delete_message_batch(QueueUrl=url, Entries=entries))
                left -= len(messages)


OPERATIONS = [
    Operation("http/publish-1", http_post),
    Operation("http/publish-32", partial(http_post, window=32)),
    Operation("http/publish-idempotent-1", partial(http_post, idempotent=True)),
    Operation("http/send-1", partial(http_post, to_queue=True)),
    Operation("http/events", http_events),
    Operation("amqp/publish-1", amqp_publish),
    Operation("amqp/consume-1", partial(amqp_consume, prefetch=1)),
    Operation("amqp/consume-300", partial(amqp_consume, prefetch=300)),
    Operation("sqs/send-1", partial(sqs_send, batch=1)),
    Operation("sqs/send-10", partial(sqs_send, batch=10)),
    Operation("sqs/receive-1", partial(sqs_receive, batch=1)),
    Operation("sqs/receive-10", partial(sqs_receive, batch=10)),
]
