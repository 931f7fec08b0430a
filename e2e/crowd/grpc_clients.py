"""gRPC clients, with grpcio and generated stubs."""

import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import islice
from typing import Any

import grpc
from tidemill.v1.common_pb2 import Record
from tidemill.v1.messages_pb2 import CommitRequest, ConsumeRequest, PublishRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub
from tidemill.v1.queues_pb2 import AcknowledgeRequest, OutgoingMessage, ReceiveRequest, SendRequest
from tidemill.v1.queues_pb2_grpc import QueuesStub

from crowd.admin import TIMEOUT, Admin, open_channel
from crowd.client import Client
from crowd.errors import Disconnected, Refused
from crowd.flow import Flow, Load

PARTITIONS = 3


@contextmanager
def cancelled_with(flow: Flow, stream: Any) -> Iterator[None]:
    """Cancel a stream when the flow closes."""

    def watch() -> None:
        while flow.open and stream.is_active():
            time.sleep(0.5)
        stream.cancel()

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield
    finally:
        stream.cancel()


def responses(flow: Flow, stream: Any) -> Iterator[Any]:
    """Yield the responses of a stream. An error after the first one is a disconnection."""
    started = False
    try:
        for response in stream:
            started = True
            yield response
    except grpc.RpcError as error:
        if not flow.open:
            return
        if not started:
            raise
        raise Disconnected(f"the stream ended with {error.code().name}: {error.details()}") from error


def consume(flow: Flow, group: str = "", work_seconds: float = 0) -> None:
    with open_channel(flow.client.broker().grpc) as channel:
        stub = MessagesStub(channel)
        stream = stub.Consume(ConsumeRequest(topics=[flow.client.resource], group=group))
        flow.subscribed()
        with cancelled_with(flow, stream):
            for response in responses(flow, stream):
                for record in response.records:
                    flow.arrived(record.value)
                    if work_seconds:
                        flow.client.pause(work_seconds)
                if group:
                    stub.Commit(CommitRequest(token=response.token), timeout=TIMEOUT)


def receive(flow: Flow) -> None:
    queue = flow.client.resource
    with open_channel(flow.client.broker().grpc) as channel:
        stub = QueuesStub(channel)
        flow.subscribed()
        while flow.open:
            for message in stub.Receive(ReceiveRequest(queue=queue, wait_ms=3000), timeout=TIMEOUT).messages:
                flow.arrived(message.body)
                stub.Acknowledge(AcknowledgeRequest(queue=queue, receipts=[message.receipt]), timeout=TIMEOUT)


def publish(channel: grpc.Channel, topic: str, bodies: list[bytes]) -> Any:
    request = PublishRequest(topic=topic, records=[Record(value=body) for body in bodies])
    return MessagesStub(channel).Publish(request, timeout=TIMEOUT)


def send(channel: grpc.Channel, queue: str, bodies: list[bytes]) -> Any:
    request = SendRequest(queue=queue, messages=[OutgoingMessage(body=body) for body in bodies])
    return QueuesStub(channel).Send(request, timeout=TIMEOUT)


def write_all(flow: Flow, load: Load, batch: int, to_queue: bool = False) -> None:
    bodies = flow.bodies(load)
    with open_channel(flow.client.broker(1).grpc) as channel:
        while group := list(islice(bodies, batch)):
            with flow.request(*group):
                response = (send if to_queue else publish)(channel, flow.client.resource, group)
            for body, result in zip(group, response.results, strict=True):
                if result.HasField("error"):
                    flow.refused(body)
                    flow.client.record_error(Refused(result.error.message))


def topic_pair(client: Client, load: Load, batch: int = 1) -> None:
    client.crowd.admin.create_topic(client.resource, 1 if load.interval else PARTITIONS)
    flow = Flow(client)
    with flow.receivers([partial(consume, group=f"{client.resource}-group")]):
        write_all(flow, load, batch)


def queue_pair(client: Client, load: Load, batch: int = 1) -> None:
    client.crowd.admin.create_queue(client.resource)
    flow = Flow(client)
    with flow.receivers([receive]):
        write_all(flow, load, batch, to_queue=True)


def slow_replay(client: Client, load: Load) -> None:
    """A stream without a group reads a backlog slowly."""
    client.crowd.admin.create_topic(client.resource, PARTITIONS)
    flow = Flow(client)
    write_all(flow, load, batch=10)
    with flow.receivers([partial(consume, work_seconds=0.07)]):
        pass


def leak_streams(client: Client, connections: int, streams: int, hold_seconds: float) -> None:
    """Open streams on several connections, and never read them."""
    client.crowd.admin.create_topic(client.resource)
    leaked = []
    with ExitStack() as channels:
        for _ in range(connections):
            channel = channels.enter_context(open_channel(client.broker().grpc))
            publish(channel, client.resource, [bytes(1000)])
            leaked += [MessagesStub(channel).Consume(ConsumeRequest(topics=[client.resource])) for _ in range(streams)]
            client.worked()
            if not client.pause(0.2):
                return
        client.pause(hold_seconds)


def churn(client: Client) -> None:
    """Create a topic and a queue, use them once, and delete them."""
    topic, queue = f"{client.resource}-topic", f"{client.resource}-queue"
    with open_channel(client.broker().grpc) as channel:
        admin = Admin(channel)
        admin.create_topic(topic, 2)
        publish(channel, topic, [b"once"])
        admin.delete_topic(topic)
        admin.create_queue(queue)
        send(channel, queue, [b"once"])
        QueuesStub(channel).Receive(ReceiveRequest(queue=queue), timeout=TIMEOUT)
        admin.delete_queue(queue)
    client.worked()
