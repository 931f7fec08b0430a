"""Brokers validate records against the schemas of their topics."""

import json
import urllib.error
import urllib.request
import uuid

import pytest
from cluster import CheckError, wait_until
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import ConfigResource, NewTopic
from confluent_kafka.serialization import SerializationContext
from helpers import WAIT, error_of, retried
from registries import avro, start_registries
from test_protocol import Partition, batch
from test_registry_records import CONFIGS, VALUES, new_client, serializer
from validating import (
    BROKEN_ORDER,
    NUMBERS,
    ORDER,
    ORDERS,
    PAYLOAD,
    PLAIN,
    PLAIN_FLAG,
    PROTO,
    Writer,
    create,
    framed,
    is_refused,
    send,
    stored,
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_registries(tmp_path_factory.mktemp("validation"), brokers=2) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def producer(cluster):
    return cluster.producer()


def problems(cluster, topic):
    return " ".join(cluster.cli_json("topic", "describe", topic)["schemaProblems"])


@pytest.mark.parametrize("topic", VALUES)
def test_confluents_serializers_pass_and_truncated_records_do_not(cluster, producer, topic):
    cluster.create(topic, **PAYLOAD)
    for config in CONFIGS:
        context = SerializationContext(topic, "value", [])
        value = serializer(new_client(cluster), topic, config)(VALUES[topic], context)
        assert not is_refused(producer, topic, value, headers=context.headers)
        assert is_refused(producer, topic, value[:-1], headers=context.headers)


def test_ids_payloads_and_messages_are_checked_for_an_open_producer(cluster, producer, name):
    own = create(cluster, name, ORDERS, {"schema.value.validation": "Id"})
    writer = Writer(cluster, name)
    other = cluster.registries[0].register(f"{name}-other", NUMBERS)["id"]
    assert not writer.reason(framed(own, BROKEN_ORDER))
    for value, why in [
        (b"", "no schema id"),
        (ORDER, "no schema id"),
        (framed(other), f"id {other} is not a version"),
        (framed(-1), "is not a version"),
    ]:
        assert why in writer.reason(value)
    assert is_refused(producer, name, framed(own), headers={"__value_schema_id": b"\1" + uuid.uuid4().bytes})

    cluster.cli("topic", "alter", name, "--config=schema.value.validation=Payload,schema.value.message=shop.Order")
    wait_until("the setting", lambda: ": id: " in writer.reason(framed(own, BROKEN_ORDER)))
    assert "found shop.Refund" in writer.reason(framed(own, b"", b"\2\2"))
    assert not writer.reason(framed(own, ORDER + b"\x78\1")), "unknown fields pass"
    cluster.cli("topic", "alter", name, "--config=schema.value.validation=None")
    wait_until("the setting", lambda: not writer.reason(b"anything"))


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_one_record_refuses_its_batch_and_the_producer_continues(cluster, name, codec):
    create(cluster, name, NUMBERS, PLAIN)
    producer = cluster.producer(compression_type=codec, linger_ms=60_000)
    assert send(producer, name, "1") == [None]
    assert all(send(producer, name, "2" + " " * 1000, "true", "3"))
    assert send(producer, name, "4" + " " * 1000) == [None]
    assert stored(cluster, name) == ["1", "4"]


@pytest.mark.parametrize("config", [{}, {"enable_idempotence": False, "acks": 0}])
def test_the_batches_after_a_refused_one_are_stored_once_and_in_order(cluster, name, config):
    create(cluster, name, NUMBERS, PLAIN)
    Partition(cluster, name).socket.close()
    values = [str(n) if n % 7 else "bad" for n in range(20)]
    producer = cluster.producer(batch_num_messages=1, **config)
    send(producer, name, *values)
    wait_until("the last record", lambda: "19" in stored(cluster, name))
    assert stored(cluster, name) == [value for value in values if value != "bad"]


@pytest.mark.parametrize("compressed", [False, True])
def test_the_first_invalid_record_is_named_wherever_it_is(cluster, name, compressed):
    create(cluster, name, ORDERS, PLAIN)
    writer = Writer(cluster, name)
    for index in [0, 1, 15_000]:
        reason = writer.reason(*[ORDER] * index, BROKEN_ORDER, BROKEN_ORDER, compressed=compressed)
        assert reason.startswith(f"{index}: batches[0].records[{index}].value")
    assert stored(cluster, name) == []


def test_the_retry_of_a_stored_batch_succeeds_after_a_change(cluster, name):
    create(cluster, name, NUMBERS, {})
    partition = Partition(cluster, name)
    assert partition.produce(batch(7, 0)) == (0, 0)
    cluster.cli("topic", "alter", name, PLAIN_FLAG)
    wait_until("the setting", lambda: partition.produce(batch())[0] == KafkaError.INVALID_RECORD)
    assert partition.produce(batch(7, 0)) == (0, 0)
    assert partition.produce(batch(7, 1)) == (KafkaError.INVALID_RECORD, -1)


def test_a_transaction_with_an_invalid_record_can_only_abort(cluster, name):
    create(cluster, name, NUMBERS, PLAIN)
    producer = cluster.producer(transactional_id=name)
    retried(lambda: producer.init_transactions(WAIT))
    producer.begin_transaction()
    assert [is_refused(producer, name, value) for value in ["1", "bad"]] == [False, True]
    with pytest.raises(KafkaException):
        producer.commit_transaction(WAIT)
    producer.abort_transaction(WAIT)
    producer.begin_transaction()
    if any(send(producer, name, "2")):
        # librdkafka skips the refused sequence number, and takes a new epoch only after that has failed.
        producer.abort_transaction(WAIT)
        producer.begin_transaction()
        send(producer, name, "2")
    producer.commit_transaction(WAIT)
    wait_until("the commit", lambda: stored(cluster, name))
    assert stored(cluster, name) == ["2"]


def test_a_tombstone_passes_if_its_key_is_valid(cluster, producer, name):
    keys = {"schema.key.validation": "Payload", "schema.key.framing": "None", "cleanup.policy": "compact"}
    create(cluster, name, ORDERS, PLAIN | keys)
    cluster.registries[0].register(f"{name}-key", NUMBERS)
    assert send(producer, name, ORDER, None, key="1") == [None, None]
    assert is_refused(producer, name, None, key="one")


def test_subjects_and_topics_are_deleted_and_created_again(cluster, name):
    api, subject, plain = cluster.registries[0], f"{name}-value", f"{name}-plain"
    cluster.create(name, **PAYLOAD)
    cluster.create(plain, **PLAIN, schema_value_subject=subject, schema_value_message="shop.Later")
    writer, unframed = Writer(cluster, name), Writer(cluster, plain)
    assert "has no version" in writer.reason(framed(1))
    assert "has no version, so writes are refused" in problems(cluster, name)
    first = api.register(subject, ORDERS)["id"]
    assert not writer.reason(framed(first))
    assert not problems(cluster, name)
    assert "shop.Later" in unframed.reason(b"")
    assert "has no message shop.Later" in problems(cluster, plain)
    cluster.registries[1].register(subject, {**ORDERS, "schema": PROTO + " message Later {}"})
    assert not unframed.reason(b"")

    api(f"DELETE /subjects/{subject}")
    wait_until("the deletion", lambda: unframed.reason(b""))
    assert not writer.reason(framed(first))
    api(f"DELETE /subjects/{subject}?permanent=true")
    wait_until("the deletion", lambda: writer.reason(framed(first)))
    assert not writer.reason(framed(api.register(subject, NUMBERS)["id"], b"1", b""))
    assert "is not a version" in writer.reason(framed(first))

    cluster.cli("topic", "delete", name, "--yes")
    cluster.create(name)
    assert not is_refused(cluster.producer(), name, b"anything")


@pytest.mark.parametrize(
    "config",
    [
        {"schema.value.validation": "Strict"},
        {"schema.key.validation": "Id", "schema.key.framing": "None"},
        {"schema.value.message": "shop..Order"},
        {"schema.value.subject": "s" * 513},
        {"confluent.value.schema.validation": "yes"},
    ],
)
def test_an_invalid_setting_is_named(cluster, name, config):
    error = error_of(cluster.admin.create_topics([NewTopic(name, 1, config=config)]))
    assert error.code() == KafkaError.INVALID_CONFIG
    assert next(iter(config)) in error.str()


@pytest.mark.filterwarnings("ignore:alter_configs")
def test_confluents_switch_validates_ids(cluster, name):
    switch, own = "confluent.value.schema.validation", "schema.value.validation"

    def shown():
        (future,) = cluster.admin.describe_configs([ConfigResource("topic", name)]).values()
        return {key: entry.value for key, entry in future.result().items() if "schema" in key}

    cluster.create(name, **{switch: "true"})
    on, off = {switch: "true"}, {switch: "false"}
    for given, added in [(on, {own: "Id"}), (PAYLOAD, {}), (on, PAYLOAD), (off, {}), (on, {own: "Id"}), ({}, {})]:
        (future,) = cluster.admin.alter_configs([ConfigResource("topic", name, given)]).values()
        future.result()
        wait_until(f"the settings after {given}", lambda expected=given | added: shown() == expected)


def test_the_cli_and_the_console_show_the_reason(cluster, name, tmp_path):
    create(cluster, name, NUMBERS, PLAIN)
    (tmp_path / "lines").write_text("true\n")
    for flags, place in [([], "line 1: the value"), ([f"--transactional-id={name}"], r"records\[0\]\.value")]:
        with pytest.raises(CheckError, match=f"(?s){place}.*SCHEMA_VIOLATION"):
            cluster.cli("produce", name, f"--file={tmp_path / 'lines'}", *flags)
    form, url = f"name={name}&value=true".encode(), f"http://{cluster.http}/ui/api/publish"
    request = urllib.request.Request(url, form, {"tidemill-console": "1"})
    with pytest.raises(urllib.error.HTTPError) as caught:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT)
    assert b"does not match the schema" in caught.value.read()
    assert stored(cluster, name) == []


