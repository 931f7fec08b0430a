"""AMQP clients, with py-amqp."""

import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any

import amqp

from crowd.client import Client
from crowd.errors import Disconnected, Refused
from crowd.flow import Flow, Load
from crowd.servers import Broker

Channel = Any
Declare = Callable[[Channel, str], None]
Publish = Callable[[Flow, Load], None]

FRAME_PAYLOAD = 131_064


@contextmanager
def connect(broker: Broker, *, bulk: bool = False, leak: bool = False, confirm: bool = False) -> Iterator[Channel]:
    """Yield a channel of a new connection. With `leak`, the socket is closed without AMQP's handshake."""
    # By default, py-amqp drops a connection whose peer applies back-pressure for one second.
    settings = {socket.TCP_USER_TIMEOUT: 0} if bulk else None
    connection = amqp.Connection(broker.amqp, confirm_publish=confirm, socket_settings=settings)
    try:
        try:
            connection.connect()
        except TimeoutError as error:
            raise Refused("the handshake timed out") from error
        yield connection.channel()
        if not leak:
            connection.close()
    finally:
        connection.collect()


def stored(channel: Channel, name: str) -> None:
    channel.queue_declare(name, durable=True, auto_delete=False)


def auto_delete(channel: Channel, name: str) -> None:
    channel.queue_declare(name)


def exclusive(channel: Channel, name: str) -> None:
    channel.queue_declare(name, exclusive=True)


def length_limited(channel: Channel, name: str) -> None:
    arguments = {"x-max-length": 10, "x-overflow": "reject-publish"}
    channel.queue_declare(name, durable=True, auto_delete=False, arguments=arguments)


def declare_exchange(channel: Channel, name: str) -> None:
    channel.exchange_declare(name, "fanout", auto_delete=False)


def read_for(channel: Channel, seconds: float) -> None:
    """Handle the next message or method, if one arrives in time."""
    try:
        channel.connection.drain_events(seconds)
    except TimeoutError:
        return
    except amqp.ChannelError as error:
        raise Disconnected(f"the channel was closed: {error}") from error


def wait_for_publishes(channel: Channel) -> None:
    """Raise the errors of the channel's earlier publishes: a method with a response waits until they are stored."""
    channel.exchange_declare("amq.direct", "direct", passive=True)


def consume(flow: Flow, declare: Declare, prefetch: int = 0, work_seconds: float = 0) -> None:
    """Consume from the round's queue, which is bound to the round's exchange."""
    name = flow.client.resource

    def handle(message: Any) -> None:
        flow.arrived(message.body)
        if work_seconds:
            flow.client.pause(work_seconds)
        channel.basic_ack(message.delivery_tag)

    with connect(flow.client.broker()) as channel:
        declare_exchange(channel, name)
        declare(channel, name)
        channel.queue_bind(name, name)
        if prefetch:
            channel.basic_qos(0, prefetch, False)
        channel.basic_consume(name, callback=handle)
        flow.subscribed()
        while flow.open:
            read_for(channel, 0.5)


def publish_unconfirmed(flow: Flow, load: Load) -> None:
    with flow.unconfirmed(), connect(flow.client.broker(1), bulk=not load.interval) as channel:
        for body in flow.bodies(load):
            channel.basic_publish(amqp.Message(body), flow.client.resource)
        wait_for_publishes(channel)


def publish_confirmed(flow: Flow, load: Load) -> None:
    with connect(flow.client.broker(1), bulk=not load.interval, confirm=True) as channel:
        for body in flow.bodies(load):
            with flow.request(body):
                channel.basic_publish(amqp.Message(body), "", flow.client.resource)


def publish_in_transactions(flow: Flow, load: Load) -> None:
    with connect(flow.client.broker(1)) as channel:
        channel.tx_select()
        for body in flow.bodies(load):
            with flow.request(body):
                channel.basic_publish(amqp.Message(body), "", flow.client.resource)
                channel.tx_commit()


def publish_and_close(flow: Flow, load: Load) -> None:
    """Use a new connection for each message, as a script does."""
    for number, body in enumerate(flow.bodies(load)):
        with flow.request(body), connect(flow.client.broker(number)) as channel:
            channel.basic_publish(amqp.Message(body), "", flow.client.resource)


def frames(channel: Channel, queue: str, body: bytes) -> list[bytes]:
    """Encode a publish, because py-amqp only writes whole messages."""
    method = struct.pack(">HHHBB", 60, 40, 0, 0, len(queue)) + queue.encode() + b"\0"
    parts = [(1, method), (2, struct.pack(">HHQH", 60, 0, len(body), 0))]
    parts += [(3, body[start : start + FRAME_PAYLOAD]) for start in range(0, len(body), FRAME_PAYLOAD)]
    return [struct.pack(">BHI", kind, channel.channel_id, len(part)) + part + b"\xce" for kind, part in parts]


