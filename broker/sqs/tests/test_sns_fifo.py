"""FIFO topics."""

import hashlib
import json
import os
import signal
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from aws_lambda_powertools.utilities.parser.models import SnsNotificationModel
from botocore import exceptions
from cluster import (
    WAIT_LIMIT_SECONDS,
    free_addresses,
    is_ready,
    start_cluster,
    wait_until,
)
from support import BINARY, Queue, bodies, drain, fails, string, subscribe


@pytest.fixture(scope="module")
def sqs(connect):
    return connect("json")


def fifo_topic(sns, *queues, name=None, **attributes):
    name = name or f"t-{uuid.uuid4().hex}.fifo"
    topic = sns.create_topic(Name=name, Attributes={"FifoTopic": "true", **attributes})[
        "TopicArn"
    ]
    for queue in queues:
        subscribe(sns, topic, queue, RawMessageDelivery="true")
    return topic


def entry(text, dedup_id, group="g"):
    return {
        "Message": text,
        "MessageGroupId": group,
        "MessageDeduplicationId": dedup_id,
    }


def publish_batch(sns, topic, *entries):
    entries = [{"Id": str(n), **fields} for n, fields in enumerate(entries)]
    return sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)


def consume(queue):
    """Receive and delete all messages that have been stored."""
    messages = []
    while received := queue.receive():
        messages += received
        handles = [
            {"Id": str(n), "ReceiptHandle": m["ReceiptHandle"]}
            for n, m in enumerate(received)
        ]
        assert not queue.delete_message_batch(Entries=handles).get("Failed")
    return messages


def test_the_envelope_and_the_attributes_of_a_message(sns, create):
    topic, queue = fifo_topic(sns, ContentBasedDeduplication="true"), create(fifo=True)
    subscribe(sns, topic, queue)
    sent = sns.publish(TopicArn=topic, Message="a", MessageGroupId="g")
    sns.publish(
        TopicArn=topic,
        Message="a",
        MessageGroupId="g",
        MessageAttributes={"n": string("ignored")},
    )
    sns.publish(TopicArn=topic, **entry("a", "own"))
    first, second = consume(queue)
    assert first["Attributes"]["MessageGroupId"] == "g"
    assert (
        first["Attributes"]["MessageDeduplicationId"]
        == hashlib.sha256(b"a").hexdigest()
    )
    assert second["Attributes"]["MessageDeduplicationId"] == "own"
    parsed = SnsNotificationModel.model_validate_json(first["Body"])
    assert (parsed.Message, parsed.MessageId, parsed.Signature) == (
        "a",
        sent["MessageId"],
        None,
    )
    assert json.loads(first["Body"])["SequenceNumber"] == sent["SequenceNumber"]


def test_a_batch_keeps_its_order_without_duplicates_in_both_types_of_queue(sns, create):
    queues = [create(fifo=True), create()]
    topic = fifo_topic(sns, *queues)
    result = publish_batch(
        sns, topic, entry("a", "1"), entry("b", "1"), entry("", "2"), entry("c", "3")
    )
    assert [failed["Id"] for failed in result["Failed"]] == ["2"]
    results = [*result["Successful"], sns.publish(TopicArn=topic, **entry("a", "4"))]
    numbers = [int(sent["SequenceNumber"]) for sent in results]
    assert numbers[0] == numbers[1] < numbers[2] < numbers[3]
    assert results[0]["MessageId"] == results[1]["MessageId"] != results[2]["MessageId"]
    assert [bodies(consume(queue)) for queue in queues] == [["a", "c", "a"]] * 2


def test_the_scope_of_an_id(sns, create):
    queue = create()
    whole = fifo_topic(sns, queue, name="whole.fifo")
    by_group = fifo_topic(sns, queue, FifoThroughputScope="MessageGroup")
    assert fifo_topic(sns, name="whole.fifo") == whole
    for topic, expected in [(whole, ["a"]), (by_group, ["a", "b"]), (whole, [])]:
        publish_batch(
            sns, topic, entry("a", "1", "g"), entry("b", "1", "h"), entry("c", "1", "h")
        )
        assert sorted(bodies(consume(queue))) == expected
    sns.delete_topic(TopicArn=whole)
    sns.publish(TopicArn=fifo_topic(sns, queue, name="whole.fifo"), **entry("new", "1"))
    assert bodies(consume(queue)) == ["new"]


