"""Mirrors of a real Kafka and of Tidemill are compared, promoted and reverted."""

import json
import os
import pty
import subprocess

from cluster import wait_until
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions
from helpers import BINARY, WAIT, read, retried, start, start_secure
from mirroring import (
    MIRROR,
    committed,
    kafka_source,
    partitions,
    promote,
    records,
    resync,
    status,
    values,
    wait_for_state,
    watermarks,
)
from test_mirror import Shop, write_every_codec, write_until_compacted

TOPICS = ["bulk", "codecs", "customers", "orders", "purged", "written"]
REVERTED = TOPICS[:-1]
USAGE, CONFLICT, TIMED_OUT = 2, 4, 5


def launch(target, verb, *args):
    command = [BINARY, "--server", ",".join(target.servers), "mirror", verb, MIRROR, *args, "-o", "json"]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)


def finish(process, code=0):
    output, _ = process.communicate(timeout=WAIT)
    assert process.returncode == code, output
    return json.loads(output or "null")


def reasons(report, severity):
    return {(found["reason"], found["topic"]) for found in report["findings"] if found["severity"] == severity}


def wait(futures):
    for future in futures.values():
        future.result()


def configure(cluster, topic, key, value):
    entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    wait(cluster.admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))

    def is_applied():
        (future,) = cluster.admin.describe_configs([ConfigResource("topic", topic)]).values()
        return future.result()[key].value == value

    wait_until(f"{key} of {topic}", is_applied)


def commit(cluster, group, topic, offset):
    with cluster.consumer(group) as consumer:
        retried(lambda: consumer.commit(offsets=[TopicPartition(topic, 0, offset, "note")], asynchronous=False))


def contents(cluster, topic):
    return [record._replace(offset=None) for record in records(cluster, topic)]


def compare_while_written(source, target, shop):
    with shop.running(source):
        shop.work_until("the first bills", lambda: len(shop.billed) >= 8)
        wait_for_state(target, TOPICS, "Mirroring")
        comparison = launch(target, "compare")
        shop.work_until("the comparison", lambda: comparison.poll() is not None)
    assert {offset["group"] for offset in finish(comparison)["offsets"]} == {"billing"}

    # Only Kafka has closed a segment, so only Kafka removes the copied value.
    wait_until("the copy", lambda: (8, b"c2") in [(r.offset, r.value) for r in records(target, "customers")])
    producer = source.producer()

    def is_replaced():
        producer.produce("customers", "c3", "c")
        assert producer.flush(WAIT) == 0
        return b"c2" not in [record.value for record in records(source, "customers")]

    wait_until("the compaction", is_replaced)
    (topic,) = finish(launch(target, "compare", "customers"))["topics"]
    assert topic["compacted"] > 0


def check_refusals(source, target):
    source.write("written", ["stray"])
    # Without compaction, nothing explains the record that Kafka has removed.
    configure(source, "customers", "cleanup.policy", "delete")
    found = reasons(finish(launch(target, "compare"), CONFLICT), "error")
    assert found == {("SourceWritten", "written"), ("RecordsDiffer", "customers")}
    wait(target.admin.create_partitions([NewPartitions("purged", 2)]))
    with source.consumer("billing") as consumer:
        consumer.subscribe(["written"])
        read(consumer, 1)
        found = reasons(finish(launch(target, "revert", "--yes"), CONFLICT), "error")
    assert found == {("SourceWritten", "written"), ("PartitionsMissing", "purged"), ("GroupActive", None)}
    wait(source.admin.create_partitions([NewPartitions("purged", 2)]))

    configure(target, "bulk", "max.message.bytes", "1000000")
    target.write("purged", ["added"], partition=1)
    target.write("bulk", ["x" * 1_500])
    wait_until("the partition", lambda: len(partitions(source, "purged")) == 2)
    found = reasons(finish(launch(target, "revert", *REVERTED, "--yes"), CONFLICT), "error")
    assert found == {("RecordTooLarge", "bulk")}
    configure(source, "bulk", "max.message.bytes", "2000")
    assert watermarks(source, "bulk") == [(0, 0)]


