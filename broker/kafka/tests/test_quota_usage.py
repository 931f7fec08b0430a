"""On every path, a quota is charged the bytes that the usage report counts."""

import base64
import json
import re
from concurrent.futures import ThreadPoolExecutor

import amqp
import pytest
from cluster import wait_until
from confluent_kafka import AcknowledgeType, TopicPartition
from fronts import ARN, Client, ok, start_fronts
from helpers import WAIT, read
from test_share_groups import consumer, from_earliest, work

SIZE = 50_000
TEXT = "x" * SIZE
ENCODED = base64.b64encode(TEXT.encode()).decode()
# The records of each path, and the copies that an exchange makes of each.
COUNT, COPIES = 3, 4
# The framing and the requests without records, which only the quota counts. It is far less than one record.
OVERHEAD = SIZE // 4
GRANTS = [f"--allow=all:{kind}:*" for kind in ("queue", "exchange", "transaction")]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_fronts(tmp_path_factory.mktemp("fronts")) as cluster:
        yield cluster


@pytest.fixture
def user(cluster, name):
    return Client.of_new_user(cluster, name, *GRANTS, "--quota-bytes-in=1GiB", "--quota-bytes-out=1GiB")


def total(cluster, series):
    page = ok(Client(cluster).http(cluster.http, "GET", "/metrics"))
    return sum(map(int, re.findall(rf"^tidemill_broker_{series}\S* (\d+)", page, re.MULTILINE)))


def charged(cluster, direction):
    return total(cluster, f"quota_charged_{direction}_bytes_total")


def counted(cluster, verb, name):
    return total(cluster, rf'user_{verb}_bytes_total\S*user="{name}"')


def topic(cluster, name, records=0):
    cluster.create(name)
    for _ in range(records):
        ok(Client(cluster).rpc("Messages/Publish", topic=name, records=[{"value": ENCODED}]))


def queue(cluster, name, messages=0):
    ok(Client(cluster).rpc("Queues/CreateQueue", name=name))
    for _ in range(messages):
        ok(Client(cluster).rpc("Queues/Send", queue=name, messages=[{"body": ENCODED}]))


def exchange(cluster, name, suffix=""):
    """Create an SNS topic, which is an exchange too, with `COPIES` queues."""
    admin, fifo = Client(cluster), {"Attributes.entry.1.key": "FifoTopic", "Attributes.entry.1.value": "true"}
    ok(admin.sns("CreateTopic", Name=name + suffix, **(fifo if suffix else {})))
    for copy in range(COPIES):
        queue(cluster, f"{name}-{copy}")
        ends = {"TopicArn": ARN.format("sns", name + suffix), "Endpoint": ARN.format("sqs", f"{name}-{copy}")}
        ok(admin.sns("Subscribe", Protocol="sqs", **ends))


def letters(cluster, name):
    topic(cluster, name, records=1)
    topic(cluster, f"{name}-dead")
    cluster.cli("consume", name, f"--group={name}", "--until-end")


def dead_letter(user, name):
    return user.rpc("Messages/PublishDeadLetter", group=name, record={"topic": name}, dead_letter_topic=f"{name}-dead")


def each(request):
    return lambda user, name: [ok(request(user, name)) for _ in range(COUNT)]


def publish(**options):
    return lambda user, name: ok(
        user.rpc("Messages/Publish", topic=name, records=[{"value": ENCODED}] * COUNT, **options)
    )


def publish_in_transaction(user, name):
    transaction = json.loads(ok(user.rpc("Transactions/InitTransactions", transactional_id=name)))["transaction"]
    publish(transaction=transaction)(user, name)
    ok(user.rpc("Transactions/CommitTransaction", transaction=transaction))


def short_form(path):
    return each(lambda user, name: user.http(user.cluster.servers[0], "POST", path.format(name), TEXT))


