"""What an application sees of consistent-hash exchanges, on Tidemill and on RabbitMQ."""

from collections import Counter

import amqp
import pytest

TYPE = "x-consistent-hash"


def declare(channel, name, weights, arguments=None):
    """Declare an exchange with one queue for each weight, and return the queues."""
    channel.exchange_declare(name, TYPE, durable=True, auto_delete=False, arguments=arguments)
    queues = [f"{name}-{n}" for n in range(len(weights))]
    for queue, weight in zip(queues, weights, strict=True):
        channel.queue_declare(queue, durable=True, auto_delete=False)
        channel.queue_bind(queue, name, str(weight))
    return queues


def spread(channel, exchange, queues, keys, properties=lambda _: {}):
    """Publish a message for each key, and return the only queue that gets each."""
    channel.tx_select()
    for n, key in enumerate(keys):
        channel.basic_publish(amqp.Message(str(n), **properties(n)), exchange, str(key))
    channel.tx_commit()
    found = []
    for queue in queues:
        while message := channel.basic_get(queue, no_ack=True):
            found.append((int(message.body), queue))
    assert sorted(n for n, _ in found) == list(range(len(keys)))
    return [queue for _, queue in sorted(found)]


def check_weights(connection):
    channel, keys = connection.channel(), range(120)
    light, heavy = queues = declare(channel, "weighted", [1, 3])
    before = spread(channel, "weighted", queues, keys)
    assert 15 < Counter(before)[light] < 45
    *_, added = queues = declare(channel, "weighted", [1, 3, 1])
    after = spread(channel, "weighted", queues, keys, lambda _: {"application_headers": {"CC": ["ignored"]}})
    assert {new for old, new in zip(before, after, strict=True) if old != new} == {added}
    channel.queue_delete(added)
    assert spread(channel, "weighted", [light, heavy], keys[:40]) == before[:40]


def check_hashed_values(connection):
    channel = connection.channel()
    for argument, name, properties in [
        ("hash-header", "customer", lambda n: {"application_headers": {"customer": n % 10}}),
        ("hash-property", "message_id", lambda n: {"message_id": str(n % 10)}),
        ("hash-property", "correlation_id", lambda n: {"correlation_id": str(n % 10)}),
        ("hash-property", "timestamp", lambda n: {"timestamp": 1_700_000_000 + n % 10}),
    ]:
        queues = declare(channel, name, [1, 1], {argument: name})
        # A later declaration need not repeat the argument, and changes nothing.
        declare(channel, name, [])
        chosen = spread(channel, name, queues, range(20), properties)
        assert chosen[:10] == chosen[10:] and set(chosen) == set(queues), name
        assert len(set(spread(channel, name, queues, range(10)))) == 1, name


def check_refusals(connection):
    for weight in ["", "0", "-1", "1.5", "a"]:
        with pytest.raises(amqp.PreconditionFailed, match="key"):
            declare(connection.channel(), "strict", [weight])
    for arguments in [{"hash-property": "app_id"}, {"hash-property": "message_id", "hash-header": "a"}]:
        with pytest.raises(amqp.PreconditionFailed, match="property"):
            declare(connection.channel(), "refused", [], arguments)
    with pytest.raises(amqp.PreconditionFailed, match=f"current is '+{TYPE}"):
        connection.channel().exchange_declare("strict", "direct", durable=True, auto_delete=False)


CHECKS = [check_weights, check_hashed_values, check_refusals]
