"""Behaviour that clients depend on and that other SQS servers have got wrong."""

import json
import select
import socket
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest
from support import (
    NO_QUEUE,
    Queue,
    bodies,
    finish_request,
    post_json,
    redrive_policy,
    start_json,
    start_request,
    string,
)

XML = "{http://queue.amazonaws.com/doc/2012-11-05/}"
# For tests that write their own requests.
once = pytest.mark.parametrize("sqs", ["json"], indirect=True)


@once
def test_both_protocols_share_one_port(connect, create):
    queue = create()
    old = Queue(connect("query"), queue.name, queue.url)
    old.send("from query")
    old.delete(queue.take(1)[0])
    queue.expect_counts(0)


def test_a_json_error_carries_its_query_code(cluster, connect):
    status, headers, body = post_json(cluster.sqs, "GetQueueUrl", {"QueueName": "missing"})
    assert (status, body["__type"]) == (400, "com.amazonaws.sqs#QueueDoesNotExist")
    assert headers["x-amzn-query-error"] == f"{NO_QUEUE};Sender" and headers["x-amzn-RequestId"]
    for client in map(connect, ["json", "query"]):
        with pytest.raises(client.exceptions.QueueDoesNotExist):
            client.get_queue_url(QueueName="missing")


@once
def test_urls_name_the_host_of_each_request(cluster, create):
    name = create().name
    for host in ["a.test", "b.test:81"]:
        _, _, body = post_json(cluster.sqs, "GetQueueUrl", {"QueueName": name}, Host=host)
        assert body["QueueUrl"] == f"http://{host}/000000000000/{name}"


@once
def test_a_queue_is_found_by_its_path_alone(cluster, create):
    queue = create()
    for url in [f"https://elsewhere.test/123456789012/{queue.name}", queue.name]:
        assert post_json(cluster.sqs, "SendMessage", {"QueueUrl": url, "MessageBody": "a"})[0] == 200
    path = f"/000000000000/{queue.name}?Action=SendMessage&Version=2012-11-05&MessageBody=b+c"
    assert finish_request(start_request(cluster.sqs, method="GET", path=path))[0] == 200
    assert sorted(bodies(queue.take(3))) == ["a", "a", "b c"]


def test_there_is_no_digest_of_no_attributes(create):
    queue = create()
    assert "MD5OfMessageAttributes" not in queue.send("a", MessageAttributes={})
    queue.send("b", MessageAttributes={"unasked": string("x")})
    for message in queue.take(2, MessageAttributeNames=["other"]):
        assert not {"MD5OfMessageAttributes", "MessageAttributes"} & message.keys()


def test_labelled_and_binary_types_have_the_right_digest(create):
    queue = create()
    attributes = {"b": {"DataType": "Binary", "BinaryValue": b"\x01\x02"}, "a": string("7", "Number.int")}
    digest = "8fe280ddd9617be74b76c9a92a7ddb69"
    assert queue.send("x", MessageAttributes=attributes)["MD5OfMessageAttributes"] == digest
    [message] = queue.take(1, MessageAttributeNames=["All"])
    assert (message["MessageAttributes"], message["MD5OfMessageAttributes"]) == (attributes, digest)


@once
def test_empty_lists_are_left_out(cluster, create):
    queue = {"QueueUrl": create().url}
    assert post_json(cluster.sqs, "ReceiveMessage", queue)[2] == {}
    assert post_json(cluster.sqs, "ListQueues", {"QueueNamePrefix": "none"})[2] == {}
    batch = {**queue, "Entries": [{"Id": "a", "MessageBody": "x"}]}
    assert list(post_json(cluster.sqs, "SendMessageBatch", batch)[2]) == ["Successful"]


@once
def test_an_empty_xml_result_has_no_white_space(cluster, create):
    _, _, text = finish_request(start_request(cluster.sqs, f"Action=ReceiveMessage&QueueUrl={create().name}"))
    result = ElementTree.fromstring(text).find(f"{XML}ReceiveMessageResult")
    assert (result.text, len(result)) == (None, 0)


def test_attributes_come_back_only_when_asked_for(sqs, create):
    queue = create(VisibilityTimeout=0)
    names = {"a.x", "a.y", "b", "tidemill-delay"}
    queue.send("x", MessageAttributes={name: string("v") for name in names})
    for asked, expected in [("All", names), ("*", names), (".*", names), ("a.*", {"a.x", "a.y"}), ("b", {"b"})]:
        [message] = queue.take(1, AttributeNames=[], MessageAttributeNames=[asked])
        assert set(message["MessageAttributes"]) == expected and "Attributes" not in message
    assert set(queue.take(1, AttributeNames=["SentTimestamp"])[0]["Attributes"]) == {"SentTimestamp"}
    if sqs.meta.service_model.protocol == "json":
        [message] = queue.take(1, AttributeNames=["SenderId"], MessageSystemAttributeNames=["SentTimestamp"])
        assert set(message["Attributes"]) == {"SenderId", "SentTimestamp"}


def test_max_receive_count_is_a_string_or_a_number(create):
    dead, queue = create(), create()
    for count in ["3", 4]:
        queue.set_queue_attributes(Attributes={"RedrivePolicy": redrive_policy(dead, count)})
        policy = json.loads(queue.attributes("RedrivePolicy")["RedrivePolicy"])
        assert policy == {"deadLetterTargetArn": dead.arn, "maxReceiveCount": int(count)}
    queue.set_queue_attributes(Attributes={"RedrivePolicy": ""})
    assert queue.attributes("RedrivePolicy") == {}


