"""Consumer groups and transactions, with confluent-kafka."""

import json

import pytest
from cluster import wait_until
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from helpers import WAIT, error_of, poll_until, read, retried
from wire import coordinator

OFFSET_COMMIT = (8, 8, ("str", "i", "str", "str", [("str", [("i", "q", "i", "str")])]), ("i", [("str", [("i", "h")])]))
OFFSET_FETCH = (9, 7, ("str", [("str", ["i"])], "?"), ("i", [("str", [("i", "q", "i", "str", "h")])], "h"))


def assigned(consumer):
    return {partition.partition for partition in consumer.assignment()}


def committed(cluster, group):
    request = [ConsumerGroupTopicPartitions(group)]
    offsets = retried(lambda: cluster.admin.list_consumer_group_offsets(request, require_stable=True)[group].result())
    return {(p.topic, p.partition): p.offset for p in offsets.topic_partitions}


CONSUMER_PROTOCOL = {"group_protocol": "consumer", "heartbeat_interval_ms": None}
KINDS = {
    "eager": {"partition_assignment_strategy": "range"},
    "cooperative": {"partition_assignment_strategy": "cooperative-sticky"},
    "uniform": CONSUMER_PROTOCOL,
    "range": {**CONSUMER_PROTOCOL, "group_remote_assignor": "range"},
}


@pytest.mark.parametrize("kind", KINDS)
def test_members_share_partitions_and_take_over(cluster, name, kind):
    cluster.create(name, 4)
    with cluster.consumer(name, **KINDS[kind]) as first:
        first.subscribe([name])
        poll_until([first], lambda _: len(assigned(first)) == 4)
        with cluster.consumer(name, **KINDS[kind]) as second:
            second.subscribe([name])
            poll_until([first, second], lambda _: len(assigned(first)) == len(assigned(second)) == 2)
            assert not assigned(first) & assigned(second)
            assert error_of(cluster.admin.delete_consumer_groups([name])).code() == KafkaError.NON_EMPTY_GROUP
            group = cluster.admin.describe_consumer_groups([name])[name].result()
            assert len(group.members) == 2
        poll_until([first], lambda _: len(assigned(first)) == 4)


def test_a_static_member_returns_without_a_rebalance(cluster, name):
    cluster.create(name, 2)
    generations = []
    for _ in range(2):
        with cluster.consumer(name, group_instance_id="pod-0", session_timeout_ms=300_000) as consumer:
            consumer.subscribe([name])
            poll_until([consumer], lambda _, consumer=consumer: len(assigned(consumer)) == 2)
            generations.append(cluster.cli_json("group", "describe", name)["epoch"])
    assert generations[0] == generations[1]


@pytest.mark.parametrize("kind", ["eager", "uniform"])
def test_offsets_and_resets_are_shared_with_grpc_groups(cluster, name, kind):
    cluster.write(name, [b"0", b"1", b"2"])
    with cluster.consumer(name, **KINDS[kind]) as consumer:
        consumer.subscribe([name])
        read(consumer, 3)
        consumer.commit(offsets=[TopicPartition(name, 0, 1)], asynchronous=False)
    assert cluster.cli("consume", name, "--group", name, "--until-end", "--output", "%v") == "1\n2\n"
    assert committed(cluster, name) == {(name, 0): 3}
    cluster.cli("group", "reset", name, "--to", "earliest", "--execute")
    with cluster.consumer(name) as consumer:
        consumer.subscribe([name])
        assert read(consumer, 3) == [b"0", b"1", b"2"]


@pytest.mark.parametrize("kind", ["eager", "uniform"])
def test_a_declared_start_replaces_the_clients_reset_policy(cluster, name, kind, tmp_path):
    cluster.write(name, [b"old"])
    manifest = tmp_path / "group.json"
    spec = {"groupName": name, "topics": [name], "startAt": "latest"}
    kind_and_name = {"apiVersion": "tidemill.dev/v1alpha1", "kind": "ConsumerGroup", "metadata": {"name": kind}}
    manifest.write_text(json.dumps({**kind_and_name, "spec": {"clusterRef": {"name": "demo"}, **spec}}))
    cluster.cli("apply", "-f", str(manifest))
    with cluster.consumer(name, **KINDS[kind]) as consumer:
        consumer.subscribe([name])
        poll_until([consumer], lambda _: committed(cluster, name) == {(name, 0): 1})
    cluster.write(name, [b"new"])
    with cluster.consumer(name, **KINDS[kind]) as consumer:
        consumer.subscribe([name])
        assert read(consumer, 1) == [b"new"]


