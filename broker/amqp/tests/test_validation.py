"""Queues whose topics validate messages against a schema."""

import uuid

import amqp
import pytest
from cluster import WAIT_LIMIT_SECONDS


@pytest.fixture
def queue(cluster, tmp_path):
    """A queue that accepts only integers."""
    name, schema = f"q-{uuid.uuid4().hex}", tmp_path / "number.json"
    schema.write_text('{"type": "integer"}')
    cluster.cli("schema", "register", f"{name}-value", str(schema), "--type=json")
    cluster.cli("queue", "create", name, "--config=schema.value.validation=Payload,schema.value.framing=None")
    return name


def test_only_invalid_messages_are_nacked(cluster, queue):
    bodies, acked, nacked = [str(n) if n % 10 else "bad" for n in range(1, 100)], [], []
    with amqp.Connection(cluster.amqp) as connection:
        channel = connection.channel()
        channel.confirm_select()
        channel.events["basic_ack"].add(lambda tag, _: acked.append(tag))
        channel.events["basic_nack"].add(lambda tag, _: nacked.append(tag))
        for body in bodies:
            channel.basic_publish(amqp.Message(body), routing_key=queue)
        while len(bodies) not in acked + nacked:
            connection.drain_events(WAIT_LIMIT_SECONDS)
    assert nacked == list(range(10, 100, 10))
    assert cluster.cli("consume", queue, "--until-end").split() == [body for body in bodies if body != "bad"]


@pytest.mark.parametrize("in_transaction", [False, True])
def test_without_confirms_the_channel_is_closed_with_the_reason(cluster, queue, in_transaction):
    with amqp.Connection(cluster.amqp) as connection:
        channel = connection.channel()
        if in_transaction:
            channel.tx_select()
        for body in ["1", "bad"]:
            channel.basic_publish(amqp.Message(body), routing_key=queue)
        with pytest.raises(amqp.PreconditionFailed, match="does not match the schema"):
            connection.drain_events(WAIT_LIMIT_SECONDS)
    assert cluster.cli("consume", queue, "--until-end").split() == ([] if in_transaction else ["1"])
