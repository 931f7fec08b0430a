"""A topic of single-record batches that is read before and after its bookie has packed it."""

import time
from collections.abc import Callable
from pathlib import Path

from cluster import wait_until
from helpers import WAIT, KafkaCluster, start
from test_unacknowledged import metric

TOPIC, PARTITIONS, RECORDS = "packed", 4, 600
# A consumer's first offset and its fetch size. The first takes whole blocks, and the second starts inside one.
READS = [(0, 1 << 20), (37, 2_000)]
SMALL_SEGMENTS = [
    f"--set=bookie.{setting}"
    for setting in ("segment-bytes=4MiB", "max-entry-bytes=1MiB", "group-bytes=256KiB", "gc-pass-ms=500")
]

# The offset, the timestamp, the key, the value and the headers.
Record = tuple[int, int, str | None, str | None, list[tuple[str, str | None]]]


def record(offset: int, now: int) -> Record:
    """Return the record at an offset. Timestamps jump in both directions, and each field can be null or empty."""
    key = {3: None, 4: ""}.get(offset % 10, f"k{offset}")
    value = {5: None, 6: ""}.get(offset % 50, f"v{offset}" * 50)
    headers = [("a", f"h{offset}"), ("a", ""), ("null", None)][: offset % 4]
    return offset, now + (-1) ** offset * offset**2, key, value, headers


def check_before_and_after_packing(data_dir: Path, check: Callable[[KafkaCluster, list[Record]], None]) -> None:
    """Call `check` with the records of partition 0, first while they are stored as written, and then as blocks."""
    now = int(time.time() * 1000)
    records = [record(offset, now) for offset in range(RECORDS)]
    with start(data_dir, *SMALL_SEGMENTS, "--set=bookie.sort-segments=false") as cluster:
        cluster.create(TOPIC, PARTITIONS)
        producer = cluster.producer(batch_num_messages=1)
        for _, timestamp, key, value, headers in records:
            for partition in range(PARTITIONS):
                producer.produce(TOPIC, value, key, partition, timestamp=timestamp, headers=headers)
        assert producer.flush(WAIT) == 0
        check(cluster, records)
        assert metric(cluster, "packed_entries_total", "bookie") == 0
    # After a restart, the broker has none of them in memory.
    with start(data_dir, *SMALL_SEGMENTS) as cluster:
        enough = 0.95 * PARTITIONS * RECORDS
        wait_until("the blocks", lambda: metric(cluster, "packed_entries_total", "bookie") >= enough)
        wait_until("the last sort", lambda: metric(cluster, "unsorted_segments", "bookie") == 0)
        check(cluster, records)