def kafka_transaction(user, name):
    producer = user.cluster.producer(transactional_id=name, **user.kafka)
    producer.init_transactions(WAIT)
    producer.begin_transaction()
    for _ in range(COUNT):
        producer.produce(name, TEXT)
    producer.commit_transaction(WAIT)


def amqp_publish(to_exchange, in_transaction=False):
    def run(user, name):
        with user.channel() as channel:
            if in_transaction:
                channel.tx_select()
            for _ in range(COUNT):
                channel.basic_publish(amqp.Message(TEXT), name if to_exchange else "", name)
            if in_transaction:
                channel.tx_commit()
            channel.close()

    return run


def amqp_temporary(user, name):
    with user.channel() as channel:
        channel.queue_declare(f"{name}-replies", exclusive=True)
        for _ in range(COUNT):
            channel.basic_publish(amqp.Message(TEXT), "", f"{name}-replies")
        channel.close()


def management_publish(user, name):
    message = {"properties": {}, "routing_key": "", "payload": TEXT, "payload_encoding": "string"}
    return user.management("POST", f"exchanges/%2F/{name}/publish", **message)


def of_cli(*args, text=""):
    def run(user, name):
        finished = user.cli(*(name if arg == "NAME" else arg for arg in args), text=text)
        assert finished.returncode == 0, finished.stderr

    return run


# What each path needs, and how it writes `COUNT` records.
WRITES = {
    "publish": (topic, publish()),
    "atomic": (topic, publish(atomic=True)),
    "transaction": (topic, publish_in_transaction),
    "produce-stream": (topic, of_cli("produce", "NAME", "--compression=none", text=f"{TEXT}\n" * COUNT)),
    "short-topic": (topic, short_form("/v1/topics/{}/records")),
    "short-queue": (queue, short_form("/v1/queues/{}/messages")),
    "dead-letter": (letters, each(dead_letter)),
    "send": (queue, each(lambda user, name: user.rpc("Queues/Send", queue=name, messages=[{"body": ENCODED}]))),
    "exchange": (exchange, each(lambda u, n: u.rpc("Exchanges/Publish", exchange=n, messages=[{"body": ENCODED}]))),
    "kafka": (topic, lambda user, name: user.cluster.write(name, [TEXT] * COUNT, **user.kafka)),
    "kafka-transaction": (topic, kafka_transaction),
    "sqs": (queue, each(lambda user, name: user.sqs("SendMessage", QueueUrl=user.queue_url(name), MessageBody=TEXT))),
    "sns": (exchange, each(lambda user, name: user.sns("Publish", TopicArn=ARN.format("sns", name), Message=TEXT))),
    "amqp": (queue, amqp_publish(to_exchange=False)),
    "amqp-exchange": (exchange, amqp_publish(to_exchange=True)),
    "amqp-transaction": (exchange, amqp_publish(to_exchange=True, in_transaction=True)),
    "amqp-temporary": (queue, amqp_temporary),
    "management": (exchange, each(management_publish)),
}


def events(user, name):
    with user.connect(user.cluster.servers[0]) as connection:
        connection.request("GET", f"/v1/topics/{name}/records", headers={"Authorization": f"Bearer {user.token}"})
        response = connection.getresponse()
        records = (line for line in response if len(line) >= SIZE)
        assert all(next(records) for _ in range(COUNT))


def kafka_fetch(user, name):
    with user.cluster.consumer(name, **user.kafka) as reader:
        reader.assign([TopicPartition(name, 0, 0)])
        read(reader, COUNT)


def share_fetch(user, name):
    from_earliest(user.cluster, name)
    with consumer(user.cluster, name, **user.kafka) as member:
        work([member], lambda _: AcknowledgeType.ACCEPT, lambda got: len(got) >= COUNT)


def amqp_consume(user, name):
    with user.channel() as channel:
        # The channel's first delivery comes from another command than the others.
        got = [channel.basic_get(name, no_ack=True)]
        channel.basic_consume(name, callback=got.append, no_ack=True)
        while len(got) < COUNT:
            channel.connection.drain_events(WAIT)


