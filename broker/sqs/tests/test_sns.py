"""SNS topics with SQS subscriptions."""

import json
import re

import pytest
from aws_lambda_powertools.utilities.parser.models import SnsNotificationModel
from cluster import CheckError
from support import (
    Queue,
    drain,
    fails,
    finish_request,
    start_request,
    string,
    subscribe,
)

PREFIX = "arn:aws:sns:us-east-1:000000000000:"


@pytest.fixture(scope="module")
def sqs(connect):
    return connect("json")


def listed(sns, action, key, **parameters):
    return sns.get_paginator(action).paginate(**parameters).build_full_result().get(key, [])


def test_each_subscription_gets_the_envelope_or_the_raw_message(sns, topic, create):
    wrapped, raw = create(), create()
    subscribe(sns, topic, wrapped)
    subscribe(sns, topic, raw, RawMessageDelivery="true")
    text = 'é <&> "quoted"\n+'
    attributes = {"n": string("7", "Number"), "b": {"DataType": "Binary", "BinaryValue": b"\x00\xff"}}
    sent = sns.publish(TopicArn=topic, Message=text, Subject="News", MessageAttributes=attributes, MessageGroupId="g")

    [message] = raw.take(1, MessageAttributeNames=["All"])
    assert (message["Body"], message["MessageAttributes"]) == (text, attributes)
    assert message["Attributes"]["MessageGroupId"] == "g"
    [message] = wrapped.take(1, MessageAttributeNames=["All"])
    assert "MessageAttributes" not in message
    parsed = SnsNotificationModel.model_validate_json(message["Body"])
    assert (parsed.Message, parsed.MessageAttributes["n"].Value) == (text, "7")
    assert parsed.UnsubscribeUrl.host == parsed.SigningCertUrl.host == "sns.invalid"
    envelope = json.loads(message["Body"])
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", envelope.pop("Timestamp"))
    assert envelope == {
        "Type": "Notification",
        "MessageId": sent["MessageId"],
        "TopicArn": topic,
        "Subject": "News",
        "Message": text,
        "SignatureVersion": "1",
        "Signature": "dW5zaWduZWQ=",
        "SigningCertURL": str(parsed.SigningCertUrl),
        "UnsubscribeURL": str(parsed.UnsubscribeUrl),
        "MessageAttributes": {"n": {"Type": "Number", "Value": "7"}, "b": {"Type": "Binary", "Value": "AP8="}},
    }

    for texts in [{"default": "d", "sqs": "s"}, {"default": "d", "email": "e"}]:
        sns.publish(TargetArn=topic, Message=json.dumps(texts), MessageStructure="json")
    assert drain(raw) == ["s", "d"]


def test_filter_policies(sns, topic, create):
    messages = {
        "red": {"colour": string("red"), "price": string("10.0", "Number")},
        "rose": {"colour": string("rose"), "price": string("99", "Number")},
        "both": {"colour": string('["blue", "red"]', "String.Array")},
        "free": {"price": string("0", "Number"), "colour": {"DataType": "Binary", "BinaryValue": b"red"}},
        "bare": {},
    }
    cases = [
        ({}, ["red", "rose", "both", "free", "bare"]),
        ({"colour": ["red", "green"]}, ["red", "both"]),
        ({"colour": [{"prefix": "r"}], "price": [10]}, ["red"]),
        ({"colour": [{"suffix": "e"}]}, ["rose", "both"]),
        ({"colour": [{"anything-but": ["red"]}]}, ["rose", "both"]),
        ({"colour": [{"anything-but": {"prefix": "r"}}]}, ["both"]),
        ({"price": [{"numeric": [">", 0, "<=", 99]}]}, ["red", "rose"]),
        ({"price": [{"exists": True}]}, ["red", "rose", "free"]),
        ({"price": [{"exists": False}]}, ["both"]),
    ]
    queues = [create() for _ in cases]
    for queue, (policy, _) in zip(queues, cases, strict=True):
        subscribe(sns, topic, queue, RawMessageDelivery="true", FilterPolicy=json.dumps(policy))
    entries = [{"Id": name, "Message": name, "MessageAttributes": value} for name, value in messages.items()]
    assert sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)["Failed"] == []
    assert [drain(queue) for queue in queues] == [expected for _, expected in cases]


