"""Lookups that tools and clients make: topic ids, timestamps, transactions and producers."""

import struct

import pytest
from cluster import free_addresses, wait_until
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec
from helpers import WAIT, read, start
from test_groups import OFFSET_FETCH, transactional
from test_protocol import Partition, batch
from wire import Flexible, coordinator, describe_topic

UNKNOWN_TOPIC_ID, UNSTABLE_OFFSET_COMMIT = 100, 88
CORRUPT_MESSAGE, NOT_ENOUGH_REPLICAS, OUT_OF_ORDER = 2, 19, 45
LIST_TRANSACTIONS = (66, 1, (["str"], ["q"], "q"), ("i", "h", ["str"], [("str", "q", "str")]))
DESCRIBE_TRANSACTIONS = (65, 0, (["str"],), ("i", [("h", "str", "str", "i", "q", "q", "h", [("str", ["i"])])]))
DESCRIBE_PRODUCERS = (61, 0, ([("str", ["i"])],), ("i", [("str", [("i", "h", "str", [tuple("qiiqiq")])])]))


@pytest.mark.parametrize(
    ("timestamps", "expected"),
    [([], (-1, -1)), ([7], (0, 7)), ([5, 2**62, 9, 2**62, 2**62 - 1], (1, 2**62)), ([3, 1, 4, 5, 2], (3, 5))],
)
def test_the_first_record_with_the_largest_timestamp_is_found(cluster, name, timestamps, expected):
    cluster.create(name)
    producer = cluster.producer()
    for timestamp in timestamps:
        producer.produce(name, b"v", timestamp=timestamp)
    assert producer.flush(WAIT) == 0
    Partition(cluster, name).socket.close()
    (future,) = cluster.admin.list_offsets({TopicPartition(name, 0): OffsetSpec.max_timestamp()}).values()
    assert (future.result().offset, future.result().timestamp) == expected


def test_a_topic_that_is_created_again_has_a_new_id(cluster, name):
    cluster.create(name)
    old = describe_topic(cluster, name)[2]
    assert describe_topic(cluster, topic_id=old)[:3] == (0, name, old)
    cluster.admin.delete_topics([name])[name].result()
    wait_until("the deletion", lambda: describe_topic(cluster, topic_id=old)[0] == UNKNOWN_TOPIC_ID)
    cluster.create(name)
    assert describe_topic(cluster, name)[2] not in (old, bytes(16))


def test_a_producer_that_a_partition_does_not_know_continues_with_any_sequence(cluster, name):
    cluster.create(name)
    partition = Partition(cluster, name)
    # Sequence 4 was never written, so it must not be reported as a duplicate.
    results = [partition.produce(batch(7_000_001, sequence)) for sequence in (5, 5, 6, 8, 4)]
    assert results == [(0, 0), (0, 0), (0, 1), (OUT_OF_ORDER, -1), (OUT_OF_ORDER, -1)]


def test_its_batches_do_not_overtake_one_that_was_refused(cluster, name):
    cluster.create(name)
    partition, batches = Partition(cluster, name), [batch(7_000_001, sequence) for sequence in (5, 6, 7)]
    errors = [partition.produce(records)[0] for records in [batches[0][:-2] + b"w\0", *batches[1:]]]
    assert errors == [CORRUPT_MESSAGE, NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS]
    assert [partition.produce(records) for records in batches] == [(0, 0), (0, 1), (0, 2)]


def test_a_size_limit_drops_only_the_last_batches(cluster, name):
    cluster.create(name)
    partition = Partition(cluster, name)
    for _ in range(5):
        partition.produce(batch())
    size = len(batch())
    for limit in range(size // 2, 6 * size, size):
        records = partition.fetch(0, max_bytes=limit)[3]
        offsets = [struct.unpack_from(">q", records, at)[0] for at in range(0, len(records), size)]
        assert offsets == list(range(max(1, len(offsets))))


def test_an_open_transaction_is_visible_and_holds_its_offsets_back(cluster, name):
    cluster.write(name, [b"x"])
    producer = transactional(cluster, name)
    with cluster.consumer(name) as consumer:
        consumer.subscribe([name])
        read(consumer, 1)
        producer.begin_transaction()
        producer.produce(name, b"open")
        assert producer.flush(WAIT) == 0
        producer.send_offsets_to_transaction([TopicPartition(name, 0, 1)], consumer.consumer_group_metadata(), WAIT)

    transactions, group = coordinator(cluster, name, kind=1), coordinator(cluster, name)
    ((error, _, state, _, _, producer_id, _, topics),) = transactions.request(DESCRIBE_TRANSACTIONS, [name])[1]
    assert (error, state) == (0, "Ongoing")
    assert (name, [0]) in topics
    assert transactions.request(LIST_TRANSACTIONS, ["Ongoing"], [producer_id], -1)[3] == [(name, producer_id, state)]
    leader = Flexible("{}:{}".format(*Partition(cluster, name).socket.getpeername()))
    ((_, ((_, error, _, producers),)),) = leader.request(DESCRIBE_PRODUCERS, [(name, [0])])[1]
    assert (error, {p[0]: p[5] for p in producers}[producer_id]) == (0, 1)

    def committed(stable):
        _, ((_, (partition,)),), error = group.request(OFFSET_FETCH, name, [(name, [0])], stable)
        return error or partition[4], partition[1]

    assert [committed(stable) for stable in (False, True)] == [(0, -1), (UNSTABLE_OFFSET_COMMIT, -1)]
    producer.abort_transaction(WAIT)
    wait_until("the pending offset to be cleared", lambda: committed(True) == (0, -1))


def test_a_producer_continues_in_a_topic_that_has_forgotten_it(cluster, name):
    producer, results = cluster.producer(topic_metadata_refresh_interval_ms=200, allow_auto_create_topics=False), []
    for _ in range(2):
        cluster.create(name)
        Partition(cluster, name).socket.close()
        producer.produce(name, b"v", partition=0, on_delivery=lambda error, m: results.append((error, m.offset())))
        assert producer.flush(WAIT) == 0
        cluster.admin.delete_topics([name])[name].result()
        wait_until("the deletion", lambda: describe_topic(cluster, name)[0] != 0)
    assert results == [(None, 0)] * 2


def test_each_listener_names_its_own_addresses(tmp_path, name):
    (external,) = free_addresses(1)
    with start(tmp_path, f"--set=broker.kafka-external-listen={external}") as cluster:
        cluster.write(name, [b"v"])
        for address in (cluster.kafka, external):
            cluster.connect(address)
            metadata = cluster.admin.list_topics(name, timeout=WAIT)
            leader = metadata.brokers[metadata.topics[name].partitions[0].leader]
            assert f"{leader.host}:{leader.port}" == address
