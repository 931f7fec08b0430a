"""Sending, receiving and settling, over both protocols."""

import hashlib

from support import NO_QUEUE, Queue, bodies, fails, string

MIB = 1 << 20


def test_a_message_arrives_unchanged_and_is_deleted(create):
    queue = create()
    body = " <a href='x'>&amp;\"]]>\r\n\t+%20 é € 😀 "
    trace = {"AWSTraceHeader": string("Root=1-2-3")}
    sent = queue.send(body, MessageSystemAttributes=trace, MessageGroupId="tenant")
    [message] = queue.take(1)
    assert (message["Body"], message["MessageId"]) == (body, sent["MessageId"])
    assert message["MD5OfBody"] == sent["MD5OfMessageBody"] == hashlib.md5(body.encode()).hexdigest()
    assert len(sent["MD5OfMessageSystemAttributes"]) == 32 and "SequenceNumber" not in sent
    attributes = message["Attributes"]
    assert int(attributes.pop("SentTimestamp")) > 1e12 and int(attributes.pop("ApproximateFirstReceiveTimestamp")) > 1e12
    assert attributes == {
        "SenderId": "000000000000",
        "ApproximateReceiveCount": "1",
        "AWSTraceHeader": "Root=1-2-3",
        "MessageGroupId": "tenant",
    }
    queue.expect_counts(0, in_flight=1)
    queue.delete(message)
    queue.expect_counts(0)


def test_the_size_limit_includes_attributes(create):
    queue = create()
    attributes = {"a": string("b")}
    body = "<" * (MIB - len("aStringb"))
    queue.send(body, MessageAttributes=attributes)
    assert bodies(queue.take(1)) == [body]
    with fails("InvalidParameterValue", "1048576"):
        queue.send(body + "x", MessageAttributes=attributes)
    queue.set_queue_attributes(Attributes={"MaximumMessageSize": "1024"})
    with fails("InvalidParameterValue", "1024"):
        queue.send("x" * 1025)


def test_invalid_messages_are_not_stored(create):
    queue = create()
    for code, body, parameters in [
        ("MissingParameter", "", {}),
        ("InvalidMessageContents", "a\x00", {}),
        ("InvalidMessageContents", "\ufffe", {}),
        ("InvalidParameterValue", "x", {"DelaySeconds": 901}),
        ("InvalidParameterValue", "x", {"MessageDeduplicationId": "only-for-fifo"}),
        ("InvalidParameterValue", "x", {"MessageGroupId": "g" * 129}),
        ("InvalidParameterValue", "x", {"MessageAttributes": {"AWS.x": string("v")}}),
        ("InvalidParameterValue", "x", {"MessageAttributes": {"n": string("one", "Number")}}),
        ("InvalidParameterValue", "x", {"MessageAttributes": {f"a{n}": string("v") for n in range(11)}}),
        ("InvalidParameterValue", "x", {"MessageSystemAttributes": {"Other": string("v")}}),
    ]:
        with fails(code):
            queue.send(body, **parameters)
    for parameters in [{"MaxNumberOfMessages": 11}, {"WaitTimeSeconds": 21}, {"VisibilityTimeout": -1}]:
        with fails("InvalidParameterValue", next(iter(parameters))):
            queue.receive(**parameters)
    assert queue.receive() == []
    with fails(NO_QUEUE):
        Queue(queue.client, "", queue.url + "x").send("x")


def test_batches_report_each_entry(create):
    queue = create()
    entries = [{"Id": f"m{n}", "MessageBody": str(n)} for n in range(10)]
    entries[4]["MessageBody"] = "\x01"
    sent = queue.send_message_batch(Entries=entries)
    assert [(f["Id"], f["Code"], f["SenderFault"]) for f in sent["Failed"]] == [("m4", "InvalidMessageContents", True)]
    messages = queue.take(9)
    assert {f"m{m['Body']}": m["MessageId"] for m in messages} == {s["Id"]: s["MessageId"] for s in sent["Successful"]}

    handles = [{"Id": "bad", "ReceiptHandle": "x"}]
    handles += [{"Id": m["Body"], "ReceiptHandle": m["ReceiptHandle"]} for m in messages]
    changed = queue.change_message_visibility_batch(Entries=[{**h, "VisibilityTimeout": 0} for h in handles[:3]])
    deleted = queue.delete_message_batch(Entries=handles[:1] + handles[3:])
    for response, count in [(changed, 2), (deleted, 7)]:
        assert [(f["Id"], f["Code"]) for f in response["Failed"]] == [("bad", "ReceiptHandleIsInvalid")]
        assert len(response["Successful"]) == count
    queue.expect_counts(2)


