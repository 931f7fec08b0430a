"""Mirrors of a real Kafka and of Tidemill are compared, promoted and reverted."""

import json
import os
import pty
import signal
import subprocess
import time

from cluster import wait_until
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions
from helpers import BINARY, WAIT, read, retried, start, start_secure
from mirroring import (
    MIRROR,
    committed,
    kafka_source,
    mirror_of,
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
USAGE, CONFLICT, TIMED_OUT, INTERRUPTED = 2, 4, 5, 130


def launch(target, verb, *args, stderr=None):
    command = [BINARY, "--server", ",".join(target.servers), "mirror", verb, MIRROR, *args, "-o", "json"]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, text=True)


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
    with launch(target, "revert", *REVERTED, "--yes", stderr=subprocess.PIPE) as process:
        wait_until("more records", lambda: process.poll() is not None or watermarks(source, "bulk") != before)
        kill(process)
        _, errors = process.communicate(timeout=WAIT)
    print("interrupted at", watermarks(source, "bulk"), errors)
    assert "h2 protocol" not in errors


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
            # Without new records, the user needs no permission to write.
            assert reasons(finish(launch(target, "revert", "--yes"), CONFLICT), "error") == {
                ("SourceReadOnly", "table")
            }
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


def mirror_command(target, verb, *args):
    return [BINARY, "--server", target.servers[0], "mirror", verb, MIRROR, *args]


def messages(target, code, *args):
    """Run a mirror command that must exit with this code, and return its standard error."""
    result = subprocess.run(mirror_command(target, *args), capture_output=True, text=True, timeout=WAIT, check=False)
    print(result.stderr)
    assert result.returncode == code
    return result.stderr


def problems(target, topic):
    found = {problem["reason"] for problem in status(target)["problems"] if problem["topic"] == topic}
    return found - {"SettingsSkipped", "SettingsChanged"}


def write_one(cluster, topic, **fields):
    producer = cluster.producer()
    producer.produce(topic, "odd", **fields)
    assert producer.flush(WAIT) == 0


def check_blocked_promotion(source, target):
    wait(source.admin.delete_topics(["deleted"]))
    wait_until("the deletion", lambda: "SourceDeleted" in problems(target, "deleted"))
    wait_until("the stop", lambda: "UnsupportedBatch" in problems(target, "headers"))
    _, error = messages(target, TIMED_OUT, "promote", "--yes", "--wait=1ms").split("timed out")
    assert "topic headers: it has stopped" in error
    assert "SourceDeleted" not in error
    with subprocess.Popen(mirror_command(target, "promote", "--yes"), stderr=subprocess.PIPE, text=True) as process:
        assert any(line.startswith("waiting") for line in process.stderr)
        process.send_signal(signal.SIGINT)
        assert "--cancel" in process.stderr.read()
    assert process.returncode == INTERRUPTED
    target.cli("mirror", "promote", MIRROR, "--cancel")


def check_skipped_batch(target):
    target.cli("mirror", "skip", MIRROR, "headers", "--partition=0", "--offset=1", "--yes")
    wait_until("the later records", lambda: watermarks(target, "headers") == [(0, 4)])
    report = finish(launch(target, "compare", "headers"), CONFLICT)
    assert reasons(report, "error") == {("BatchSkipped", "headers")}
    assert report["topics"][0]["equal"] == 3


def check_abandoned_revert(target):
    producer = target.producer(transactional_id="open")
    producer.init_transactions(WAIT)
    producer.begin_transaction()
    producer.produce("events", "held")
    assert producer.flush(WAIT) == 0
    assert "read.only=false" in messages(target, TIMED_OUT, "revert", "events", "--yes", "--wait=1ms")
    producer.commit_transaction(WAIT)
    assert problems(target, "events") == {"RevertUnfinished"}
    assert "unfinished revert" in messages(target, USAGE, "resync", "events", "--yes")
    assert "has not finished" in messages(target, CONFLICT, "promote", "events", "--yes")
    target.cli("topic", "alter", "events", "--config=read.only=false")
    assert problems(target, "events") == set()
    wait_until("a writable topic", lambda: accepts(target, "events", None, "after"))


def check_timestamp_limit(source, target):
    write_one(target, "events", timestamp=int(time.time() + 86_400) * 1_000)
    report = finish(launch(target, "revert", "events", "--dry-run"), CONFLICT)
    assert reasons(report, "error") == {("TimestampOutOfRange", "events")}
    configure(source, "events", "message.timestamp.after.max.ms", "90000000")


def test_a_migration_with_obstacles_reports_each_and_loses_nothing(tmp_path):
    with kafka_source(tmp_path) as source:
        for topic in ["deleted", "events", "headers"]:
            source.create(topic)
        source.write("events", ["old"] * 100)
        source.write("headers", ["before"])
        write_one(source, "headers", headers=[("h", b"")] * 1_500)
        source.write("headers", ["after"] * 2)
        with mirror_of(source, tmp_path) as target:
            wait_until("the copy", lambda: 100 in copied_ends(target) and len(status(target)["topics"]) == 3)
            check_blocked_promotion(source, target)
            check_skipped_batch(target)
            target.cli("mirror", "promote", MIRROR, "--force")
            check_abandoned_revert(target)
            check_timestamp_limit(source, target)

            # Soon after a promotion, a copied offset is stored like one that was committed here.
            groups = {"stayed": (5, 100), "moved": (50, 5), "beyond": (101, 500)}
            for group, (here, there) in groups.items():
                commit(target, group, "events", here)
                commit(source, group, "events", there)
            report = finish(launch(target, "compare", "events"), CONFLICT)
            assert reasons(report, "error") == {("OffsetsDiffer", "events")}
            (warning,) = messages(target, 0, "revert", "events", "--dry-run", "-q").splitlines()
            assert "group stayed keeps offset 100" in warning
            report = finish(launch(target, "revert", "events", "--yes"))
            assert reasons(report, "warning") == {("GroupAheadAtSource", "events"), ("GroupRewound", "events")}
            assert [committed(source, group, "events") for group in groups] == [[100], [50], [101]]
            assert contents(source, "events") == contents(target, "events")
            assert problems(target, "events") == {"Reverted"}
            assert "was reverted" in messages(target, CONFLICT, "promote", "--yes")