def test_a_topic_deduplicates_before_it_filters(sns, create):
    red, blue, late = create(fifo=True), create(), create(fifo=True)
    topic = fifo_topic(sns)
    for queue, colour in [(red, "red"), (blue, "blue")]:
        subscribe(
            sns,
            topic,
            queue,
            RawMessageDelivery="true",
            FilterPolicy=json.dumps({"colour": [colour]}),
        )
    for colour, dedup_id in [("red", "1"), ("green", "2")]:
        sns.publish(
            TopicArn=topic,
            **entry(colour, dedup_id),
            MessageAttributes={"colour": string(colour)},
        )
    subscribe(sns, topic, late)
    for dedup_id in "12":
        sns.publish(
            TopicArn=topic,
            **entry("blue", dedup_id),
            MessageAttributes={"colour": string("blue")},
        )
    assert [bodies(consume(queue)) for queue in [red, blue, late]] == [["red"], [], []]


def test_a_fifo_queue_deduplicates_whoever_sends(sns, create):
    queue, by_group = (
        create(fifo=True),
        create(fifo=True, DeduplicationScope="messageGroup"),
    )
    first, second = fifo_topic(sns, queue, by_group), fifo_topic(sns, queue, by_group)
    sns.publish(TopicArn=first, **entry("first", "1"))
    sns.publish(TopicArn=second, **entry("second", "1", "h"))
    for each in [queue, by_group]:
        for dedup_id in "12":
            each.send("sent", MessageGroupId="g", MessageDeduplicationId=dedup_id)
    sns.publish(TopicArn=first, **entry("late", "2"))
    assert bodies(consume(queue)) == ["first", "sent"]
    assert sorted(bodies(consume(by_group))) == ["first", "second", "sent"]


def test_what_does_not_suit_the_type_of_a_topic_is_refused(sns, topic, create):
    queue = create(fifo=True)
    fifo = fifo_topic(sns, queue)
    for missing in ["MessageGroupId", "MessageDeduplicationId"]:
        incomplete = {
            name: value for name, value in entry("b", "2").items() if name != missing
        }
        with fails("InvalidParameter", missing):
            publish_batch(sns, fifo, entry("a", "1"), incomplete)
        with fails("InvalidParameter", missing):
            sns.publish(TopicArn=fifo, **incomplete, **{missing: "x" * 129})
    for arn, name, value in [
        (fifo, "FifoTopic", "false"),
        (fifo, "FifoThroughputScope", "Queue"),
        (fifo, "ArchivePolicy", '{"MessageRetentionPeriod": "1"}'),
        (topic, "FifoTopic", "true"),
        (topic, "ContentBasedDeduplication", "true"),
    ]:
        with fails("InvalidParameter", name):
            sns.set_topic_attributes(
                TopicArn=arn, AttributeName=name, AttributeValue=value
            )
    attributes = sns.get_topic_attributes(TopicArn=fifo)["Attributes"]
    assert (attributes["FifoTopic"], attributes["ContentBasedDeduplication"]) == (
        "true",
        "false",
    )
    sns.set_topic_attributes(
        TopicArn=fifo, AttributeName="ContentBasedDeduplication", AttributeValue="true"
    )
    sns.publish(TopicArn=fifo, Message="only", MessageGroupId="g")
    assert bodies(consume(queue)) == ["only"]


def test_full_and_read_only_queues_hold_up_no_other(cluster, sqs, sns, create):
    dead, frozen, other = create(), create(fifo=True), create(fifo=True)
    limit = [
        "--max-length=1",
        "--set=queue.overflow=reject-publish-dlx",
        f"--dead-letter={dead.name}",
    ]
    cluster.cli("queue", "create", "short-subscriber", *limit)
    full = Queue(sqs, "short-subscriber", "short-subscriber")
    topic = fifo_topic(sns, full, frozen, other)
    cluster.cli("topic", "alter", frozen.name, "--config=read.only=true")
    for texts in ["ab", "abc"]:
        assert (
            publish_batch(sns, topic, *(entry(text, text) for text in texts))["Failed"]
            == []
        )
    assert bodies(dead.take(2)) == ["b", "c"]
    assert [bodies(consume(queue)) for queue in [full, frozen, other]] == [
        ["a"],
        [],
        ["a", "b", "c"],
    ]