def test_alternatives_and_arrays_of_numbers(sns, topic, create):
    messages = {
        "cheap": {"prices": string("[1, 2.5]", "Number.Array"), "colour": string("RED")},
        "dear": {"prices": string("[1, 300]", "Number.Array")},
        "single": {"prices": string("200", "Number.Array"), "colour": string("blue")},
        "bare": {},
    }
    cases = [
        ({"prices": [{"numeric": [">", 100]}]}, ["dear", "single"]),
        ({"$or": [{"colour": [{"equals-ignore-case": "red"}]}, {"prices": [300]}]}, ["cheap", "dear"]),
        ({"colour": [{"wildcard": "b*e"}, {"exists": False}]}, ["dear", "single"]),
    ]
    queues = [create() for _ in cases]
    for queue, (policy, _) in zip(queues, cases, strict=True):
        subscribe(sns, topic, queue, RawMessageDelivery="true", FilterPolicy=json.dumps(policy))
    for name, attributes in messages.items():
        sns.publish(TopicArn=topic, Message=name, MessageAttributes=attributes)
    assert [drain(queue) for queue in queues] == [expected for _, expected in cases]


def test_a_filter_on_the_body(cluster, sns, topic, create):
    queue, policy = create(), '{"order": {"state": ["paid"]}, "a": [{"exists": false}]}'
    arn = subscribe(sns, topic, queue, RawMessageDelivery="true", FilterPolicy=policy, FilterPolicyScope="MessageBody")
    assert subscribe(sns, topic, queue, FilterPolicy=json.dumps(json.loads(policy), sort_keys=True)) == arn

    def change(name, value):
        sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName=name, AttributeValue=value)

    with fails("InvalidParameter", "nested"):
        change("FilterPolicyScope", "MessageAttributes")
    with fails("InvalidParameter", "150 combinations"):
        change("FilterPolicy", json.dumps({"a": list(range(151))}))
    attributes = sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
    assert (attributes["FilterPolicy"], attributes["FilterPolicyScope"]) == (policy, "MessageBody")

    paid = '{"order": {"state": "paid"}}'
    texts = [paid, '{"order": {"state": "new"}}', "paid"]
    for text in texts:
        sns.publish(TopicArn=topic, Message=text)
    with pytest.raises(CheckError, match="2 messages reached no queue"):
        cluster.cli("exchange", "publish", topic.removeprefix(PREFIX), *texts)
    assert drain(queue) == [paid, paid]

    change("FilterPolicy", '{"a": ["x"]}')
    for scope, expected in [("MessageAttributes", "attribute"), ("MessageBody", '{"a": "x"}')]:
        change("FilterPolicyScope", scope)
        sns.publish(TopicArn=topic, Message='{"a": "x"}')
        sns.publish(TopicArn=topic, Message="attribute", MessageAttributes={"a": string("x")})
        assert drain(queue) == [expected]


def test_a_topic_has_at_most_200_patterns(cluster, sns, topic, create, tmp_path):
    def bind(*patterns):
        bindings = [{"exchange": topic.removeprefix(PREFIX), "headers": {"tidemill-match:body": p}} for p in patterns]
        manifest = {"apiVersion": "tidemill.dev/v1alpha1", "kind": "Exchange", "metadata": {"name": "patterns"}}
        manifest["spec"] = {"clusterRef": {"name": "demo"}, "bindings": bindings}
        (tmp_path / "exchange.yaml").write_text(json.dumps(manifest))
        cluster.cli("apply", "-f", str(tmp_path / "exchange.yaml"))

    with pytest.raises(CheckError, match=r"filter\.pattern"):
        bind('{"n": 1}')
    for key in "ab":
        bind(*(json.dumps({key: [n]}) for n in range(199)))
    attributes = {"FilterPolicyScope": "MessageBody", "FilterPolicy": '{"a": [1]}'}
    arn = subscribe(sns, topic, create(), **attributes)
    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="FilterPolicy", AttributeValue='{"a": [2]}')
    with fails("InvalidParameter", "at most 200"):
        subscribe(sns, topic, create(), **attributes)