def test_the_cli_and_the_console_decode_older_records_without_framing_alike(cluster, name):
    api, subject = cluster.registries[0], f"{name}-value"
    first = create(cluster, name, avro("a"), {"schema.value.framing": "None"})
    api(f"PUT /config/{subject}", {"compatibility": "NONE"})
    for schema in [avro("a", "b"), ORDERS, {**ORDERS, "schema": PROTO.replace("id = 1", "other = 2")}]:
        api.register(subject, schema)
    cluster.write(name, [b"\2", b"\2\4", ORDER, framed(first, b"\6", b"")])
    url = f"http://{cluster.http}/ui/api/records?name={name}&from=earliest"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=WAIT) as response:
        shown = [row["value"]["decoded"]["text"] for row in json.load(response)["rows"]]
    for texts in [shown, cluster.cli("consume", name, "--until-end", "--decode").splitlines()]:
        assert [json.loads(text) for text in texts] == [{"a": 1}, {"a": 1, "b": 2}, {"id": "a"}, {"a": 3}]


@pytest.mark.parametrize("action", ["fail", "skip"])
def test_an_exchange_refuses_a_message_everywhere_or_skips_one_destination(cluster, name, action):
    create(cluster, name, NUMBERS, PLAIN)
    cluster.cli("queue", "create", f"{name}-all")
    cluster.cli("exchange", "create", name, "--type=fanout", f"--on-refusal={action}")
    for destination in [f"--queue={name}-all", f"--topic={name}"]:
        cluster.cli("exchange", "bind", name, destination)
    publish = ["exchange", "publish", name, "1", "bad", "2"]
    if action == "fail":
        with pytest.raises(CheckError, match="does not match the schema"):
            cluster.cli(*publish)
    else:
        cluster.cli(*publish)
    assert stored(cluster, name) == ["1", "2"]
    assert stored(cluster, f"{name}-all") == (["1", "2"] if action == "fail" else ["1", "bad", "2"])


