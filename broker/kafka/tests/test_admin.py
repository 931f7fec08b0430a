"""Topics and their configuration, with confluent-kafka."""

import pytest
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, KafkaError, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic, OffsetSpec
from helpers import WAIT, error_of, poll_until, read
from test_unacknowledged import metric


def config(cluster, name, kind="topic"):
    (future,) = cluster.admin.describe_configs([ConfigResource(kind, name)]).values()
    return {key: entry.value for key, entry in future.result().items()}


def alter(cluster, name, key, value, operation=AlterConfigOpType.SET):
    entry = ConfigEntry(key, value, incremental_operation=operation)
    return cluster.admin.incremental_alter_configs([ConfigResource("topic", name, incremental_configs=[entry])])


def succeed(futures):
    return [future.result() for future in futures.values()]


def test_many_configurations_take_one_read_of_the_quorum(cluster, name):
    cluster.create(name)
    succeed(alter(cluster, name, "retention.ms", "7200000"))
    resources = [ConfigResource("topic", topic) for topic in [name, *(f"{name}-{n}" for n in range(500))]]
    before = metric(cluster, "reads_total", "meta")
    futures = cluster.admin.describe_configs(resources)
    assert futures[resources[0]].result()["retention.ms"].value == "7200000"
    assert {futures[r].exception().args[0].code() for r in resources[1:]} == {KafkaError.UNKNOWN_TOPIC_OR_PART}
    # The brokers also read for their own work.
    assert 0 < metric(cluster, "reads_total", "meta") - before < 250


def test_the_configuration_of_a_streams_topic(cluster, name):
    cluster.create(
        name, cleanup_policy="compact", retention_ms="-1", segment_bytes="52428800", message_timestamp_type="CreateTime"
    )
    succeed(alter(cluster, name, "cleanup.policy", "delete", AlterConfigOpType.APPEND))
    succeed(alter(cluster, name, "flush.ms", None, AlterConfigOpType.DELETE))
    succeed(alter(cluster, name, "min.compaction.lag.ms", "60000"))
    found = config(cluster, name)
    assert found["min.compaction.lag.ms"] == "60000"
    keys = ["cleanup.policy", "retention.ms", "retention.bytes", "segment.bytes"]
    assert [found[key] for key in keys] == ["compact,delete", "-1", "-1", "52428800"]
    assert config(cluster, "0", "broker")["num.partitions"] == "1"


@pytest.mark.parametrize(("key", "value"), [("max.compaction.lag.ms", "0"), ("no.such", "1"), ("retention.ms", "x")])
def test_a_refused_key_is_named_and_nothing_is_created(cluster, name, key, value):
    error = error_of(cluster.admin.create_topics([NewTopic(name, 1, config={key: value})]))
    assert error.code() == KafkaError.INVALID_CONFIG
    assert key in error.str()
    succeed(cluster.admin.create_topics([NewTopic(name, 1)], validate_only=True))
    assert name not in cluster.admin.list_topics(timeout=WAIT).topics


def test_the_life_of_a_topic(cluster, name):
    admin = cluster.admin
    cluster.create(name, 2)
    assert error_of(admin.create_topics([NewTopic(name, 1)])).code() == KafkaError.TOPIC_ALREADY_EXISTS
    assert error_of(admin.create_partitions([NewPartitions(name, 2)])).code() == KafkaError.INVALID_PARTITIONS
    succeed(admin.create_partitions([NewPartitions(name, 3)]))
    cluster.write(name, [b"a", b"b", b"c"], partition=2)
    (deleted,) = succeed(admin.delete_records([TopicPartition(name, 2, 2)]))
    (earliest,) = succeed(admin.list_offsets({TopicPartition(name, 2): OffsetSpec.earliest()}))
    assert (deleted.low_watermark, earliest.offset) == (2, 2)
    with cluster.consumer(name) as consumer:
        consumer.assign([TopicPartition(name, 2, 0)])
        assert read(consumer, 1) == [b"c"]
    succeed(admin.delete_topics([name]))
    assert error_of(admin.delete_topics([name])).code() == KafkaError.UNKNOWN_TOPIC_OR_PART