def test_bound_topics_deduplicate_and_dead_letters_do_not(cluster, sqs, sns):
    topic = fifo_topic(sns, name="audit.fifo")
    cluster.cli("topic", "create", "audit", "--partitions=3")
    cluster.cli(
        "exchange",
        "bind",
        "audit.fifo",
        "--topic=audit",
        '--header=tidemill-match:body={"n": [1]}',
    )
    cluster.cli(
        "queue",
        "create",
        "failing",
        "--max-deliveries=1",
        "--dead-letter-exchange=audit.fifo",
    )
    queue = Queue(sqs, "failing", "failing")
    arn = subscribe(sns, topic, queue, RawMessageDelivery="true")
    for _ in range(2):
        sns.publish(TopicArn=topic, **entry('{"n": 1}', "1"))
    assert cluster.cli("consume", "audit", "--until-end") == '{"n": 1}\n'
    sns.unsubscribe(SubscriptionArn=arn)
    queue.hide(queue.take(1)[0], 0)
    assert cluster.cli("consume", "audit", "--max=2") == '{"n": 1}\n' * 2


def start_broker(stack, cluster, name):
    """Start another broker, and return the address of its SQS listener and a function that kills it."""
    grpc, http, sqs = free_addresses(3)
    meta = json.loads((cluster.data_dir / "up.json").read_text())["ports"]["meta-0"]
    flags = [
        f"--meta=127.0.0.1:{meta}",
        f"--listen={grpc}",
        f"--http={http}",
        f"--name={name}",
        "--max-copies=1",
    ]
    process = stack.enter_context(
        subprocess.Popen([BINARY, "broker", *flags, f"--sqs-listen={sqs}"])
    )
    stack.callback(process.kill)
    wait_until(name, lambda: is_ready(http))
    return sqs, process.kill


def publish_orders(clients, topic, group, numbers):
    """Publish one order or a batch, and repeat that through the next broker after each failure."""
    entries = [
        entry(
            json.dumps({"order": {"n": n, "large": n % 3 > 0}}), f"{group}-{n}", group
        )
        | {"MessageAttributes": {"region": string(["EU", "US"][n % 2])}}
        for n in numbers
    ]

    def published():
        try:
            if len(entries) == 1:
                clients[0].publish(TopicArn=topic, **entries[0])
            else:
                assert publish_batch(clients[0], topic, *entries)["Failed"] == []
            return True
        except (exceptions.ConnectionError, exceptions.HTTPClientError):
            clients.reverse()
        except exceptions.ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise
        return False

    wait_until(f"the orders {numbers} of group {group}", published)