def test_the_life_of_a_topic(sns):
    tags = [{"Key": "team", "Value": "<a>"}]
    arn = sns.create_topic(Name="life", Attributes={"DisplayName": "Life", "FifoTopic": "false"}, Tags=tags)["TopicArn"]
    assert arn == PREFIX + "life"
    assert sns.create_topic(Name="life", Tags=tags)["TopicArn"] == sns.create_topic(Name="life", Tags=[])["TopicArn"]
    with fails("InvalidParameter", "different attributes"):
        sns.create_topic(Name="life", Attributes={"DisplayName": "Other"})
    assert {"TopicArn": arn} in listed(sns, "list_topics", "Topics")

    sns.set_topic_attributes(TopicArn=arn, AttributeName="MaximumMessageSize", AttributeValue="1024")
    attributes = sns.get_topic_attributes(TopicArn=arn)["Attributes"]
    assert json.loads(attributes.pop("Policy"))["Statement"] == []
    assert attributes == {
        "TopicArn": arn,
        "Owner": "000000000000",
        "DisplayName": "Life",
        "MaximumMessageSize": "1024",
        "SubscriptionsConfirmed": "0",
        "SubscriptionsPending": "0",
        "SubscriptionsDeleted": "0",
    }
    assert sns.publish(TopicArn=arn, Message="x" * 1024)["MessageId"]
    with fails("InvalidParameter", "at most 1024 bytes"):
        sns.publish(TopicArn=arn, Message="x" * 1025)

    sns.tag_resource(ResourceArn=arn, Tags=[{"Key": "old", "Value": ""}])
    sns.untag_resource(ResourceArn=arn, TagKeys=["old"])
    assert sns.list_tags_for_resource(ResourceArn=arn)["Tags"] == tags
    with fails("TagLimitExceeded"):
        sns.tag_resource(ResourceArn=arn, Tags=[{"Key": str(n), "Value": ""} for n in range(50)])

    for _ in range(2):
        sns.delete_topic(TopicArn=arn)
    with pytest.raises(sns.exceptions.NotFoundException):
        sns.publish(TopicArn=arn, Message="x")
    with pytest.raises(sns.exceptions.ResourceNotFoundException):
        sns.list_tags_for_resource(ResourceArn=arn)


def test_a_subscription_outlives_its_queue(sqs, sns, topic, create):
    queue = create()
    arn = subscribe(sns, topic, queue, FilterPolicy='{"a": ["1"]}')
    queue.delete_queue()
    sns.publish(TopicArn=topic, Message="missed", MessageAttributes={"a": string("1")})
    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="RawMessageDelivery", AttributeValue="true")
    [kept] = listed(sns, "list_subscriptions_by_topic", "Subscriptions", TopicArn=topic)
    assert kept["SubscriptionArn"] == arn

    sqs.create_queue(QueueName=queue.name)
    for value in "12":
        sns.publish(TopicArn=topic, Message=value, MessageAttributes={"a": string(value)})
    assert drain(queue) == ["1"]

    queue.delete_queue()
    sns.unsubscribe(SubscriptionArn=arn)
    assert listed(sns, "list_subscriptions_by_topic", "Subscriptions", TopicArn=topic) == []


def test_a_field_exists_only_if_it_is_neither_null_nor_empty(sns, topic, create):
    in_body, in_attributes = create(), create()
    options = {"RawMessageDelivery": "true", "FilterPolicy": '{"a": [{"exists": true}]}'}
    subscribe(sns, topic, in_body, **options, FilterPolicyScope="MessageBody")
    subscribe(sns, topic, in_attributes, **options)
    for value in [None, "", [], 0, ["x"]]:
        attributes = {"a": string(json.dumps(value), "String.Array")} if isinstance(value, list) else {}
        sns.publish(TopicArn=topic, Message=json.dumps({"a": value}), MessageAttributes=attributes)
    assert [drain(in_body), drain(in_attributes)] == [['{"a": 0}', '{"a": ["x"]}'], ['{"a": ["x"]}']]


def test_the_life_of_a_subscription(sns, topic, create):
    queue = create()
    arn = subscribe(sns, topic, queue, FilterPolicy='{"a": ["1"]}')
    assert subscribe(sns, topic, queue) == subscribe(sns, topic, queue, FilterPolicy='{"a":["1"]}') == arn
    with fails("InvalidParameter", "different attributes"):
        subscribe(sns, topic, queue, RawMessageDelivery="true")
    summary = {
        "SubscriptionArn": arn,
        "TopicArn": topic,
        "Protocol": "sqs",
        "Endpoint": queue.arn,
        "Owner": "000000000000",
    }
    assert listed(sns, "list_subscriptions_by_topic", "Subscriptions", TopicArn=topic) == [summary]
    assert summary in listed(sns, "list_subscriptions", "Subscriptions")

    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="RawMessageDelivery", AttributeValue="true")
    assert sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"] == summary | {
        "RawMessageDelivery": "true",
        "FilterPolicy": '{"a": ["1"]}',
        "FilterPolicyScope": "MessageAttributes",
        "PendingConfirmation": "false",
        "ConfirmationWasAuthenticated": "true",
    }
    sns.publish(TopicArn=topic, Message="filtered")
    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="FilterPolicy", AttributeValue="{}")
    sns.publish(TopicArn=topic, Message="delivered")
    for _ in range(2):
        sns.unsubscribe(SubscriptionArn=arn)
    sns.publish(TopicArn=topic, Message="too late")
    assert drain(queue) == ["delivered"]
    with fails("NotFound", "Subscription"):
        sns.get_subscription_attributes(SubscriptionArn=arn)


