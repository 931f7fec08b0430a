"""Declares and reads streams, and the tests that must pass on both Tidemill and RabbitMQ."""

from contextlib import contextmanager
from datetime import UTC, datetime
from uuid import uuid4

import amqp
import pytest
from cluster import WAIT_LIMIT_SECONDS

DURABLE = {"durable": True, "auto_delete": False}


@contextmanager
def connect(address, **options):
    with amqp.Connection(address, confirm_publish=True, **options) as connection:
        yield connection.channel()


def declare(channel, name=None, arguments=None, **flags):
    name = uuid4().hex if name is None else name
    channel.queue_declare(name, arguments={"x-queue-type": "stream"} | (arguments or {}), **DURABLE | flags)
    return name


def publish(channel, name, *bodies):
    for body in bodies:
        channel.basic_publish(amqp.Message(body), routing_key=name)


class Reader:
    """A consumer that acknowledges nothing by itself."""

    def __init__(self, channel, name, start=None, prefetch=100):
        self.channel, self.messages, self.cancelled = channel, [], []
        channel.basic_qos(0, prefetch, False)
        arguments = {} if start is None else {"x-stream-offset": start}
        self.tag = channel.basic_consume(
            name, callback=self.messages.append, on_cancel=self.cancelled.append, arguments=arguments
        )

    def wait(self, condition):
        while not condition():
            self.channel.connection.drain_events(WAIT_LIMIT_SECONDS)

    def bodies(self, count):
        """Return all bodies once there are at least `count`."""
        self.wait(lambda: len(self.messages) >= count)
        return [message.body for message in self.messages]

    def offsets(self, count):
        self.bodies(count)
        return [message.headers["x-stream-offset"] for message in self.messages]


def consume(channel, name, **options):
    channel.basic_qos(0, 1, False)
    channel.basic_consume(name, **options)


def classic(channel, **arguments):
    return channel.queue_declare(uuid4().hex, arguments=arguments, **DURABLE).queue


REFUSALS = [
    (406, "invalid property 'non-durable'", lambda c, _: declare(c, durable=False)),
    (406, "invalid property 'exclusive-owner'", lambda c, _: declare(c, exclusive=True)),
    (406, "invalid property 'auto-delete'", lambda c, _: declare(c, auto_delete=True)),
    (406, "server-named queue", lambda c, _: declare(c, "")),
    (403, "reserved prefix", lambda c, _: declare(c, "amq.log")),
    (406, "'x-message-ttl' .* rabbit_stream_queue", lambda c, _: declare(c, None, {"x-message-ttl": 1})),
    (406, "invalid arg 'x-max-age'", lambda c, _: declare(c, None, {"x-max-age": "0s"})),
    (406, "invalid arg 'x-max-age'", lambda c, _: declare(c, None, {"x-max-age": 5})),
    (406, "invalid arg 'x-max-length-bytes'", lambda c, _: declare(c, None, {"x-max-length-bytes": -1})),
    (406, "inequivalent arg 'x-max-age'", lambda c, s: declare(c, s, {"x-max-age": "1D"})),
    (406, "received 'classic' but current is 'stream'", lambda c, s: c.queue_declare(s, **DURABLE)),
    (406, "received 'stream' but current is 'classic'", lambda c, _: declare(c, classic(c))),
    (406, "prefetch count is not set", lambda c, s: c.basic_consume(s)),
    (406, "invalid arg 'x-priority'", lambda c, s: consume(c, s, arguments={"x-priority": 1})),
    (406, "invalid arg 'x-stream-offset'", lambda c, s: Reader(c, s, "2")),
    (406, "invalid arg 'x-stream-offset'", lambda c, _: Reader(c, classic(c), "first")),
    (404, "no queue 'missing'", lambda c, _: Reader(c, "missing", "first")),
    (540, "automatic acknowledgement not supported", lambda c, s: consume(c, s, no_ack=True)),
    (540, "basic.get not supported", lambda c, s: c.basic_get(s)),
    (540, "queue.purge not supported", lambda c, s: c.queue_purge(s)),
]
STARTS = [("first", 0), ("last", 2), ("next", 3), (None, 3), (1, 1), (-2, 0), (4, 4), ("1h", 0)]
STARTS += [(datetime(2020, 1, 1, tzinfo=UTC), 0), (datetime(2200, 1, 1, tzinfo=UTC), 3)]