def test_filtered_queues_get_their_messages_once_and_in_order_while_brokers_are_killed(
    connect, connect_sns, tmp_path
):
    [address] = free_addresses(1)
    flags = [
        "--bookies=1",
        "--kafka=off",
        "--amqp=off",
        f"--sqs={address}",
        "--set=broker.internal-partitions=2",
    ]
    with (
        start_cluster(BINARY, tmp_path, 1, *flags) as cluster,
        ExitStack() as stack,
        ThreadPoolExecutor(4) as pool,
    ):
        sns, sqs, kill = (
            connect_sns(address),
            connect("json", address),
            lambda: cluster.kill("broker-0"),
        )
        topic = fifo_topic(sns)
        for name, scope, policy in [
            (
                "europe.fifo",
                "MessageAttributes",
                {"region": [{"equals-ignore-case": "eu"}]},
            ),
            ("large.fifo", "MessageBody", {"order": {"large": [True]}}),
        ]:
            sqs.create_queue(
                QueueName=name,
                Attributes={"FifoQueue": "true", "VisibilityTimeout": "3600"},
            )
            subscribe(
                sns,
                topic,
                Queue(sqs, name, name),
                FilterPolicy=json.dumps(policy),
                FilterPolicyScope=scope,
            )

        def publish(clients, group, numbers, halfway, killed):
            for n in numbers[::6]:
                if n == numbers[30]:
                    halfway.set()
                publish_orders(clients, topic, group, [n])
                publish_orders(clients, topic, group, range(n + 1, n + 6))
            # The new owners must know the orders of the dead broker, even those that were consumed.
            assert killed.wait(WAIT_LIMIT_SECONDS)
            publish_orders(
                clients, topic, group, range(max(0, numbers[0] - 5), numbers[5])
            )

        for turn in range(3):
            numbers, halfway, killed = (
                range(60 * turn, 60 * turn + 60),
                threading.Event(),
                threading.Event(),
            )
            successor, kill_successor = start_broker(
                stack, cluster, f"successor-{turn}"
            )
            old, new = (
                connect_sns(address, attempts=1),
                connect_sns(successor, attempts=1),
            )
            groups = {
                "a": [old, new],
                "b": [old, new],
                "c": [new, old],
                "d": [new, old],
            }
            runs = [
                pool.submit(publish, groups[group], group, numbers, halfway, killed)
                for group in groups
            ]
            assert halfway.wait(WAIT_LIMIT_SECONDS)
            kill()
            killed.set()
            for run in runs:
                run.result()
            address, kill = successor, kill_successor

            for name, matches in [
                ("europe.fifo", lambda n: n % 2 == 0),
                ("large.fifo", lambda n: n % 3 > 0),
            ]:
                received = {group: [] for group in groups}
                for message in consume(Queue(connect("json", address), name, name)):
                    order = json.loads(json.loads(message["Body"])["Message"])["order"]
                    received[message["Attributes"]["MessageGroupId"]].append(order["n"])
                assert received == {
                    group: list(filter(matches, numbers)) for group in groups
                }, name


def test_queues_agree_on_one_group_while_its_coordinator_is_killed(
    connect, connect_sns, tmp_path
):
    [address] = free_addresses(1)
    flags = [
        "--bookies=1",
        "--kafka=off",
        "--amqp=off",
        f"--sqs={address}",
        "--set=broker.internal-partitions=2",
    ]
    with (
        start_cluster(BINARY, tmp_path, 1, *flags) as cluster,
        ExitStack() as stack,
        ThreadPoolExecutor(8) as pool,
    ):
        sqs, names = connect("json", address), ["a.fifo", "b.fifo", "c.fifo"]
        for name in names:
            sqs.create_queue(
                QueueName=name,
                Attributes={"FifoQueue": "true", "VisibilityTimeout": "3600"},
            )
        topic = fifo_topic(
            connect_sns(address), *(Queue(sqs, name, name) for name in names)
        )
        # The only broker becomes the coordinator.
        publish_orders([connect_sns(address)], topic, "g", [0])
        successor, _ = start_broker(stack, cluster, "successor")
        old, new = connect_sns(address, attempts=1), connect_sns(successor, attempts=1)
        halfway, abandoned = threading.Event(), set()

        def publish(clients, numbers, repeats):
            for n in numbers:
                if n == numbers[8]:
                    halfway.set()
                if repeats:
                    publish_orders(clients, topic, "g", [n])
                    continue
                try:
                    clients[0].publish(
                        TopicArn=topic,
                        **entry(json.dumps({"order": {"n": n}}), f"g-{n}"),
                    )
                except (exceptions.BotoCoreError, exceptions.ClientError):
                    abandoned.add(n)

        publishers = [
            ([old, new], True),
            ([new, old], True),
            ([old], False),
            ([new], False),
        ] * 2
        runs = [
            pool.submit(publish, list(clients), range(1 + 20 * i, 21 + 20 * i), repeats)
            for i, (clients, repeats) in enumerate(publishers)
        ]
        assert halfway.wait(WAIT_LIMIT_SECONDS)
        cluster.kill("broker-0")
        for run in runs:
            run.result()
        # It is delivered after everything that the topic has accepted.
        publish_orders([new], topic, "g", [161])

        queues = [Queue(connect("json", successor), name, name) for name in names]
        first, *others = [
            [json.loads(body)["order"]["n"] for body in bodies(consume(queue))]
            for queue in queues
        ]
        assert others == [first, first]
        assert len(first) == len(set(first)) and set(first) | abandoned == set(
            range(162)
        )