def test_a_malformed_batch_fails_as_a_whole(create):
    queue = create()
    for code, ids, body in [
        ("EmptyBatchRequest", [], "x"),
        ("TooManyEntriesInBatchRequest", list("abcdefghijk"), "x"),
        ("BatchEntryIdsNotDistinct", ["a", "a"], "x"),
        ("InvalidBatchEntryId", ["a", "b c"], "x"),
        ("BatchRequestTooLong", ["a", "b"], "x" * (MIB // 2 + 1)),
    ]:
        with fails(f"AWS.SimpleQueueService.{code}"):
            queue.send_message_batch(Entries=[{"Id": name, "MessageBody": body} for name in ids])
    assert queue.receive() == []


def test_a_delay_hides_a_message(create):
    queue = create(DelaySeconds=900)
    queue.send("late")
    queue.send("now", DelaySeconds=0)
    queue.send("soon", DelaySeconds=1)
    assert sorted(bodies(queue.take(2))) == ["now", "soon"]
    queue.expect_counts(0, in_flight=2, delayed=1)


def test_receipt_handles_of_a_standard_queue_are_lenient(create):
    queue, other = create(), create()
    queue.send("a")
    [first] = queue.take(1, VisibilityTimeout=0)
    queue.expect_counts(1)
    queue.hide(first, 0)
    [second] = queue.take(1)
    assert second["Attributes"]["ApproximateReceiveCount"] == "2"
    with fails("ReceiptHandleIsInvalid"):
        other.delete(second)
    for handle in ["garbage", second["ReceiptHandle"][:-2], "é" * 5000]:
        with fails("ReceiptHandleIsInvalid"):
            queue.delete({"ReceiptHandle": handle})
    queue.delete(first)
    queue.expect_counts(0)
    queue.delete(second)
    with fails("InvalidParameterValue", "does not exist"):
        queue.hide(second, 10)


def test_an_expired_handle_of_a_fifo_queue_is_rejected(create):
    queue = create(fifo=True)
    queue.send("a", MessageGroupId="g")
    [expired] = queue.take(1, VisibilityTimeout=0)
    [current] = queue.take(1)
    with fails("InvalidParameterValue", "expired"):
        queue.delete(expired)
    queue.delete(current)
    queue.expect_counts(0)


def test_fifo_deduplication_outlasts_deletion(create):
    queue = create(fifo=True)
    first = queue.send("a", MessageGroupId="g")
    [message] = queue.take(1)
    assert message["Attributes"]["MessageDeduplicationId"] == hashlib.sha256(b"a").hexdigest()
    assert message["Attributes"]["SequenceNumber"] == first["SequenceNumber"]
    queue.delete(message)
    again = queue.send("a", MessageGroupId="other")
    assert (again["MessageId"], again["SequenceNumber"]) == (first["MessageId"], first["SequenceNumber"])
    later = queue.send("a", MessageGroupId="g", MessageDeduplicationId="explicit")
    assert int(later["SequenceNumber"]) > int(first["SequenceNumber"])
    queue.expect_counts(1)

    by_group = create(fifo=True, DeduplicationScope="messageGroup")
    for group in "xyx":
        by_group.send("a", MessageGroupId=group)
    by_group.expect_counts(2)


def test_fifo_parameters_are_required(create):
    queue = create(fifo=True, ContentBasedDeduplication="false")
    with fails("MissingParameter", "MessageGroupId"):
        queue.send("a", MessageDeduplicationId="d")
    with fails("InvalidParameterValue", "MessageDeduplicationId"):
        queue.send("a", MessageGroupId="g")
    with fails("InvalidParameterValue", "DelaySeconds"):
        queue.send("a", MessageGroupId="g", MessageDeduplicationId="d", DelaySeconds=1)


def test_a_repeated_receive_attempt_gets_the_same_handles(create):
    queue = create(fifo=True)
    queue.send("a", MessageGroupId="g")
    [first] = queue.take(1, ReceiveRequestAttemptId="try")
    [again] = queue.take(1, ReceiveRequestAttemptId="try")
    assert again["ReceiptHandle"] == first["ReceiptHandle"]
    assert queue.receive(ReceiveRequestAttemptId="other") == []
