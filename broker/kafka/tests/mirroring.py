"""A real Kafka as a source, a Tidemill cluster that mirrors it, and the comparison of the two."""

from contextlib import contextmanager
from typing import NamedTuple

from cluster import wait_until
from confluent_kafka import OFFSET_BEGINNING, KafkaError, TopicPartition
from helpers import WAIT, KafkaCluster, retried, start
from programs import kafka_broker

MIRROR = "default"


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp: tuple
    key: bytes | None
    headers: list | None
    value: bytes | None


def record_of(message):
    fields = message.partition(), message.offset(), message.timestamp(), message.key(), message.headers()
    return Record(*fields, message.value())


def foreign_cluster(address):
    cluster = KafkaCluster(None, None, [])
    cluster.connect(address)
    return cluster


@contextmanager
def kafka_source(folder, version="4.4"):
    quick = {"group.initial.rebalance.delay.ms": 0, "log.cleaner.backoff.ms": 200}
    with kafka_broker(folder, version, quick) as address:
        yield foreign_cluster(address)


@contextmanager
def mirror_of(source, folder):
    with start(folder / "data", "--amqp=off", f"--mirror-from={source.kafka}") as target:
        wait_until("the mirror", lambda: bool(target.cli_json("mirror", "list")))
        yield target


def partitions(cluster, topic):
    """Return the partitions of a topic, or none if it does not exist. Asking for all topics creates none."""
    found = cluster.admin.list_topics(timeout=WAIT).topics.get(topic)
    return sorted(found.partitions) if found else []


def records(cluster, topic):
    """Return the committed records of a topic, in order of partition and offset."""
    unfinished, found = set(partitions(cluster, topic)), []
    with cluster.consumer("comparison", enable_partition_eof=True, check_crcs=True) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])

        def is_at_the_end():
            for message in consumer.consume(10_000, 0.05):
                if message.error() is None:
                    found.append(record_of(message))
                else:
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    unfinished.discard(message.partition())
            return not unfinished

        wait_until(f"the end of {topic}", is_at_the_end)
    return sorted(found, key=lambda record: record[:2])


def watermarks(cluster, topic):
    with cluster.consumer("comparison") as consumer:
        return [consumer.get_watermark_offsets(TopicPartition(topic, p), WAIT) for p in partitions(cluster, topic)]


def committed(cluster, group, topic):
    with cluster.consumer(group) as consumer:
        asked = [TopicPartition(topic, partition) for partition in partitions(cluster, topic)]
        return [found.offset for found in retried(lambda: consumer.committed(asked, WAIT))]


def values(cluster, topic):
    return [(record.offset, record.value.decode()) for record in records(cluster, topic)]


def status(target):
    return target.cli_json("mirror", "describe", MIRROR)


def wait_for_state(target, topics, state):
    """Wait until the mirror has these topics, and all that it has are in this state. Return its status."""
    found = {}

    def is_reached():
        found.update(status(target))
        states = {topic["name"]: topic["state"] for topic in found["topics"]}
        return states.keys() >= set(topics) and set(states.values()) == {state}

    try:
        wait_until(f"{topics} to be {state}", is_reached)
    finally:
        print(found)
    return found


def promote(target, topics):
    """Promote every topic as planned, once the mirror has these."""
    wait_for_state(target, topics, "Mirroring")
    target.cli("mirror", "promote", MIRROR, "--yes", "--wait=170s")
    wait_for_state(target, topics, "Promoted")


def resync(target, topic):
    target.cli("mirror", "resync", MIRROR, topic, "--yes")
    wait_for_state(target, [topic], "Mirroring")
