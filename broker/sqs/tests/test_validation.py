"""Queues whose topics validate messages against a schema."""

import pytest
from support import drain, fails, subscribe

BODIES = ["1", "bad", "2"]


@pytest.fixture
def numbers(cluster, create, tmp_path):
    """Return a function that creates a queue which accepts only integers."""

    def numbers(fifo=False):
        queue, schema = create(fifo), tmp_path / "number.json"
        schema.write_text('{"type": "integer"}')
        cluster.cli(
            "schema", "register", f"{queue.name}-value", str(schema), "--type=json"
        )
        cluster.cli(
            "topic",
            "alter",
            queue.name,
            "--config=schema.value.validation=Payload,schema.value.framing=None",
        )
        return queue

    return numbers


@pytest.mark.parametrize("fifo", [False, True])
def test_only_the_invalid_entry_of_a_batch_fails(numbers, fifo):
    queue, group = numbers(fifo), {"MessageGroupId": "g"} if fifo else {}
    with fails("InvalidParameterValue", "does not match the schema"):
        queue.send_message(MessageBody="bad", **group)
    result = queue.send_message_batch(
        Entries=[{"Id": body, "MessageBody": body, **group} for body in BODIES]
    )
    assert [(entry["Id"], entry["SenderFault"]) for entry in result["Failed"]] == [
        ("bad", True)
    ]
    assert drain(queue) == ["1", "2"]


def test_a_subscription_misses_what_would_be_invalid_as_it_is_stored(
    sns, topic, create, numbers
):
    raw, wrapped, other = numbers(), numbers(), create()
    for queue in [raw, wrapped, other]:
        subscribe(
            sns,
            topic,
            queue,
            RawMessageDelivery="false" if queue is wrapped else "true",
        )
    entries = [{"Id": body, "Message": body} for body in BODIES]
    assert (
        sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)["Failed"]
        == []
    )
    assert [drain(queue) for queue in [raw, wrapped, other]] == [["1", "2"], [], BODIES]