def interrupt(source, target, kill):
    before = watermarks(source, "bulk")
    with launch(target, "revert", *REVERTED, "--yes") as process:
        wait_until("more records", lambda: process.poll() is not None or watermarks(source, "bulk") != before)
        kill(process)
        process.communicate(timeout=WAIT)
    print("interrupted at", watermarks(source, "bulk"))


def test_applications_continue_on_kafka_after_an_interrupted_revert(tmp_path):
    shop = Shop()
    with kafka_source(tmp_path) as source:
        source.create("orders", 2)
        source.create("bulk", max_message_bytes="1000")
        source.create("purged")
        source.create("written")
        source.write("purged", ["old"])
        write_every_codec(source)
        write_until_compacted(source)
        flags = ["--amqp=off", "--processes", "--restart=never", "--brokers=2", f"--mirror-from={source.kafka}"]
        with start(tmp_path / "data", *flags) as target:
            wait_until("the mirror", lambda: bool(target.cli_json("mirror", "list")) and len(target.brokers()) == 2)
            compare_while_written(source, target, shop)
            promote(target, TOPICS)
            check_refusals(source, target)

            target.create("later")
            target.write("bulk", [f"{n:0500}" for n in range(3_000)])
            target.write("codecs", ["zstd" * 100, None], compression_type="zstd")
            target.write("purged", ["deleted", "read", "unread"])
            wait(target.admin.delete_records([TopicPartition("purged", 0, 2)]))
            commit(target, "new group", "purged", 3)
            with shop.running(target):
                shop.sell()
                wait_until("the bills", lambda: shop.bill() or len(shop.billed) >= len(shop.sold))
                shop.sell()
                finish(launch(target, "revert", *REVERTED, "--yes", "--wait=1ms"), TIMED_OUT)
                shop.sold += shop.begin()
            warnings = reasons(finish(launch(target, "revert", "--dry-run"), CONFLICT), "warning")
            assert warnings == {("RecordsDeleted", "purged"), ("TopicNotReverted", "later")}
            # The open transaction holds the revert up, and can still commit.
            finish(launch(target, "revert", *REVERTED, "--yes", "--wait=1ms"), TIMED_OUT)
            shop.producer.commit_transaction(WAIT)

            interrupt(source, target, lambda process: process.kill())
            first, target.servers = target.servers, [target.brokers()["broker-1"]]
            interrupt(source, target, lambda _: target.kill("broker-1"))
            target.servers = first
            for process in [launch(target, "revert", *REVERTED, "--yes") for _ in range(2)]:
                finish(process)

            for topic in ["bulk", "codecs", "orders"]:
                assert contents(source, topic) == contents(target, topic), topic
            assert values(source, "purged") == [(0, "old"), (1, "read"), (2, "unread"), (0, "added")]
            with source.consumer("new group") as consumer:
                (position,) = retried(lambda: consumer.committed([TopicPartition("purged", 0)], WAIT))
            assert (position.offset, position.metadata) == (2, "note")
            with shop.running(source):
                shop.sell()
                wait_until("the last bills", lambda: shop.bill() or len(shop.billed) >= len(shop.sold))
            assert sorted(int(record.value) for record in shop.billed) == shop.sold

            positions = committed(source, "billing", "orders")
            assert finish(launch(target, "revert", *REVERTED, "--yes"))["outcome"] == "AlreadyReverted"
            assert committed(source, "billing", "orders") == positions
            assert not [
                p for p in status(target)["problems"] if p["reason"] == "SourceWritten" and p["topic"] in REVERTED
            ]


