"""The configuration in docs/guides/from-kafka.md: MirrorMaker 2 copies topics and offsets from a real Kafka."""

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from helpers import WAIT, KafkaCluster, poll_until, retried, start
from programs import EXAMPLES, POMS, background, committed_records, java, kafka_broker, properties

PARTITIONS, DELETED = 2, 10


@pytest.fixture
def source(tmp_path):
    """A Kafka of one node."""
    with kafka_broker(tmp_path, "4.4", {}) as clients:
        cluster = KafkaCluster(None, None, [])
        cluster.connect(clients)
        yield cluster


def write_orders(cluster, numbers, producer=None):
    producer = producer or cluster.producer()
    for n in numbers:
        producer.produce("orders", str(n), f"key-{n}", partition=n % PARTITIONS, headers={"n": str(n)})
    assert producer.flush(WAIT) == 0


def commit(cluster, group, offset):
    with cluster.consumer(group) as consumer:
        offsets = [TopicPartition("orders", p, offset) for p in range(PARTITIONS)]
        retried(lambda: consumer.commit(offsets=offsets, asynchronous=False))


def offsets(consumer):
    partitions = [TopicPartition("orders", p) for p in range(PARTITIONS)]
    return [p.offset for p in retried(lambda: consumer.committed(partitions, WAIT))]


def config(cluster, topic, key):
    (future,) = cluster.admin.describe_configs([ConfigResource("topic", topic)]).values()
    return future.result()[key].value


def test_a_group_continues_where_it_stopped_in_kafka(source, tmp_path):
    source.create("orders", PARTITIONS, retention_ms="86400000", compression_type="lz4")
    source.create("customers", cleanup_policy="compact", min_compaction_lag_ms="60000")
    # Deleted records, aborted records and a marker make the offsets differ between the clusters.
    write_orders(source, range(-PARTITIONS * DELETED, 0))
    for future in source.admin.delete_records([TopicPartition("orders", p, DELETED) for p in (0, 1)]).values():
        future.result()
    aborted = source.producer(transactional_id="aborted")
    aborted.init_transactions(WAIT)
    aborted.begin_transaction()
    write_orders(source, range(-10, 0), aborted)
    aborted.abort_transaction(WAIT)
    shift = DELETED + 10 // PARTITIONS + 1
    write_orders(source, range(PARTITIONS))
    for group in ("billing", "behind"):
        commit(source, group, shift + 1)

    with start(tmp_path / "data", "--brokers=2") as target, target.consumer("billing") as billing:
        overrides = {
            "kafka.bootstrap.servers": source.kafka,
            "tidemill.bootstrap.servers": target.kafka,
            "refresh.topics.interval.seconds": 5,
            "sync.topic.configs.interval.seconds": 5,
            "offset.storage.partitions": 2,
        }
        file = properties(tmp_path / "mm2.properties", overrides, EXAMPLES / "mirror-maker/mm2.properties")
        command = java(POMS / "mirror-maker.xml", "org.apache.kafka.connect.mirror.MirrorMaker", file)
        with background(tmp_path / "mirror-maker", command) as mirror, target.consumer("behind") as behind:
            mirror.wait_until("the topic", lambda: "orders" in target.admin.list_topics(timeout=WAIT).topics)
            mirror.wait_until("the first offsets", lambda: offsets(billing) == offsets(behind) == [1] * PARTITIONS)
            write_orders(source, range(PARTITIONS, 200))
            commit(source, "behind", shift + 25)
            commit(source, "billing", shift + 100)
            mirror.wait_until("the last offsets", lambda: offsets(billing) == [100] * PARTITIONS)
            assert max(offsets(behind)) <= 25

            assert config(target, "orders", "retention.ms") == "86400000"
            assert config(target, "customers", "cleanup.policy") == "compact"
            entry = ConfigEntry("retention.ms", "172800000", incremental_operation=AlterConfigOpType.SET)
            change = ConfigResource("topic", "orders", incremental_configs=[entry])
            source.admin.incremental_alter_configs([change])[change].result()
            mirror.wait_until("the new retention", lambda: config(target, "orders", "retention.ms") == "172800000")
            mirror.stop()

        original, copy = (sorted(committed_records(c.kafka, "orders", "%p %T %k %s %h")) for c in (source, target))
        assert len(original) == 200
        assert copy == original
        write_orders(target, range(200, 210))
        billing.subscribe(["orders"])
        messages = poll_until([billing], lambda messages: len(messages) >= 10)
        assert sorted(int(message.value()) for message in messages) == list(range(200, 210))