def test_attributes_without_an_effect_read_back_as_set(create):
    foreign_arn = f"arn:aws:sqs:eu-west-1:123456789012:{create(fifo=True).name}"
    attributes = {
        "KmsMasterKeyId": "alias/aws/sqs",
        "KmsDataKeyReusePeriodSeconds": "600",
        "SqsManagedSseEnabled": "true",
        "FifoThroughputLimit": "perMessageGroupId",
        "DeduplicationScope": "messageGroup",
        "Policy": '{ "Version": "2012-10-17", "Statement": [] }',
        "RedriveAllowPolicy": '{"redrivePermission":"allowAll"}',
        "RedrivePolicy": f'{{"deadLetterTargetArn":"{foreign_arn}","maxReceiveCount":2}}',
        "MessageRetentionPeriod": "1209600",
        "ReceiveMessageWaitTimeSeconds": "20",
    }
    assert create(fifo=True, **attributes).attributes(*attributes) == attributes


def test_neither_a_send_nor_a_parallel_receive_unlocks_a_fifo_group(create):
    queue = create(fifo=True)
    for body in "ab":
        queue.send(body, MessageGroupId="g")
    with ThreadPoolExecutor(8) as pool:
        received = [m for batch in pool.map(lambda _: queue.receive(MaxNumberOfMessages=1), range(8)) for m in batch]
    assert bodies(received) == ["a"]
    queue.send("c", MessageGroupId="g")
    queue.send("other", MessageGroupId="h")
    assert bodies(queue.receive()) == ["other"]
    queue.delete(received[0])
    assert bodies(queue.receive()) == ["b", "c"]


def test_a_fifo_group_is_never_delivered_past_an_invisible_message(create):
    queue = create(fifo=True)
    for body in "abc":
        queue.send(body, MessageGroupId="g")
    first, second, third = queue.receive()
    queue.hide(third, 0)
    queue.hide(second, 0)
    assert queue.receive() == []
    queue.hide(first, 0)
    assert bodies(queue.receive()) == ["a", "b", "c"]


def test_the_first_message_of_a_fifo_group_is_retried_while_later_ones_are_invisible(create):
    queue = create(fifo=True)
    for body in "abc":
        queue.send(body, MessageGroupId="g")
    first, second, third = queue.receive()
    queue.hide(first, 0)
    [retried] = queue.receive()
    assert retried["Body"] == "a"
    for message in (retried, second, third):
        queue.delete(message)
    queue.expect_counts(0)


def test_a_long_poll_wakes_when_a_message_is_visible_again(create):
    queue = create(ReceiveMessageWaitTimeSeconds=20)
    queue.send("a")
    queue.take(1, VisibilityTimeout=1)
    assert bodies(queue.receive()) == ["a"]


@once
def test_a_poll_ends_with_its_queue_or_its_connection(cluster, create):
    queue = create()

    def start_poll():
        poll = start_json(cluster.sqs, "ReceiveMessage", {"QueueUrl": queue.url, "WaitTimeSeconds": 20})
        assert queue.receive(WaitTimeSeconds=1) == []
        return poll

    abandoned = start_poll()
    abandoned.sock.shutdown(socket.SHUT_WR)
    assert abandoned.sock.recv(1) == b""
    abandoned.close()
    queue.send("a")
    assert queue.take(1)[0]["Attributes"]["ApproximateReceiveCount"] == "1"

    poll = start_poll()
    queue.delete_queue()
    assert finish_request(poll)[1]["x-amzn-query-error"] == f"{NO_QUEUE};Sender"


def test_malformed_requests_get_errors_of_sqs(cluster):
    huge = b" " * (7 << 20)
    for status, code, action, body in [
        (413, "InvalidParameterValue", "ListQueues", huge),
        (413, "InvalidParameterValue", "ListQueues", iter([huge])),
        (400, "MalformedInput", "ListQueues", '{"a":' * 100_000),
        (400, "MalformedInput", "ListQueues", b'{"a":"\xff"}'),
        (400, "InvalidParameterValue", "ListQueues", {"QueueNamePrefix": ["a"]}),
        (400, "MissingParameter", "SendMessage", {}),
        (400, "InvalidAction", "Publish", {}),
    ]:
        got, headers, _ = post_json(cluster.sqs, action, body)
        assert (got, headers["x-amzn-query-error"]) == (status, f"{code};Sender")
    for code, body, headers in [
        ("MissingAction", "", {}),
        ("InvalidAction", "Action=%3C%00", {}),
        ("InvalidMessageContents", "Action=SendMessage&MessageBody=%FF", {}),
        ("MalformedQueryString", "a." * 100_000, {}),
        ("AccessDenied", "Action=ListQueues", {"Sec-Fetch-Site": "cross-site"}),
    ]:
        _, _, text = finish_request(start_request(cluster.sqs, body, headers))
        assert ElementTree.fromstring(text).findtext(f"{XML}Error/{XML}Code") == code


def test_stalled_uploads_are_disconnected_when_others_need_the_memory(cluster):
    # Three of these need more than the 32 MiB that this broker has for requests.
    head = {"Content-Length": str(6 << 20), "Expect": "100-continue"}
    stalled = [start_request(cluster.sqs, headers=head) for _ in range(2)]
    assert all(upload.sock.recv(100).startswith(b"HTTP/1.1 100") for upload in stalled)
    body = b"{}" + b" " * (6 << 20)
    assert any(post_json(cluster.sqs, "ListQueues", body)[0] == 200 for _ in range(10))
    closed, _, _ = select.select([upload.sock for upload in stalled], [], [], 30)
    assert closed[0].recv(100) == b""
    for upload in stalled:
        upload.close()