def test_any_group_id_and_an_offset_beyond_the_end_are_accepted(cluster, name):
    group = f"größe {name}"
    cluster.create(name)
    request = [ConsumerGroupTopicPartitions(group, [TopicPartition(name, 0, 1000)])]
    retried(lambda: cluster.admin.alter_consumer_group_offsets(request)[group].result())
    assert committed(cluster, group) == {(name, 0): 1000}
    assert group in [g.group_id for g in cluster.admin.list_consumer_groups().result().valid]
    cluster.admin.delete_consumer_groups([group])[group].result()
    assert committed(cluster, group) == {}


@pytest.mark.parametrize("has_id", [True, False])
def test_offset_minus_2_moves_a_group_to_the_start_and_minus_1_deletes_its_offset(cluster, name, has_id):
    cluster.write(name, [b"0", b"1", b"2"])
    for future in cluster.admin.delete_records([TopicPartition(name, 0, 1)]).values():
        future.result()
    group = name if has_id else ""
    connection = coordinator(cluster, group)

    def commit(offset):
        topics, done = [(name, [(0, offset, -1, "")])], [(name, [(0, 0)])]
        wait_until("the commit", lambda: connection.request(OFFSET_COMMIT, group, -1, "", None, topics)[1] == done)
        _, ((_, ((_, found, _, _, error),)),), _ = connection.request(OFFSET_FETCH, group, [(name, [0])], False)
        return error, found

    assert [commit(offset) for offset in (3, -2, -1)] == [(0, 3), (0, 1), (0, -1)]


def transactional(cluster, name):
    producer = cluster.producer(transactional_id=name, transaction_timeout_ms=600_000, socket_timeout_ms=60_000)
    producer.init_transactions(WAIT)
    return producer


def test_records_and_offsets_take_effect_only_with_a_commit(cluster, name):
    source, sink = f"{name}-in", f"{name}-out"
    cluster.write(source, [b"x"])
    cluster.create(sink)
    producer = transactional(cluster, name)
    with cluster.consumer(name) as consumer:
        consumer.subscribe([source])
        read(consumer, 1)
        for value, end, offsets in [
            (b"aborted", producer.abort_transaction, {}),
            (b"committed", producer.commit_transaction, {(source, 0): 1}),
        ]:
            producer.begin_transaction()
            producer.produce(sink, value)
            assert producer.flush(WAIT) == 0
            position = [TopicPartition(source, 0, 1)]
            producer.send_offsets_to_transaction(position, consumer.consumer_group_metadata(), WAIT)
            end(WAIT)
            assert committed(cluster, name) == offsets
    for isolation, values in [("read_committed", [b"committed"]), ("read_uncommitted", [b"aborted", b"committed"])]:
        with cluster.consumer(name, isolation_level=isolation) as consumer:
            consumer.assign([TopicPartition(sink, 0, 0)])
            assert read(consumer, len(values)) == values
            # The last offset is a marker, and a consumer still reaches the end.
            poll_until([consumer], lambda _, c=consumer: c.position([TopicPartition(sink, 0)])[0].offset == 4)


def test_a_new_producer_fences_the_old_one(cluster, name):
    cluster.create(name)
    old = transactional(cluster, name)
    old.begin_transaction()
    old.produce(name, b"old")
    assert old.flush(WAIT) == 0
    new = transactional(cluster, name)
    with pytest.raises(KafkaException) as failure:
        old.commit_transaction(WAIT)
    assert failure.value.args[0].code() == KafkaError._FENCED
    new.begin_transaction()
    new.produce(name, b"new")
    new.commit_transaction(WAIT)
    wait_until("the commit", lambda: cluster.cli("consume", name, "--until-end", "--output", "%v") == "new\n")
