"""Kafka's verifiable clients on three brokers and three bookies, while members are killed and frozen."""

import os
import signal
from collections import defaultdict
from contextlib import ExitStack

import pytest
from cluster import wait_until
from confluent_kafka import TopicPartition
from helpers import WAIT, retried, start
from programs import TOOLS, background, committed_records, kafka, properties

PARTITIONS = 6


@pytest.fixture
def cluster(tmp_path):
    """A cluster that restarts the members that are killed."""
    with start(tmp_path / "data", "--processes", "--brokers=3", bookies=3) as cluster:
        wait_for_brokers(cluster)
        cluster.servers = list(cluster.brokers().values())
        brokers = cluster.admin.list_topics(timeout=WAIT).brokers.values()
        cluster.connect(",".join(f"{broker.host}:{broker.port}" for broker in brokers))
        yield cluster


def wait_for_brokers(cluster):
    wait_until("all brokers", lambda: len(cluster.admin.list_topics(timeout=WAIT).brokers) == 3)


def pid(cluster, member):
    path = cluster.data_dir / "pids" / f"{member}.pid"
    wait_until(f"{member} to start", lambda: path.exists() and bool(path.read_text()))
    return int(path.read_text())


def kill(cluster, member):
    old = pid(cluster, member)
    os.kill(old, signal.SIGKILL)
    wait_until(f"{member} to restart", lambda: pid(cluster, member) != old)
    wait_for_brokers(cluster)


def freeze(cluster, member):
    """Stop a broker until the cluster has given it up. It then wakes with the requests that were sent to it."""
    everyone, frozen = cluster.servers, pid(cluster, member)
    wait_until(f"{member} to be live", lambda: member in cluster.brokers())
    cluster.servers = [address for name, address in cluster.brokers().items() if name != member]
    os.kill(frozen, signal.SIGSTOP)
    try:
        wait_until(f"the lease of {member} to end", lambda: member not in cluster.brokers())
    finally:
        os.kill(frozen, signal.SIGCONT)
        cluster.servers = everyone
    wait_for_brokers(cluster)


def leader(cluster, topic):
    """Return the name of a broker that leads a partition of the topic."""
    leaders = []

    def found():
        partitions = cluster.admin.list_topics(topic, timeout=WAIT).topics[topic].partitions.values()
        leaders.extend(p.leader for p in partitions if p.leader >= 0)
        return bool(leaders)

    wait_until("a leader", found)
    return f"broker-{leaders[0]}"


def coordinator(cluster, group):
    def describe():
        # An admin client of librdkafka keeps asking the coordinator that it found first.
        cluster.connect(cluster.kafka)
        return cluster.admin.describe_consumer_groups([group])[group].result()

    return f"broker-{retried(describe).coordinator.id}"


def faults(cluster, topic, group):
    """Return the faults in order. Each chooses its victim when it is called."""
    return [
        lambda: kill(cluster, leader(cluster, topic)),
        lambda: freeze(cluster, coordinator(cluster, group)),
        lambda: kill(cluster, "bookie-0"),
        lambda: freeze(cluster, leader(cluster, topic)),
        lambda: kill(cluster, coordinator(cluster, group)),
    ]


def records(program, event):
    """Return the offset and value of each record that a program reported, by partition and in its order."""
    found = defaultdict(list)
    for record in program.events():
        if record["name"] == event:
            found[record["partition"]].append((record["offset"], record["value"]))
    return found


def count(program, event):
    return program.output().count(f'"name":"{event}"')


def test_acknowledged_records_are_consumed_once_and_in_order(cluster, name, tmp_path):
    cluster.create(name, PARTITIONS)
    common = ["--bootstrap-server", cluster.kafka, "--topic", name]
    # The tool turns retries off by default.
    config = properties(tmp_path / "producer.properties", {"enable.idempotence": "true", "retries": 2**31 - 1})
    load = ["--throughput", 50, "--repeating-keys", 50, "--command-config", config]
    with ExitStack() as stack:
        consumers = {}
        # A member that loses its session may repeat records, so the classic one gets a long session.
        for protocol, flags in [("classic", ["--session-timeout", 300_000]), ("consumer", [])]:
            member = ["--group-id", protocol, "--group-protocol", protocol, "--verbose", *flags]
            command = kafka(f"{TOOLS}.VerifiableConsumer", *common, *member)
            consumers[protocol] = stack.enter_context(background(tmp_path / protocol, command))
        command = kafka(f"{TOOLS}.VerifiableProducer", *common, *load)
        producer = stack.enter_context(background(tmp_path / "producer", command))

        def wait_for_consumers(total):
            for consumer in consumers.values():
                consumer.wait_until(f"{total} records", lambda c=consumer: count(c, "record_data") >= total)

        for fault in faults(cluster, name, "classic"):
            wait_for_consumers(count(producer, "producer_send_success") + 100)
            fault()
        wait_for_consumers(count(producer, "producer_send_success") + 100)
        producer.stop()
        assert count(producer, "producer_send_error") == 0
        wait_for_consumers(count(producer, "producer_send_success"))
        acknowledged = records(producer, "producer_send_success")
        for group, consumer in consumers.items():
            consumer.stop()
            assert records(consumer, "record_data") == acknowledged, group
    stored = [f"{p} {offset} {value}" for p, found in acknowledged.items() for offset, value in found]
    assert sorted(committed_records(cluster.kafka, name, "%p %o %s")) == sorted(stored)


def test_transactions_copy_each_record_once(cluster, name, tmp_path):
    source, target, per_round = f"{name}-in", f"{name}-out", 60
    for topic in (source, target):
        cluster.create(topic, PARTITIONS)
    command = kafka(
        f"{TOOLS}.TransactionalMessageCopier",
        *["--broker-list", cluster.kafka, "--input-topic", source, "--input-partition", -1, "--output-topic", target],
        *["--consumer-group", name, "--transactional-id", name, "--transaction-size", 10],
        *["--group-mode", "--use-group-metadata", "--enable-random-aborts"],
    )
    written = 0
    # The copier exits at the end of its input. In the first round it is killed itself, and the next one takes over.
    for number, fault in enumerate([None, *faults(cluster, target, name)]):
        for partition in range(PARTITIONS):
            cluster.write(source, map(str, range(written, written + per_round)), partition)
        written += per_round
        with background(tmp_path / f"copier-{number}", command) as copier:
            copier.wait_until("a commit", lambda c=copier: any(event["totalProcessed"] for event in c.events()))
            if fault:
                fault()
                assert copier.process.wait(WAIT) == 0

    def copied():
        found = [tuple(map(int, line.split())) for line in committed_records(cluster.kafka, target, "%p %s")]
        return sorted(found, key=lambda record: record[0])

    wait_until("the last markers", lambda: len(copied()) >= PARTITIONS * written)
    assert copied() == [(partition, n) for partition in range(PARTITIONS) for n in range(written)]
    with cluster.consumer(name) as consumer:
        offsets = retried(lambda: consumer.committed([TopicPartition(source, p) for p in range(PARTITIONS)], WAIT))
    assert [p.offset for p in offsets] == [written] * PARTITIONS