def answer(target, text, *args):
    """Run a revert on a terminal, and return its exit code."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, text)
        command = [BINARY, "--server", target.servers[0], "mirror", "revert", MIRROR, *args]
        return subprocess.run(command, stdin=terminal, stderr=terminal, timeout=WAIT, check=False).returncode
    finally:
        os.close(keyboard)
        os.close(terminal)


def source_entry(source, name, *grants):
    password = source.data_dir / f"{name}.password"
    password.write_text(source.user(name, *(f"--allow={grant}" for grant in grants)))
    sasl = {"mechanism": "SCRAM-SHA-512", "username": name, "password-file": str(password)}
    return {"name": name, "bootstrap-servers": [source.kafka], "tls": {"ca-file": str(source.ca)}, "sasl": sasl}


def copied_ends(target):
    return [partition["end"] for topic in status(target)["topics"] for partition in topic["partitions"]]


def accepts(cluster, topic, key, value):
    errors, producer = [], cluster.producer(enable_idempotence=False)
    producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT) == 0
    return errors[0] is None


def update(cluster, **entries):
    producer = cluster.producer(transactional_id="updates")
    producer.init_transactions(WAIT)
    for key, value in entries.items():
        producer.begin_transaction()
        producer.produce("table", value, key)
        producer.commit_transaction(WAIT)


def test_another_user_reverts_to_tidemill_and_the_topic_is_mirrored_again(tmp_path):
    with start_secure(tmp_path / "source", "--amqp=off") as source:
        source.create("table", cleanup_policy="compact")
        update(source, a="a1", b="b1")
        reader = source_entry(source, "reader", "read:topic:*", "describe:group:*")
        writer = source_entry(source, "writer", "read:topic:*", "write:topic:*", "read:group:*")
        sources = f"--set=broker.mirror-sources={json.dumps([reader, writer])}"
        with start(tmp_path / "target", "--amqp=off", sources) as target:
            target.cli("mirror", "create", MIRROR, "--source=reader")
            wait_until("the copy", lambda: copied_ends(target) == [4])
            assert reasons(finish(launch(target, "revert", "--yes"), CONFLICT), "error") == {("NotPromoted", None)}
            source.cli("topic", "alter", "table", "--config=read.only=true")
            target.cli("mirror", "promote", MIRROR, "--force")
            update(target, a="a2", c="c1")
            update(target, a="a3", d="d1")
            commit(target, "readers", "table", 7)
            target.cli("topic", "alter", "table", "--config=roll.ms=1000", "--config=max.compaction.lag.ms=1000")
            wait_until("the compaction", lambda: len(records(target, "table")) == 4)
            (topic,) = finish(launch(target, "compare"))["topics"]
            assert (topic["equal"], topic["compacted"]) == (1, 1)
            commit(source, "stayed", "table", 1)
            assert reasons(finish(launch(target, "compare"), CONFLICT), "error") == {("OffsetsDiffer", "table")}

            target.cli("queue", "create", "jobs", "--topic=table", "--allow-compacted")
            for args in [[], ["--yes", "--source=absent"], ["--yes", "absent"]]:
                finish(launch(target, "revert", *args), USAGE)
            refusal = finish(launch(target, "revert", "--yes"), CONFLICT)
            assert reasons(refusal, "error") == {
                ("SourceReadOnly", "table"),
                ("NotAuthorized", "table"),
                ("NotAuthorized", None),
            }
            assert reasons(refusal, "warning") == {("QueueNotReverted", "table"), ("GroupNotHere", None)}
            source.cli("topic", "alter", "table", "--config=read.only=false")
            assert answer(target, b"n\n", "--source=writer") == CONFLICT
            assert watermarks(source, "table") == [(0, 4)]
            assert answer(target, b"y\n", "--source=writer") == 0
            assert values(source, "table")[2:] == [(4, "c1"), (5, "a3"), (6, "d1")]
            assert committed(source, "readers", "table") == [5]

            # The applications stay a little longer, and the group moves within what is appended already.
            target.cli("topic", "alter", "table", "--config=read.only=false")
            wait_until("a writable topic", lambda: accepts(target, "table", "e", "e1"))
            commit(target, "readers", "table", 10)
            assert finish(launch(target, "revert", "--yes", "--source=writer"))["topics"] == [
                {"name": "table", "records": 4}
            ]
            assert [committed(source, group, "table") for group in ["readers", "stayed"]] == [[6], [1]]
            assert not accepts(target, "table", "f", "f1")

            resync(target, "table")
            wait_until("the new copy", lambda: copied_ends(target) == [8])
            assert len(finish(launch(target, "compare"))["offsets"]) == 2