def test_a_subscription_applies_at_once_on_every_broker(sns, connect_sns, topic, create, second_broker):
    queue = create()
    subscribe(sns, topic, queue, RawMessageDelivery="true")
    connect_sns(second_broker[0]).publish(TopicArn=topic, Message="a")
    assert drain(queue) == ["a"]


def test_only_the_invalid_entries_of_a_batch_fail(sns, topic, create):
    queue = create()
    subscribe(sns, topic, queue, RawMessageDelivery="true")

    def publish(*entries):
        return sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=list(entries))

    result = publish({"Id": "a", "Message": "1"}, {"Id": "b", "Message": ""}, {"Id": "c", "Message": "3"})
    assert [entry["Id"] for entry in result["Successful"]] == ["a", "c"]
    assert [(e["Id"], e["Code"], e["SenderFault"]) for e in result["Failed"]] == [("b", "InvalidParameter", True)]
    for code, entries in [
        ("EmptyBatchRequest", []),
        ("TooManyEntriesInBatchRequest", [{"Id": str(n), "Message": "x"} for n in range(11)]),
        ("BatchEntryIdsNotDistinct", [{"Id": "a", "Message": "x"}] * 2),
        ("InvalidBatchEntryId", [{"Id": "a b", "Message": "x"}]),
        ("BatchRequestTooLong", [{"Id": name, "Message": "x" * 140_000} for name in "ab"]),
    ]:
        with fails(code):
            publish(*entries)
    assert drain(queue) == ["1", "3"]


def test_what_is_not_supported_is_refused(cluster, sns, topic, create):
    queue = create()
    for text, parameters in [
        ("FIFO", {"Name": "a.fifo"}),
        ("FIFO", {"Name": "a", "Attributes": {"FifoTopic": "true"}}),
        ("1 to 249", {"Name": "a b"}),
        ("Colour", {"Name": "a", "Attributes": {"Colour": "red"}}),
        ("DataProtectionPolicy", {"Name": "a", "DataProtectionPolicy": "{}"}),
    ]:
        with fails("InvalidParameter", text):
            sns.create_topic(**parameters)
    for text, parameters in [
        ("Only sqs", {"Protocol": "email", "Endpoint": "a@example.test"}),
        ("queue that exists", {"Endpoint": queue.arn + "-missing"}),
        ("FIFO", {"Endpoint": create(fifo=True).arn}),
        ("MessageAttributes", {"Attributes": {"FilterPolicyScope": "Subject"}}),
        ("one of anything-but", {"Attributes": {"FilterPolicy": '{"a": [{"regex": "x"}]}'}}),
        ("JSON object", {"Attributes": {"FilterPolicy": "[1]"}}),
        ("levels", {"Attributes": {"FilterPolicy": '{"a":' * 1000}}),
    ]:
        with fails("InvalidParameter", text):
            sns.subscribe(**{"TopicArn": topic, "Protocol": "sqs", "Endpoint": queue.arn, **parameters})
    assert listed(sns, "list_subscriptions_by_topic", "Subscriptions", TopicArn=topic) == []
    assert {"TopicArn": PREFIX + "a"} not in listed(sns, "list_topics", "Topics")

    many = string(json.dumps([0] * 1001), "String.Array")
    for code, text, parameters in [
        ("InvalidParameter", "TopicArn", {"TopicArn": queue.arn}),
        ("InvalidParameter", "Only topics", {"PhoneNumber": "+15555550100"}),
        ("InvalidParameter", "too long", {"Message": "x" * 262_145}),
        ("InvalidParameter", "Subject", {"Subject": "a\nb"}),
        ("InvalidParameter", "default", {"Message": "{}", "MessageStructure": "json"}),
        ("InvalidParameter", "FIFO", {"MessageDeduplicationId": "1"}),
        ("InvalidParameter", "at most 1000", {"MessageAttributes": {"a": many}}),
        ("ParameterValueInvalid", "array of numbers", {"MessageAttributes": {"a": string('["1"]', "Number.Array")}}),
        ("ParameterValueInvalid", "number", {"MessageAttributes": {"a": string("x", "Number")}}),
    ]:
        with fails(code, text):
            sns.publish(**{"TopicArn": topic, "Message": "x", **parameters})
    status, _, text = finish_request(start_request(cluster.sqs, "Action=AddPermission&Version=2010-03-31"))
    assert status == 400 and "<Code>InvalidAction</Code>" in text


