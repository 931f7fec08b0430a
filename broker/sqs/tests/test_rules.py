"""Calls every action unsigned, without each of its grants, and with exactly its grants."""

import base64
import functools
import itertools
import re
from contextlib import nullcontext
from pathlib import Path

import pytest
from botocore import UNSIGNED, xform_name
from support import Queue, fails, redrive_policy

DESCRIBE, READ, WRITE, MANAGE = (f"{p}:queue:q" for p in ("describe", "read", "write", "manage"))
ARN = "arn:aws:sqs:us-east-1:000000000000:"
URL = {"QueueUrl": "q"}
# Stands for a receipt handle of the caller.
HANDLE = {"ReceiptHandle": "HANDLE"}
HIDE = {**HANDLE, "VisibilityTimeout": 5}
# The grants and the parameters of each action, in the order in which they run. `q` is the dead-letter queue of `source`.
RULES = {
    "CreateQueue": ([MANAGE], {"QueueName": "q"}),
    "GetQueueUrl": ([DESCRIBE], {"QueueName": "q"}),
    "GetQueueAttributes": ([DESCRIBE], {**URL, "AttributeNames": ["All"]}),
    "SetQueueAttributes": ([MANAGE], {**URL, "Attributes": {"VisibilityTimeout": "3600"}}),
    "ListQueues": ([DESCRIBE], {"QueueNamePrefix": "q"}),
    "ListDeadLetterSourceQueues": ([DESCRIBE], URL),
    "TagQueue": ([MANAGE], {**URL, "Tags": {"a": "b"}}),
    "ListQueueTags": ([DESCRIBE], URL),
    "UntagQueue": ([MANAGE], {**URL, "TagKeys": ["a"]}),
    "AddPermission": ([MANAGE], {**URL, "Label": "a", "AWSAccountIds": ["0" * 12], "Actions": ["*"]}),
    "RemovePermission": ([MANAGE], {**URL, "Label": "a"}),
    "SendMessage": ([WRITE], {**URL, "MessageBody": "x"}),
    "SendMessageBatch": ([WRITE], {**URL, "Entries": [{"Id": "a", "MessageBody": "x"}]}),
    "ReceiveMessage": ([READ], URL),
    "ChangeMessageVisibility": ([READ], {**URL, **HIDE}),
    "ChangeMessageVisibilityBatch": ([READ], {**URL, "Entries": [{"Id": "a", **HIDE}]}),
    "DeleteMessage": ([READ], {**URL, **HANDLE}),
    "DeleteMessageBatch": ([READ], {**URL, "Entries": [{"Id": "a", **HANDLE}]}),
    "PurgeQueue": ([MANAGE], URL),
    "ListMessageMoveTasks": ([DESCRIBE], {"SourceArn": ARN + "q"}),
    "CancelMessageMoveTask": ([MANAGE], {"TaskHandle": base64.urlsafe_b64encode(b"q none").decode()}),
    "StartMessageMoveTask": (
        [MANAGE, "write:queue:source"],
        {"SourceArn": ARN + "q", "DestinationArn": ARN + "source"},
    ),
    "DeleteQueue": ([MANAGE], URL),
}
TOPIC_ARN = "arn:aws:sns:us-east-1:000000000000:t"
TOPIC, RESOURCE, SUBSCRIPTION = {"TopicArn": TOPIC_ARN}, {"ResourceArn": TOPIC_ARN}, {"SubscriptionArn": "HANDLE"}
DESCRIBE_TOPIC, WRITE_TOPIC, MANAGE_TOPIC = (f"{p}:exchange:t" for p in ("describe", "write", "manage"))
SUBSCRIBE = ["read:exchange:t", "write:queue:subscriber"]
# The same for SNS, where HANDLE stands for the subscription of the queue `subscriber`.
SNS_RULES = {
    "CreateTopic": ([MANAGE_TOPIC], {"Name": "t"}),
    "GetTopicAttributes": ([DESCRIBE_TOPIC], TOPIC),
    "SetTopicAttributes": ([MANAGE_TOPIC], {**TOPIC, "AttributeName": "DisplayName", "AttributeValue": "a"}),
    "ListTopics": ([DESCRIBE_TOPIC], {}),
    "TagResource": ([MANAGE_TOPIC], {**RESOURCE, "Tags": [{"Key": "a", "Value": "b"}]}),
    "ListTagsForResource": ([DESCRIBE_TOPIC], RESOURCE),
    "UntagResource": ([MANAGE_TOPIC], {**RESOURCE, "TagKeys": ["a"]}),
    "Subscribe": (SUBSCRIBE, {**TOPIC, "Protocol": "sqs", "Endpoint": ARN + "subscriber"}),
    "GetSubscriptionAttributes": ([DESCRIBE_TOPIC, "describe:queue:subscriber"], SUBSCRIPTION),
    "SetSubscriptionAttributes": (
        SUBSCRIBE,
        {**SUBSCRIPTION, "AttributeName": "RawMessageDelivery", "AttributeValue": "true"},
    ),
    "ListSubscriptions": ([DESCRIBE_TOPIC, "describe:queue:subscriber"], {}),
    "ListSubscriptionsByTopic": ([DESCRIBE_TOPIC, "describe:queue:subscriber"], TOPIC),
    "Publish": ([WRITE_TOPIC], {**TOPIC, "Message": "x"}),
    "PublishBatch": ([WRITE_TOPIC], {**TOPIC, "PublishBatchRequestEntries": [{"Id": "a", "Message": "x"}]}),
    "Unsubscribe": (SUBSCRIBE, SUBSCRIPTION),
    "DeleteTopic": ([MANAGE_TOPIC], TOPIC),
}
# These leave out what the caller may not describe.
SNS_LISTS = {"ListTopics": "Topics", "ListSubscriptions": "Subscriptions", "ListSubscriptionsByTopic": "Subscriptions"}