def management_get(user, name):
    ok(user.management("POST", f"queues/%2F/{name}/get", count=COUNT, ackmode="ack_requeue_false", encoding="auto"))


READS = {
    "fetch": (topic, of_cli("consume", "NAME", "--from=earliest", "--until-end")),
    "group": (topic, of_cli("consume", "NAME", "--group", "NAME", "--until-end")),
    "events": (topic, events),
    "receive": (queue, each(lambda user, name: user.rpc("Queues/Receive", queue=name, max_messages=1))),
    "kafka": (topic, kafka_fetch),
    "share-group": (topic, share_fetch),
    "sqs": (queue, each(lambda user, name: user.sqs("ReceiveMessage", QueueUrl=user.queue_url(name)))),
    "amqp": (queue, amqp_consume),
    "management": (queue, management_get),
}


@pytest.mark.parametrize("path", WRITES)
def test_a_write_is_charged_what_it_counts(cluster, name, user, path):
    prepare, write = WRITES[path]
    prepare(cluster, name)
    before = charged(cluster, "in")
    write(user, name)
    usage = counted(cluster, "written", name)
    assert usage // SIZE == COUNT * (COPIES if prepare is exchange else 1)
    assert 0 <= charged(cluster, "in") - before - usage < OVERHEAD


@pytest.mark.parametrize("path", READS)
def test_a_read_is_charged_what_it_counts(cluster, name, user, path):
    prepare, take = READS[path]
    prepare(cluster, name, COUNT)
    before = charged(cluster, "out")
    take(user, name)
    usage = counted(cluster, "read", name)
    assert usage // SIZE == COUNT
    assert 0 <= charged(cluster, "out") - before - usage < OVERHEAD


def test_the_publisher_is_charged_for_the_copies_of_a_fifo_topic(cluster, name, user):
    exchange(cluster, name, ".fifo")
    before, usage_before = charged(cluster, "in"), counted(cluster, "written", "system:internal")
    message = {"Message": TEXT, "MessageGroupId": "g", "MessageDeduplicationId": "1"}
    ok(user.sns("Publish", TopicArn=ARN.format("sns", f"{name}.fifo"), **message))
    wait_until("the copies", lambda: counted(cluster, "written", "system:internal") - usage_before >= COPIES * SIZE)
    assert 0 <= charged(cluster, "in") - before - COPIES * SIZE < OVERHEAD


def test_a_peek_is_charged_once_and_a_redrive_moves_no_bytes_of_its_caller(cluster, name, user):
    queue(cluster, name, COUNT)
    queue(cluster, f"{name}-to")
    before = {direction: charged(cluster, direction) for direction in ("in", "out")}
    ok(user.rpc("Queues/PeekMessages", queue=name))
    assert json.loads(ok(user.rpc("Queues/RedriveQueue", name=name, destination=f"{name}-to")))["moved"] == str(COUNT)
    assert counted(cluster, "read", name) == counted(cluster, "written", name) == 0
    assert 0 <= charged(cluster, "out") - before["out"] - COUNT * SIZE < OVERHEAD
    assert charged(cluster, "in") - before["in"] < OVERHEAD


def test_only_one_of_many_parallel_dead_letters_passes_a_small_quota(cluster, name):
    letters(cluster, name)
    user = Client.of_new_user(cluster, name, *GRANTS, "--quota-bytes-in=500B")
    with ThreadPoolExecutor(8) as pool:
        statuses = [status for status, _ in pool.map(lambda _: dead_letter(user, name), range(8))]
    assert sorted(statuses) == [200] + [429] * 7


def test_a_peek_waits_for_the_quota_as_other_reads_do(cluster, name):
    queue(cluster, name, 1)
    user = Client.of_new_user(cluster, name, *GRANTS, "--quota-bytes-out=500B")
    assert [user.rpc("Queues/PeekMessages", queue=name)[0] for _ in range(2)] == [200, 429]