def publish_interleaved(flow: Flow, load: Load) -> None:
    """Send each message on its own channel, with alternating frames, as a client with several threads does."""
    with flow.unconfirmed(), connect(flow.client.broker(1), bulk=True) as first:
        messages = {first.connection.channel(): body for body in flow.bodies(load)}
        encoded = [frames(channel, flow.client.resource, body) for channel, body in messages.items()]
        for group in zip(*encoded, strict=True):
            first.connection.transport.write(b"".join(group))
        for channel in messages:
            wait_for_publishes(channel)


def pair(client: Client, publish: Publish, load: Load, declare: Declare = stored, prefetch: int = 0) -> None:
    """A publisher and a consumer on different brokers."""
    flow = Flow(client)
    with flow.receivers([partial(consume, declare=declare, prefetch=prefetch)]):
        publish(flow, load)


def slow_consumer_of_burst(client: Client, load: Load) -> None:
    """A burst into an auto-delete queue, faster than its consumer."""
    flow = Flow(client)
    with flow.receivers([partial(consume, declare=auto_delete, prefetch=50, work_seconds=0.005)]):
        publish_unconfirmed(flow, load)


def slow_workers(client: Client, load: Load, workers: int) -> None:
    """Workers with a large prefetch on one broker drain a backlog, each at five messages a second."""
    flow = Flow(client)
    with connect(client.broker()) as channel:
        declare_exchange(channel, client.resource)
        stored(channel, client.resource)
        channel.queue_bind(client.resource, client.resource)
    publish_unconfirmed(flow, load)
    with flow.receivers([partial(consume, declare=stored, prefetch=100, work_seconds=0.2)] * workers):
        pass


def request_replies(client: Client, load: Load) -> None:
    """Declare a reply queue for each message, and send the reply to it."""
    flow = Flow(client)
    with connect(client.broker()) as channel, flow.receivers([]), flow.unconfirmed():
        for body in flow.bodies(load):
            queue = channel.queue_declare(exclusive=True).queue
            tag = channel.basic_consume(queue, no_ack=True, callback=lambda message: flow.arrived(message.body))
            channel.basic_publish(amqp.Message(body), "", queue)
            while flow.is_waiting():
                with suppress(TimeoutError):
                    channel.connection.drain_events(1)
            channel.basic_cancel(tag)


def open_transaction(client: Client, load: Load, hold_seconds: float) -> None:
    """Keep a large transaction open, and then roll it back."""
    with connect(client.broker(), bulk=True) as channel:
        stored(channel, client.resource)
        channel.tx_select()
        client.worked()
        for _ in range(load.count or 0):
            channel.basic_publish(amqp.Message(bytes(load.message_bytes)), "", client.resource)
        client.pause(hold_seconds)
        channel.tx_rollback()


def leak(client: Client, open_one: Callable[[Channel, str], object], count: int, hold_seconds: float) -> None:
    """Open things on one connection without closing them, and then disappear."""
    with connect(client.broker(), leak=True) as channel:
        stored(channel, client.resource)
        for _ in range(count):
            open_one(channel, client.resource)
            client.worked()
            if not client.pause(0.01):
                return
        client.pause(hold_seconds)


def open_channel(channel: Channel, _queue: str) -> None:
    channel.connection.channel()


def open_consumer(channel: Channel, queue: str) -> None:
    channel.basic_consume(queue, callback=id)


def open_reply_queue(channel: Channel, _queue: str) -> None:
    queue = channel.queue_declare(exclusive=True).queue
    channel.basic_publish(amqp.Message(bytes(1000)), "", queue)


def leak_connections(client: Client, count: int, hold_seconds: float) -> None:
    with ExitStack() as connections:
        for _ in range(count):
            connections.enter_context(connect(client.broker(), leak=True))
            client.worked()
            if not client.pause(0.03):
                return
        client.pause(hold_seconds)


def churn(client: Client, declare: Declare) -> None:
    """Create an exchange and a bound queue, use them once, and delete them."""
    name = client.resource
    with connect(client.broker(), confirm=True) as channel:
        declare_exchange(channel, name)
        declare(channel, name)
        channel.queue_bind(name, name)
        channel.basic_publish(amqp.Message(b"once"), name)
        channel.basic_get(name, no_ack=True)
        channel.queue_delete(name)
        channel.exchange_delete(name)
    client.worked()