@pytest.mark.parametrize("way", ["--dead-letter", "--dead-letter-exchange"])
def test_dead_letters_and_redriven_messages_are_not_validated(cluster, name, way):
    dead = f"{name}-dead"
    cluster.cli("queue", "create", dead, PLAIN_FLAG)
    cluster.cli("exchange", "create", dead, "--type=fanout")
    cluster.cli("exchange", "bind", dead, f"--queue={dead}")
    cluster.cli("queue", "create", name, f"{way}={dead}")
    cluster.cli("queue", "send", name, "old")
    cluster.registries[0].register(f"{name}-value", NUMBERS)
    cluster.cli("topic", "alter", name, PLAIN_FLAG)
    receive = ["queue", "receive", name, f"--wait={WAIT}s", "--lease=1h", "-o"]
    cluster.cli("queue", "reject", name, cluster.cli(*receive, "receipt").strip())
    wait_until("the dead letter", lambda: cluster.cli_json("queue", "describe", dead)["available"] == 1)
    cluster.cli("queue", "redrive", dead)
    assert cluster.cli(*receive, "value").split() == ["old"]
    with pytest.raises(CheckError, match="does not match the schema"):
        cluster.cli("queue", "send", name, "1", "old")
    assert "1" not in stored(cluster, name)


def test_a_full_tenant_refuses_valid_records_too(cluster, producer, name):
    create(cluster, name, NUMBERS, PLAIN)
    assert not is_refused(producer, name, "1")
    cluster.cli("tenant", "set", name, f"--names={name}*", "--max-stored-bytes=0")
    wait_until("the limit", lambda: send(producer, name, "1") == [KafkaError.POLICY_VIOLATION])
    assert is_refused(producer, name, "bad")
