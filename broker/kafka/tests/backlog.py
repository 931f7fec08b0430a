"""A partition of single-record batches, which a consumer that starts behind receives merged."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import Producer
from helpers import WAIT, KafkaCluster
from test_unacknowledged import metric

SERIES = 60
# A consumer's first offset and its fetch size. The second starts inside a batch that the first receives.
READS = [(0, 1 << 20), (37, 2_000)]


class Backlog:
    """Three series of plain records, with an aborted and a committed transaction between them."""

    def __init__(self, cluster: KafkaCluster, topic: str) -> None:
        self.cluster, self.topic = cluster, topic
        self.committed: dict[int, str] = {}
        cluster.create(topic)
        plain = cluster.producer(batch_num_messages=1)
        transactional = cluster.producer(batch_num_messages=1, transactional_id=topic)
        transactional.init_transactions(WAIT)
        self.committed |= self.write(plain, SERIES)
        for commits in (False, True):
            transactional.begin_transaction()
            written = self.write(transactional, 3)
            if commits:
                transactional.commit_transaction(WAIT)
                self.committed |= written
            else:
                transactional.abort_transaction(WAIT)
            self.committed |= self.write(plain, SERIES)

    def write(self, producer: Producer, count: int) -> dict[int, str]:
        """Write records whose timestamps jump in both directions, and return the line of each offset."""
        now, reports = int(time.time() * 1000), []
        for n in range(count):
            timestamp = now + (-1) ** n * n**3
            producer.produce(
                self.topic,
                f"v{n}",
                f"k{n}",
                timestamp=timestamp,
                on_delivery=lambda error, m, timestamp=timestamp: reports.append((error, m, timestamp)),
            )
        assert producer.flush(WAIT) == 0
        assert not any(error for error, _, _ in reports), reports
        return {m.offset(): f"{m.offset()} {at} {m.key().decode()} {m.value().decode()}" for _, m, at in reports}

    def lines(self, start: int = 0) -> list[str]:
        """Return the offset, timestamp, key and value of each committed record from an offset on."""
        return [line for offset, line in sorted(self.committed.items()) if offset >= start]

    @contextmanager
    def merged(self) -> Iterator[None]:
        """Fail unless the brokers merge batches during the block."""
        before = metric(self.cluster, "fetch_merged_batches")
        yield
        assert metric(self.cluster, "fetch_merged_batches") >= before + SERIES