def test_a_topic_that_an_object_owns_cannot_be_changed(cluster, name, tmp_path):
    manifest = tmp_path / "topic.yaml"
    manifest.write_text(
        f"apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata:\n  name: {name}\n"
        "spec:\n  clusterRef:\n    name: demo\n  partitions: 1\n"
    )
    cluster.cli("apply", "-f", str(manifest))
    for futures in [
        alter(cluster, name, "retention.ms", "1000"),
        cluster.admin.create_partitions([NewPartitions(name, 2)]),
    ]:
        error = error_of(futures)
        assert error.code() == KafkaError.POLICY_VIOLATION
        assert "Topic " in error.str()
    assert error_of(cluster.admin.delete_topics([name])).code() == KafkaError.POLICY_VIOLATION


def test_log_append_time_replaces_the_timestamps(cluster, name):
    cluster.create(name, message_timestamp_type="LogAppendTime")
    producer, acknowledged = cluster.producer(compression_type="zstd"), []
    producer.produce(name, b"v", timestamp=5, on_delivery=lambda _, message: acknowledged.append(message.timestamp()))
    assert producer.flush(WAIT) == 0
    with cluster.consumer(name, check_crcs=True) as consumer:
        consumer.assign([TopicPartition(name, 0, 0)])
        (message,) = poll_until([consumer], bool)
    kind, timestamp = message.timestamp()
    assert (kind, acknowledged) == (TIMESTAMP_LOG_APPEND_TIME, [(kind, timestamp)])
    assert timestamp > 5


def test_debezium_heartbeat_topics_are_not_reserved(cluster, name):
    cluster.write(f"__debezium-heartbeat.{name}", [b"beat"])
    assert error_of(cluster.admin.create_topics([NewTopic(f"__{name}", 1)])).code() == KafkaError.TOPIC_EXCEPTION


@pytest.mark.filterwarnings("ignore:alter_configs")
@pytest.mark.parametrize("kind", ["topic", "group"])
def test_a_configuration_that_is_written_back_stays_the_same(cluster, name, kind):
    def described():
        (entries,) = succeed(cluster.admin.describe_configs([ConfigResource(kind, name)]))
        return {key: (entry.value, entry.source, entry.is_default) for key, entry in entries.items()}

    # Kafka's API cannot set such a lease, or no delivery limit.
    cluster.cli("queue", "create", name, "--lease=500ms")
    before = described()
    everything = {key: value for key, (value, *_) in before.items()}
    own = {key: value for key, (value, source, _) in before.items() if source != 5}
    for values in [everything, own]:
        succeed(cluster.admin.alter_configs([ConfigResource(kind, name, values)]))
        assert described() == before
    key = {"topic": "max.message.bytes", "group": "share.partition.max.record.locks"}[kind]
    succeed(cluster.admin.alter_configs([ConfigResource(kind, name, everything | {key: "4096"})]))
    assert [changed for changed, entry in described().items() if entry != before[changed]] == [key]


def test_replicas_that_the_cluster_cannot_give_cause_a_warning(cluster, name):
    key, wide = "tidemill.warning", f"{name}-wide"
    succeed(cluster.admin.create_topics([NewTopic(wide, 1, 7)]))
    warning = config(cluster, wide)[key]
    assert "asks for 7 replicas and has 1" in warning
    # A tool may copy the key to another topic.
    succeed(cluster.admin.create_topics([NewTopic(name, 1, 1, config={key: warning})]))
    succeed(alter(cluster, name, key, warning))
    assert key not in config(cluster, name)
    succeed(alter(cluster, wide, "min.insync.replicas", "2"))
    assert "min.insync.replicas is 2, but a write waits for only 1" in config(cluster, wide)[key]
    succeed(alter(cluster, wide, "min.insync.replicas", "1"))
    assert config(cluster, wide)[key] == warning
