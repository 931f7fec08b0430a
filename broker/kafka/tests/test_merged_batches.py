"""Consumers that are behind get small batches merged, and see the same records."""

import re
import struct
from pathlib import Path

import pytest
from backlog import READS, SERIES, Backlog
from cluster import wait_until
from confluent_kafka import TopicPartition
from helpers import WAIT, poll_until, start
from test_clients import kcat, run
from test_protocol import FETCH, Partition, batch, crc32c, string

reads = pytest.mark.parametrize(("offset", "size"), READS)


@pytest.fixture(scope="module")
def backlog(tmp_path_factory):
    with start(tmp_path_factory.mktemp("data")) as cluster:
        yield Backlog(cluster, "backlog")


@reads
def test_confluent_kafka(backlog, offset, size):
    expected = backlog.lines(offset)
    config = {"isolation_level": "read_committed", "check_crcs": True, "max_partition_fetch_bytes": size}
    with backlog.merged(), backlog.cluster.consumer("reader", **config) as consumer:
        consumer.assign([TopicPartition(backlog.topic, 0, offset)])
        messages = poll_until([consumer], lambda messages: len(messages) >= len(expected))
    assert [f"{m.offset()} {m.timestamp()[1]} {m.key().decode()} {m.value().decode()}" for m in messages] == expected


@reads
def test_kcat(backlog, offset, size):
    config = ["isolation.level=read_committed", "check.crcs=true", f"max.partition.fetch.bytes={size}"]
    options = ["-o", str(offset), "-f", "%o %T %k %s\n", *(f"-X{setting}" for setting in config)]
    with backlog.merged():
        assert kcat(backlog.cluster, "-Ceq", "-t", backlog.topic, *options).splitlines() == backlog.lines(offset)


@reads
def test_kafkajs(backlog, offset, size):
    expected = backlog.lines(offset)
    arguments = map(str, [backlog.cluster.kafka, backlog.topic, offset, size, len(expected)])
    with backlog.merged():
        assert run("node", Path(__file__).parent / "node/replay.js", *arguments).splitlines() == expected


def test_an_open_transaction_ends_a_merged_batch(backlog, name):
    cluster = backlog.cluster
    cluster.create(name)
    cluster.write(name, ["before"] * SERIES, batch_num_messages=1)
    producer = cluster.producer(transactional_id=name, transaction_timeout_ms=900_000)
    producer.init_transactions(WAIT)
    producer.begin_transaction()
    producer.produce(name, "open")
    assert producer.flush(WAIT) == 0
    cluster.write(name, ["after"] * SERIES, batch_num_messages=1)
    partition = Partition(cluster, name)
    assert [found[:2] for found in batches(partition, committed=True)] == [(0, SERIES)]
    assert [found[:2] for found in batches(partition)] == [(0, SERIES), (SERIES, 1), (SERIES + 1, SERIES)]
    producer.abort_transaction(WAIT)


def batches(partition, client="reader", committed=False):
    """Fetch from the start, and return the base offset, the record count and the producer of each batch."""
    body = bytearray(partition.fetch_body(0))
    body[16] = committed
    frame = struct.pack(">hhi", FETCH, 4, 1) + string(client) + body
    partition.socket.sendall(struct.pack(">i", len(frame)) + frame)
    records, found = partition.receive()[1][4 + partition.prefix + 26 :], []
    while records:
        base, length, crc, producer, count = struct.unpack_from(">qi5xI22xq6xi", records)
        assert crc == crc32c(records[21 : 12 + length])
        found.append((base, count, producer))
        records = records[12 + length :]
    return found


def test_a_mirror_and_a_topic_that_refuses_get_the_stored_batches(backlog, name):
    backlog.cluster.create(name)
    partition, stored = Partition(backlog.cluster, name), [(n, 1, 7_000) for n in range(20)]
    for n in range(20):
        assert partition.produce(batch(producer=7_000, sequence=n)) == (0, n)
    assert batches(partition) == [(0, 20, -1)]
    assert batches(partition, "tidemill-mirror-default") == stored
    backlog.cluster.cli("topic", "alter", name, "--config", "fetch.merge.batches=false")
    wait_until("the stored batches", lambda: batches(partition) == stored)


def flip(bookie, value):
    """Flip a bit of a value in the segments of a bookie."""
    for segment in bookie.glob("*.seg"):
        with segment.open("r+b") as file:
            if (at := file.read(8 << 20).find(value)) >= 0:
                file.seek(at)
                file.write(bytes([value[0] ^ 4]))
                return
    pytest.fail(f"{bookie} does not store {value}")


def test_a_flipped_bit_in_a_stored_entry_reaches_no_consumer(tmp_path):
    values = [f"value-{n:02}".encode() for n in range(SERIES)]
    with start(tmp_path) as cluster:
        cluster.create("t")
        cluster.write("t", values, batch_num_messages=1)
    # After a restart, neither the broker nor the bookie has the records in memory.
    with start(tmp_path) as cluster:
        partition = Partition(cluster, "t", offset=SERIES)
        flip(tmp_path / "bookie-0", values[40])
        received, error = [], 0
        while not error and len(received) < SERIES:
            error, _, _, records = partition.fetch(len(received))
            received += re.findall(rb".alue-\d\d", records)
        assert error
        assert received == values[: min(len(received), 40)]
