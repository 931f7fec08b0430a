"""Managing queues and dead letters, over both protocols."""

import json
import re
import uuid

from cluster import wait_until
from support import NO_QUEUE, Queue, bodies, fails, redrive_policy, string


def test_a_new_queue_has_the_defaults_of_sqs(sqs):
    name = "_" + uuid.uuid4().hex
    queue = Queue(sqs, name, sqs.create_queue(QueueName=name)["QueueUrl"])
    assert sqs.get_queue_url(QueueName=name)["QueueUrl"] == queue.url
    attributes = queue.attributes()
    assert int(attributes.pop("CreatedTimestamp")) == int(attributes.pop("LastModifiedTimestamp")) > 1e9
    assert attributes == {
        "QueueArn": queue.arn,
        "VisibilityTimeout": "30",
        "DelaySeconds": "0",
        "MessageRetentionPeriod": "345600",
        "MaximumMessageSize": "1048576",
        "ReceiveMessageWaitTimeSeconds": "0",
        "SqsManagedSseEnabled": "false",
        "ApproximateNumberOfMessages": "0",
        "ApproximateNumberOfMessagesNotVisible": "0",
        "ApproximateNumberOfMessagesDelayed": "0",
    }
    assert queue.attributes("Policy", "FifoQueue") == {}


def test_creating_again_succeeds_unless_an_attribute_differs(sqs, create):
    queue = create(DelaySeconds=5)
    for attributes in [{}, {"DelaySeconds": "5", "MaximumMessageSize": "1048576"}]:
        assert sqs.create_queue(QueueName=queue.name, Attributes=attributes)["QueueUrl"] == queue.url
    with fails("QueueAlreadyExists", "DelaySeconds"):
        sqs.create_queue(QueueName=queue.name, Attributes={"DelaySeconds": "6"})


def test_invalid_names_and_attributes_change_nothing(sqs, create):
    for name in ["a b", "a.fifo", "x" * 81, "__internal"]:
        with fails("InvalidParameterValue", "QueueName"):
            sqs.create_queue(QueueName=name)
    queue, fifo = create(), create(fifo=True)
    before = queue.attributes()
    for code, name, value in [
        ("InvalidAttributeName", "Colour", "red"),
        ("InvalidAttributeName", "ContentBasedDeduplication", "true"),
        ("InvalidAttributeValue", "VisibilityTimeout", "43201"),
        ("InvalidAttributeValue", "FifoQueue", "true"),
        ("InvalidAttributeValue", "Policy", "[" * 1000),
        ("InvalidParameterValue", "RedrivePolicy", "{"),
        ("InvalidParameterValue", "RedrivePolicy", redrive_policy(fifo, 1)),
        ("InvalidParameterValue", "RedrivePolicy", redrive_policy(queue, 1)),
        ("InvalidParameterValue", "RedrivePolicy", redrive_policy(Queue(sqs, "missing", ""), 1)),
    ]:
        with fails(code, name):
            queue.set_queue_attributes(Attributes={"DelaySeconds": "9", name: value})
    with fails("InvalidAttributeName"):
        queue.attributes("Colour")
    assert queue.attributes() == before


def test_attributes_that_are_written_back_change_nothing(cluster, sqs):
    name = f"q-{uuid.uuid4().hex}"
    cluster.cli("topic", "create", f"{name}-dead")
    cluster.cli("queue", "create", name, "--lease=1500ms", "--delay=1h", f"--dead-letter={name}-dead")
    queue = Queue(sqs, name, sqs.get_queue_url(QueueName=name)["QueueUrl"])
    before = cluster.cli_json("queue", "describe", name)["settings"]
    is_read_only = re.compile("Approximate.*|.*Timestamp|QueueArn").fullmatch
    attributes = {key: value for key, value in queue.attributes().items() if not is_read_only(key)}
    queue.set_queue_attributes(Attributes=attributes)
    assert cluster.cli_json("queue", "describe", name)["settings"] == before
    queue.set_queue_attributes(Attributes=attributes | {"VisibilityTimeout": "7"})
    after = cluster.cli_json("queue", "describe", name)["settings"]
    assert after == before | {"queue.lease.ms": "7000", "sqs.modified": after["sqs.modified"]}


def test_lists_have_pages(sqs):
    prefix = uuid.uuid4().hex
    urls = [sqs.create_queue(QueueName=prefix + name)["QueueUrl"] for name in "abc"]
    pages = sqs.get_paginator("list_queues").paginate(QueueNamePrefix=prefix, PaginationConfig={"PageSize": 2})
    assert [page["QueueUrls"] for page in pages] == [urls[:2], urls[2:]]
    with fails("InvalidParameterValue", "NextToken"):
        sqs.list_queues(NextToken="!")


def test_purge_and_delete_remove_messages_in_flight_too(sqs, create):
    queue = create()
    for body in "ab":
        queue.send(body)
    queue.take(1)
    queue.purge_queue()
    queue.expect_counts(0)
    queue.send("c")
    [old] = queue.take(1)
    queue.delete_queue()
    with fails(NO_QUEUE):
        sqs.get_queue_url(QueueName=queue.name)
    with fails(NO_QUEUE):
        queue.delete_queue()
    sqs.create_queue(QueueName=queue.name)
    for body in "def":
        queue.send(body)
    assert sorted(bodies(queue.take(3, VisibilityTimeout=3600))) == ["d", "e", "f"]
    # The old handle names the offset of "f", but in the deleted queue.
    queue.delete(old)
    queue.expect_counts(0, in_flight=3)