def test_a_full_queue_misses_a_message_and_the_others_get_it_once(cluster, sqs, connect_sns, topic, create):
    limit = ["--set=queue.max.length=1", "--set=queue.overflow=reject-publish"]
    cluster.cli("queue", "create", "full-subscriber", *limit)
    sns, full, other = connect_sns(attempts=1), Queue(sqs, "full-subscriber", "full-subscriber"), create()
    for queue in [full, other]:
        subscribe(sns, topic, queue, RawMessageDelivery="true")
    sns.publish(TopicArn=topic, Message="a")
    sns.publish(TopicArn=topic, Message="b")
    batch = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=[{"Id": "1", "Message": "c"}])
    assert batch["Failed"] == []
    assert (drain(full), drain(other)) == (["a"], ["a", "b", "c"])


def test_a_read_only_queue_misses_a_message_and_the_others_get_it_once(cluster, connect_sns, topic, create):
    sns, frozen, other = connect_sns(attempts=1), create(), create()
    for queue in [frozen, other]:
        subscribe(sns, topic, queue, RawMessageDelivery="true")
    cluster.cli("topic", "alter", frozen.name, "--config=read.only=true")
    sns.publish(TopicArn=topic, Message="a")
    entries = [{"Id": body, "Message": body} for body in "bc"]
    assert sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)["Failed"] == []
    assert (drain(frozen), drain(other)) == ([], ["a", "b", "c"])
    assert json.loads(cluster.cli("queue", "describe", frozen.name, "--output=json"))["dropped"] == 3


def test_a_subscription_stops_while_its_user_reads_only_the_queue(secure, root):
    sns, queues = secure.client(root, "query", attempts=10, service="sns"), secure.client(root, attempts=10)
    queue = Queue(queues, "revoked", queues.create_queue(QueueName="revoked")["QueueUrl"])
    topic = sns.create_topic(Name="revoked")["TopicArn"]
    user = secure.user("revoked", "read:exchange:revoked", "read,write:queue:revoked")
    subscribe(secure.client(user, "query", service="sns"), topic, queue, RawMessageDelivery="true")
    for change, body in [("--revoke", "missed"), ("--allow", "delivered")]:
        secure.cli("user", "alter", "revoked", change, "read:exchange:revoked")
        sns.publish(TopicArn=topic, Message=body)
    assert drain(queue) == ["delivered"]


def test_signatures_and_grants(secure, root):
    def as_user(name, *grants):
        return secure.client(secure.user(name, *grants), "query", service="sns")

    admin, queues = secure.client(root, "query", attempts=10, service="sns"), secure.client(root, attempts=10)
    queue = Queue(queues, "readers", queues.create_queue(QueueName="readers")["QueueUrl"])
    topic = admin.create_topic(Name="news")["TopicArn"]
    publisher, stranger = as_user("publisher", "write:exchange:news"), as_user("stranger", "read:exchange:news")
    with fails("AuthorizationError", "read:exchange:news"):
        subscribe(as_user("queue-owner", "describe:exchange:news", "write:queue:readers"), topic, queue)
    subscriber = as_user("subscriber", "read:exchange:news", "write:queue:readers")
    arn = subscribe(subscriber, topic, queue, RawMessageDelivery="true")

    assert stranger.list_subscriptions()["Subscriptions"] == []
    with fails("AuthorizationError", "write:queue:readers"):
        stranger.unsubscribe(SubscriptionArn=arn)
    with fails("AuthorizationError", "write:exchange:news"):
        stranger.publish(TopicArn=topic, Message="denied")
    with fails("AuthorizationError", "manage:exchange:news"):
        publisher.delete_topic(TopicArn=topic)
    publisher.publish(TopicArn=topic, Message="allowed")
    assert drain(queue) == ["allowed"]