class SharedTests:
    """A subclass needs the fixture `channel`."""

    @pytest.mark.parametrize(("code", "text", "action"), REFUSALS)
    def test_refusals(self, channel, code, text, action):
        stream = declare(channel, "refusing")
        with pytest.raises(amqp.AMQPError, match=rf"\({code}\).*{text}"):
            action(channel, stream)

    @pytest.mark.parametrize(("start", "first"), STARTS)
    def test_starts(self, channel, start, first):
        stream = declare(channel)
        publish(channel, stream, *"abc")
        reader = Reader(channel, stream, start)
        publish(channel, stream, *"de")
        assert reader.offsets(5 - first) == list(range(first, 5))
        assert reader.bodies(0) == list("abcde"[first:])

    def test_every_settlement_is_only_credit(self, channel):
        stream = declare(channel)
        publish(channel, stream, *"abcdefgh")
        reader = Reader(channel, stream, "first", prefetch=2)
        assert reader.offsets(2) == [0, 1]
        for count, settle in [
            (3, lambda: channel.basic_reject(1, requeue=True)),
            (4, lambda: channel.basic_reject(2, requeue=False)),
            (6, lambda: channel.basic_ack(4, multiple=True)),
        ]:
            settle()
            assert Reader(channel.connection.channel(), stream, "first").bodies(8) == list("abcdefgh")
            assert reader.offsets(count) == list(range(count))

    def test_a_channel_settles_streams_and_queues_together(self, channel):
        names = [declare(channel), classic(channel)]
        readers = [Reader(channel, name, prefetch=1) for name in names]
        for name in names:
            publish(channel, name, *"ab")
        assert [reader.bodies(1) for reader in readers] == [["a"]] * 2
        channel.basic_ack(2, multiple=True)
        assert [reader.bodies(2) for reader in readers] == [["a", "b"]] * 2

    def test_bindings_and_dead_letters(self, channel):
        stream = declare(channel, "Orders:Paid")
        reader = Reader(channel, stream, "last")
        channel.queue_bind(stream, "amq.topic", "paid.*")
        message = amqp.Message("bound", application_headers={"n": 1, "x-stream-offset": 9})
        channel.basic_publish(message, "amq.topic", "paid.eu")
        channel.queue_unbind(stream, "amq.topic", "paid.*")
        channel.basic_publish(amqp.Message("unbound"), "amq.topic", "paid.eu")
        route = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": stream, "x-message-ttl": 1}
        publish(channel, classic(channel, **route), "dead")
        assert reader.bodies(2) == ["bound", "dead"]
        first = reader.messages[0]
        assert first.headers == {"n": 1, "x-stream-offset": 0}
        assert (first.delivery_info["exchange"], first.delivery_info["routing_key"]) == ("amq.topic", "paid.eu")

    def test_a_deletion_cancels_consumers_and_leaves_nothing(self, channel):
        stream = declare(channel)
        channel.queue_bind(stream, "amq.direct", stream)
        publish(channel, stream, *"ab")
        reader = Reader(channel.connection.channel(), stream, "first", prefetch=1)
        assert reader.bodies(1) == ["a"]
        assert channel.queue_delete(stream, if_unused=True, if_empty=True) == 0
        reader.wait(lambda: reader.cancelled)
        channel = channel.connection.channel()
        reader = Reader(channel, declare(channel, stream), "first")
        channel.basic_publish(amqp.Message("unbound"), "amq.direct", stream)
        publish(channel, stream, "new")
        assert (reader.bodies(1), reader.offsets(1)) == (["new"], [0])