def test_tags(sqs):
    name = uuid.uuid4().hex
    queue = Queue(sqs, name, sqs.create_queue(QueueName=name, tags={"team": "a", "old": "x"})["QueueUrl"])
    queue.tag_queue(Tags={"team": "<b>", "é &": ""})
    queue.untag_queue(TagKeys=["old", "absent"])
    with fails("InvalidParameterValue", "50"):
        queue.tag_queue(Tags={str(n): "v" for n in range(49)})
    assert queue.list_queue_tags()["Tags"] == {"team": "<b>", "é &": ""}


def test_permissions_edit_the_policy(create):
    queue = create()
    grant = {"Label": "send", "AWSAccountIds": ["123456789012"], "Actions": ["SendMessage", "GetQueueUrl"]}
    queue.add_permission(**grant)
    assert json.loads(queue.attributes("Policy")["Policy"])["Statement"] == [
        {
            "Sid": "send",
            "Effect": "Allow",
            "Principal": {"AWS": "arn:aws:iam::123456789012:root"},
            "Action": ["SQS:SendMessage", "SQS:GetQueueUrl"],
            "Resource": queue.arn,
        }
    ]
    with fails("InvalidParameterValue", "Already exists"):
        queue.add_permission(**grant)
    queue.remove_permission(Label="send")
    assert queue.attributes("Policy") == {}
    with fails("InvalidParameterValue", "Label"):
        queue.remove_permission(Label="send")


def test_the_allow_policy_restricts_sources(create):
    dead = create(RedriveAllowPolicy=json.dumps({"redrivePermission": "denyAll"}))
    with fails("InvalidParameterValue", "RedriveAllowPolicy"):
        create(RedrivePolicy=redrive_policy(dead, 1))


def wait_for_task(sqs, source, status):
    def latest():
        return sqs.list_message_move_tasks(SourceArn=source.arn)["Results"][0]

    wait_until("the task to end", lambda: latest()["Status"] not in ("RUNNING", "CANCELLING"))
    assert latest()["Status"] == status, latest()
    return latest()


def test_a_dead_letter_keeps_its_identity_and_can_be_moved_back(sqs, create):
    dead = create()
    queue = create(RedrivePolicy=redrive_policy(dead, 2))
    assert dead.list_dead_letter_source_queues()["queueUrls"] == [queue.url]
    attributes = {"n": string("1", "Number")}
    sent = queue.send("poison", MessageAttributes=attributes)
    for _ in range(2):
        [last] = queue.take(1)
        queue.hide(last, 0)
    [letter] = dead.take(1, MessageAttributeNames=["All"])
    assert (letter["MessageId"], letter["MessageAttributes"]) == (sent["MessageId"], attributes)
    assert letter["Attributes"]["DeadLetterQueueSourceArn"] == queue.arn
    assert letter["Attributes"]["ApproximateReceiveCount"] == "3"
    assert letter["Attributes"]["SentTimestamp"] == last["Attributes"]["SentTimestamp"]
    queue.expect_counts(0)
    dead.hide(letter, 0)

    sqs.start_message_move_task(SourceArn=dead.arn)
    task = wait_for_task(sqs, dead, "COMPLETED")
    assert (task["ApproximateNumberOfMessagesMoved"], task["ApproximateNumberOfMessagesToMove"]) == (1, 1)
    [back] = queue.take(1)
    assert (back["Body"], back["Attributes"]["ApproximateReceiveCount"]) == ("poison", "1")
    dead.expect_counts(0)


def test_a_move_task_can_be_cancelled(sqs, create):
    dead, destination = create(), create()
    with fails("InvalidParameterValue", "Dead Letter Queue"):
        sqs.start_message_move_task(SourceArn=dead.arn)
    with fails("ResourceNotFoundException"):
        sqs.start_message_move_task(SourceArn=dead.arn + "x")
    create(RedrivePolicy=redrive_policy(dead, 1))
    with fails("InvalidParameterValue", "another queue of the same type"):
        sqs.start_message_move_task(SourceArn=dead.arn, DestinationArn=dead.arn)
    for _ in range(20):
        dead.send_message_batch(Entries=[{"Id": str(n), "MessageBody": "x"} for n in range(10)])
    request = {"SourceArn": dead.arn, "DestinationArn": destination.arn, "MaxNumberOfMessagesPerSecond": 1}
    handle = sqs.start_message_move_task(**request)["TaskHandle"]
    [running] = sqs.list_message_move_tasks(SourceArn=dead.arn)["Results"]
    assert running.items() >= {**request, "TaskHandle": handle, "Status": "RUNNING"}.items()
    with fails("InvalidParameterValue", "already a task"):
        sqs.start_message_move_task(**request)
    destination.take(1)
    sqs.cancel_message_move_task(TaskHandle=handle)
    moved = wait_for_task(sqs, dead, "CANCELLED")["ApproximateNumberOfMessagesMoved"]
    dead.expect_counts(200 - moved)
    destination.expect_counts(moved - 1, in_flight=1)
    with fails("ResourceNotFoundException"):
        sqs.cancel_message_move_task(TaskHandle=handle)


def test_a_dead_letter_is_there_for_the_next_receive(create):
    dead = create()
    queue = create(RedrivePolicy=redrive_policy(dead, 1))
    assert dead.receive() == []
    queue.send("poison")
    queue.take(1, VisibilityTimeout=0)
    assert queue.receive() == []
    assert bodies(dead.receive()) == ["poison"]


def test_a_move_task_that_leaves_a_message_behind_fails(sqs, create):
    dead = create()
    create(RedrivePolicy=redrive_policy(dead, 1))
    dead.send("it has no queue to return to")
    sqs.start_message_move_task(SourceArn=dead.arn)
    task = wait_for_task(sqs, dead, "FAILED")
    assert (task["ApproximateNumberOfMessagesMoved"], task["ApproximateNumberOfMessagesToMove"]) == (0, 1)
    assert "not moved: 1" in task["FailureReason"]
    dead.expect_counts(1)