def test_a_refused_message_reaches_one_queue_if_its_coordinator_is_killed(
    connect, connect_sns, pytestconfig, tmp_path
):
    [address] = free_addresses(1)
    flags = [
        "--kafka=off",
        "--amqp=off",
        f"--sqs={address}",
        "--set=broker.internal-partitions=1",
    ]
    with (
        start_cluster(BINARY, tmp_path, 1, *flags) as cluster,
        ThreadPoolExecutor(3) as pool,
        ExitStack() as stack,
    ):
        sqs, sns = connect("json", address), connect_sns(address, attempts=1)
        topic, queues = fifo_topic(sns, name="refused.fifo"), {}
        limit = ["--max-length=1", "--overflow=reject-publish"]
        for name, own, of_letters in [
            (
                "small",
                ["--config=max.message.bytes=16384"],
                ["--config=copies=3,ackQuorum=3"],
            ),
            ("full", limit, []),
            ("grown", limit, []),
        ]:
            for each, options in [(name, own), (f"{name}-letters", of_letters)]:
                cluster.cli("queue", "create", each, "--lease=1h", *options)
                queues[each] = Queue(sqs, each, each)
            policy = json.dumps({"deadLetterTargetArn": queues[f"{name}-letters"].arn})
            subscribe(
                sns,
                topic,
                queues[name],
                RawMessageDelivery="true",
                RedrivePolicy=policy,
            )

        def publish(client, text, size):
            return client.publish(TopicArn=topic, **entry(text * size, text))

        def next_in(name):
            return queues[name].take(1)[0]["Body"][0]

        # While a bookie is frozen, `small-letters` stores nothing, so the topic cannot finish these messages.
        bookie = int((tmp_path / "pids/bookie-2.pid").read_text())
        os.kill(bookie, signal.SIGSTOP)
        stack.callback(os.kill, bookie, signal.SIGCONT)
        unanswered = [pool.submit(publish, sns, "a", 20_000)]
        for name in ["full", "grown"]:
            queues[name].expect_counts(1)
        for text, size in [("b", 20_000), ("c", 1)]:
            unanswered.append(pool.submit(publish, sns, text, size))
            assert [next_in("full-letters"), next_in("grown-letters")] == [text, text]
        assert next_in("small") == "c"
        # Only `full` would refuse a repetition.
        cluster.cli("topic", "alter", "small", "--config=max.message.bytes=1048576")
        cluster.cli("queue", "alter", "grown", "--max-length=10")

        cluster.cli("queue", "create", "unaffected")
        other = Queue(sqs, "unaffected", "unaffected")
        connect_sns(address).publish(TopicArn=fifo_topic(sns, other), **entry("x", "x"))
        assert drain(other) == ["x"]
        if pytestconfig.getoption("--full"):
            health = [BINARY, "--server", cluster.servers[0], "cluster", "health"]
            problem = b"FIFO topic refused.fifo cannot deliver"
            wait_until(
                str(problem),
                lambda: (
                    problem
                    in subprocess.run(health, capture_output=True, check=False).stdout
                ),
            )

        successor, _ = start_broker(stack, cluster, "successor")
        cluster.kill("broker-0")
        os.kill(bookie, signal.SIGCONT)
        assert all(publishing.exception() for publishing in unanswered)
        # It is delivered after the others.
        publish_orders([connect_sns(successor)], topic, "g", [0])

        sqs = connect("json", successor)
        assert {
            name: "".join(body[0] for body in drain(Queue(sqs, name, name)))
            for name in queues
        } == {
            "small": "{",
            "small-letters": "ab",
            "full": "a",
            "full-letters": "{",
            "grown": "a{",
            "grown-letters": "",
        }