def test_every_action_has_a_rule(sessions):
    source = (Path(__file__).parent.parent / "src/action.rs").read_text()
    sqs, sns = re.search(r"\nactions! \{(.*?)\}", source, re.DOTALL)[1].split(";")
    assert (set(RULES), set(SNS_RULES)) == (set(sqs.split()), set(sns.split()))
    assert set(RULES) == set(sessions["json"].get_service_model("sqs").operation_names)


def all_but(grant, grants):
    """The other grants, every other permission on the same queue, and everything on another queue."""
    permission, _, name = grant.split(":")
    others = [] if permission == "describe" else [p for p in ("read", "write", "manage") if p != permission]
    if name == "source":
        others = ["read"]  # Either write or manage is enough on a destination.
    return [*(g for g in grants if g != grant), *(f"{p}:queue:{name}" for p in others), "read,write,manage:queue:other"]


def with_handle(value, handle):
    if isinstance(value, dict):
        return {key: with_handle(item, handle) for key, item in value.items()}
    if isinstance(value, list):
        return [with_handle(item, handle) for item in value]
    return handle if value == "HANDLE" else value


@pytest.fixture(scope="module")
def user_with(secure):
    numbers = itertools.count()
    return functools.cache(lambda *grants: secure.user(f"rule-{next(numbers)}", *grants))


@pytest.mark.parametrize("protocol", ["json", "query"])
def test_every_action_needs_exactly_its_grants(secure, root, user_with, protocol):
    client = functools.cache(lambda *grants: secure.client(user_with(*grants), protocol))
    unsigned = secure.client(user_with(READ), protocol, signature_version=UNSIGNED)
    admin = secure.client(root, attempts=10)
    queue = Queue(admin, "q", "q")
    for action, (grants, parameters) in RULES.items():
        print(action)
        if "HANDLE" in str(parameters):
            queue.send("x")
            parameters = with_handle(parameters, Queue(client(READ), "q", "q").take(1)[0]["ReceiptHandle"])
        method = xform_name(action)
        with fails("MissingAuthenticationToken"):
            getattr(unsigned, method)(**parameters)
        if action != "ListQueues":
            # A user without any grant on the queue learns the one that allows the whole action.
            with fails("AccessDenied", f"lacks the grant {grants[0]}"):
                getattr(client("read:queue:other"), method)(**parameters)
        for grant in grants:
            denied = getattr(client(*all_but(grant, grants)), method)
            if action == "ListQueues":
                assert not denied(**parameters).get("QueueUrls")
                continue
            with fails("AccessDenied", f"lacks the grant {grant.split(':')[0]}:"):
                denied(**parameters)
            with fails("AccessDenied", "is denied by deny:"):
                getattr(client("manage:cluster", f"deny:{grant}"), method)(**parameters)
        # test_security.py cancels a task that exists.
        with fails("ResourceNotFoundException") if action == "CancelMessageMoveTask" else nullcontext():
            output = getattr(client(*grants), method)(**parameters)
            assert not output.get("Failed")
        if action == "CreateQueue":
            admin.create_queue(QueueName="source", Attributes={"RedrivePolicy": redrive_policy(queue, 5)})
        elif action == "ListQueues":
            assert output["QueueUrls"] == [f"https://{secure.sqs}/000000000000/q"]
        elif action == "ListDeadLetterSourceQueues":
            assert not output.get("queueUrls"), "the caller may not see the source"
        elif action == "StartMessageMoveTask":
            admin.delete_queue(QueueUrl="source")


def test_every_sns_action_needs_its_grants(secure, root, user_with):
    client = functools.cache(lambda *grants: secure.client(user_with(*grants), "query", service="sns"))
    secure.client(root, attempts=10).create_queue(QueueName="subscriber")
    subscription = None
    for action, (grants, template) in SNS_RULES.items():
        print(action)
        method, parameters = xform_name(action), with_handle(template, subscription)
        for grant in grants:
            others = [other for other in grants if other != grant]
            denied = getattr(client(*others, "read,write,manage:exchange:other"), method)
            if action in SNS_LISTS and (action, grant) != ("ListSubscriptionsByTopic", DESCRIBE_TOPIC):
                assert denied(**parameters)[SNS_LISTS[action]] == []
                continue
            is_hidden = action.endswith("SubscriptionAttributes") and ":queue:" in grant
            with fails("NotFound") if is_hidden else fails("AuthorizationError", "lacks the grant"):
                denied(**parameters)
        output = getattr(client(*grants), method)(**parameters)
        assert not output.get("Failed")
        if action in SNS_LISTS:
            assert len(output[SNS_LISTS[action]]) == 1
        subscription = output.get("SubscriptionArn", subscription)
