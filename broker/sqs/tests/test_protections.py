"""A subscription's dead-letter queue, and the warnings for protections that are missing."""

import json
import uuid

import pytest
from cluster import wait_until
from support import Queue, drain, subscribe

RAW = {"RawMessageDelivery": "true"}
WARNING = "TidemillWarning"


@pytest.fixture(scope="module")
def sqs(connect):
    return connect("json")


def redrive_to(queue):
    return json.dumps({"deadLetterTargetArn": queue.arn})


def warning_of(sns, subscription):
    return sns.get_subscription_attributes(SubscriptionArn=subscription)["Attributes"].get(WARNING, "")


def freeze(cluster, queue):
    cluster.cli("topic", "alter", queue.name, "--config=read.only=true")


def dropped(cluster, queue):
    return cluster.cli_json("queue", "describe", queue.name)["dropped"]


def test_what_a_queue_refuses_goes_to_the_dead_letter_queue(cluster, sqs, connect_sns, topic, create):
    cluster.cli("queue", "create", "redriven", "--set=queue.max.length=1", "--set=queue.overflow=reject-publish")
    sns, full, frozen, healthy = connect_sns(attempts=1), Queue(sqs, "redriven", "redriven"), create(), create()
    raw_letters, wrapped_letters, no_letters = create(), create(), create()
    subscribe(sns, topic, full, RedrivePolicy=redrive_to(raw_letters), **RAW)
    subscribe(sns, topic, healthy, RedrivePolicy=redrive_to(no_letters), **RAW)
    later = subscribe(sns, topic, frozen, FilterPolicy='{"n": [2]}', FilterPolicyScope="MessageBody")
    policy = redrive_to(wrapped_letters)
    sns.set_subscription_attributes(SubscriptionArn=later, AttributeName="RedrivePolicy", AttributeValue=policy)
    assert warning_of(sns, later) == ""
    freeze(cluster, frozen)

    sent = [json.dumps({"n": n}) for n in range(4)]
    sns.publish(TopicArn=topic, Message=sent[0])
    entries = [{"Id": str(n), "Message": sent[n]} for n in (1, 2, 3)]
    assert sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)["Failed"] == []
    assert (drain(full), drain(raw_letters)) == (sent[:1], sent[1:])
    assert [json.loads(body)["Message"] for body in drain(wrapped_letters)] == [sent[2]]
    assert (drain(healthy), drain(no_letters)) == (sent, [])
    assert dropped(cluster, frozen) == 0


@pytest.mark.parametrize("fifo", [False, True])
def test_the_messages_for_a_deleted_queue_go_to_the_dead_letter_queue(sns, create, fifo):
    name = f"t-{uuid.uuid4().hex}" + (".fifo" if fifo else "")
    topic = sns.create_topic(Name=name, Attributes={"FifoTopic": str(fifo).lower()})["TopicArn"]
    queue, letters = create(fifo=fifo), create(fifo=fifo)
    subscribe(sns, topic, queue, RedrivePolicy=redrive_to(letters), **RAW)
    queue.delete_queue()
    for body in "ab":
        order = {"MessageGroupId": "g", "MessageDeduplicationId": body} if fifo else {}
        sns.publish(TopicArn=topic, Message=body, **order)
    assert [message["Body"] for message in letters.take(2)] == ["a", "b"]


def test_a_dead_letter_queue_may_follow_its_subscription(cluster, sqs, connect_sns, topic, create):
    sns, queue, letters = connect_sns(attempts=1), create(), Queue(sqs, "late-letters", "late-letters")
    assert "not the ARN of a queue" in warning_of(sns, subscribe(sns, topic, create(), RedrivePolicy='{"a": 1}'))
    subscription = subscribe(sns, topic, queue, RedrivePolicy=redrive_to(letters), **RAW)
    assert "does not exist" in warning_of(sns, subscription)
    freeze(cluster, queue)
    sns.publish(TopicArn=topic, Message="too early")

    sqs.create_queue(QueueName=letters.name)
    assert warning_of(sns, subscription) == ""
    sns.publish(TopicArn=topic, Message="kept")
    assert drain(letters) == ["kept"]
    freeze(cluster, letters)
    sns.publish(TopicArn=topic, Message="refused twice")
    assert dropped(cluster, letters) == 1


def test_a_dead_letter_queue_needs_the_grants_of_the_user_who_subscribed(secure, root):
    admin, admin_sns = secure.client(root, attempts=10), secure.client(root, attempts=10, service="sns")
    queue, letters = (
        Queue(admin, name, admin.create_queue(QueueName=name)["QueueUrl"]) for name in ("guarded", "guarded-letters")
    )
    topic = admin_sns.create_topic(Name="guarded")["TopicArn"]
    user = secure.user("guarded", "all:exchange:guarded", "write:queue:guarded")
    sns = secure.client(user, attempts=10, service="sns")
    subscription = subscribe(sns, topic, queue, RedrivePolicy=redrive_to(letters), **RAW)
    assert "lacks the grants" in warning_of(sns, subscription)
    wait_until("the warning", lambda: "RedrivePolicy has no effect" in secure.log.read_text())
    secure.cli("topic", "alter", queue.name, "--config=read.only=true")
    admin_sns.publish(TopicArn=topic, Message="denied")
    assert drain(letters) == []

    secure.cli("topic", "alter", queue.name, "--config=read.only=false")
    secure.cli("user", "alter", user.name, "--allow=write:queue:guarded-letters", "--revoke=write:queue:guarded")
    admin_sns.publish(TopicArn=topic, Message="stopped")
    assert (drain(queue), drain(letters)) == ([], ["stopped"])


def test_a_missing_protection_is_logged_and_shown(secure, root):
    sqs, sns = secure.client(root, attempts=10), secure.client(root, attempts=10, service="sns")
    queue = Queue(sqs, "secret", sqs.create_queue(QueueName="secret", Attributes={"KmsMasterKeyId": "k"})["QueueUrl"])
    queue.add_permission(Label="a", AWSAccountIds=["111122223333"], Actions=["SendMessage"])
    topic = sns.create_topic(Name="secret", Attributes={"KmsMasterKeyId": "k"})["TopicArn"]
    sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue='{"Statement": []}')

    def warnings():
        lines = secure.log.read_text().splitlines()
        return [line for line in lines if "lacks a protection" in line and "secret" in line]

    wait_until("the warnings", lambda: len(warnings()) >= 4)
    logged = warnings()
    assert len(logged) == 4, logged
    for text in [
        "\n".join(logged),
        queue.attributes()[WARNING],
        sns.get_topic_attributes(TopicArn=topic)["Attributes"][WARNING],
        secure.cli("queue", "describe", "secret"),
        secure.cli("exchange", "describe", "secret"),
    ]:
        assert "KmsMasterKeyId has no effect" in text and "Policy has no effect" in text

    queue.set_queue_attributes(Attributes={**queue.attributes(WARNING), "KmsMasterKeyId": "", "Policy": ""})
    assert queue.attributes(WARNING) == {}
