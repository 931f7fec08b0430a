"""An application moves from a real Kafka to Tidemill with a mirror, and only its address changes."""

import itertools
from contextlib import contextmanager

from cluster import wait_until
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, KafkaError, TopicPartition
from confluent_kafka.admin import ConfigResource
from helpers import WAIT, retried
from mirroring import committed, kafka_source, mirror_of, promote, record_of, records, watermarks

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
TOPICS = ["orders", "customers", "codecs", "stamped"]
DELETED = 3


def pytest_generate_tests(metafunc):
    metafunc.parametrize("version", ["4.4", "3.9"] if metafunc.config.getoption("--full") else ["4.4"])


class Shop:
    """A transactional producer and a consumer group. It remembers what it has committed and consumed."""

    def __init__(self):
        self.numbers, self.sold, self.billed = itertools.count(), [], []

    @contextmanager
    def running(self, cluster):
        self.producer = cluster.producer(transactional_id="shop")
        self.producer.init_transactions(WAIT)
        with cluster.consumer("billing") as self.consumer:
            self.consumer.subscribe(["orders"])
            yield

    def begin(self):
        self.producer.begin_transaction()
        numbers = list(itertools.islice(self.numbers, 4))
        for n in numbers:
            self.producer.produce("orders", str(n), f"key-{n}", partition=n % 2, headers={"n": str(n)})
        assert self.producer.flush(WAIT) == 0
        return numbers

    def sell(self):
        numbers = self.begin()
        self.producer.commit_transaction(WAIT)
        self.sold += numbers
        self.begin()
        self.producer.abort_transaction(WAIT)

    def bill(self):
        messages = self.consumer.consume(100, 0.05)
        assert not any(message.error() for message in messages)
        self.billed += map(record_of, messages)
        if messages:
            retried(lambda: self.consumer.commit(asynchronous=False))

    def work_until(self, what, condition):
        def step():
            self.sell()
            self.bill()
            return condition()

        wait_until(what, step)


def write_every_codec(source):
    """The log starts inside its first batch."""
    source.create("codecs", retention_ms="86400000")
    for codec in CODECS:
        producer = source.producer(compression_type=codec, linger_ms=1000)
        for n in range(10):
            headers = [("codec", codec), ("twice", b"\0"), ("twice", None)]
            producer.produce("codecs", None if n == 4 else codec * 100, None if n == 5 else str(n), headers=headers)
        assert producer.flush(WAIT) == 0
    for future in source.admin.delete_records([TopicPartition("codecs", 0, DELETED)]).values():
        future.result()


def write_until_compacted(source):
    """Afterwards each key has one record, so neither side can remove another."""
    source.create("customers", cleanup_policy="compact", segment_ms="100", min_cleanable_dirty_ratio="0.01")
    producer, fillers = source.producer(), itertools.count()
    for version, key in itertools.product(range(3), "abc"):
        producer.produce("customers", None if (version, key) == (2, "b") else f"{key}{version}", key)
    producer.produce("customers", "a3", "a")

    def is_compacted():
        # Kafka compacts only closed segments, and closes one only when it is written to.
        producer.produce("customers", "filler", f"filler-{next(fillers)}")
        assert producer.flush(WAIT) == 0
        return [record.value for record in records(source, "customers")[:3]] == [None, b"c2", b"a3"]

    wait_until("the compaction", is_compacted)


def test_applications_continue_after_a_planned_promotion(version, tmp_path):
    shop = Shop()
    with kafka_source(tmp_path, version) as source:
        source.create("orders", 2)
        source.create("stamped", message_timestamp_type="LogAppendTime")
        source.write("stamped", ["a", "b"])
        write_every_codec(source)
        write_until_compacted(source)
        with mirror_of(source, tmp_path) as target:
            with shop.running(source):
                shop.work_until("the first bills", lambda: len(shop.billed) >= 20)
                shop.work_until("the copy", lambda: len(records(target, "orders")) >= 40)
                shop.work_until("copied offsets", lambda: min(committed(target, "billing", "orders")) > 0)
                # The group moves with a backlog.
                shop.sell()
            errors, early = [], target.producer(enable_idempotence=False)
            early.produce("orders", "early", on_delivery=lambda error, _: errors.append(error.code()))
            assert early.flush(WAIT) == 0
            assert errors == [KafkaError.POLICY_VIOLATION]

            promote(target, TOPICS)
            copies = {topic: records(target, topic) for topic in TOPICS}
            for topic, copy in copies.items():
                assert copy == records(source, topic), topic
                assert [end for _, end in watermarks(target, topic)] == [end for _, end in watermarks(source, topic)]
            assert [record.offset for record in copies["codecs"]] == list(range(DELETED, 10 * len(CODECS)))
            assert [record.offset for record in copies["customers"][:3]] == [7, 8, 9]
            assert [record.timestamp[0] for record in copies["stamped"]] == [TIMESTAMP_LOG_APPEND_TIME] * 2
            assert sorted(int(record.value) for record in copies["orders"]) == shop.sold
            assert committed(target, "billing", "orders") == committed(source, "billing", "orders")
            settings = {"customers": ("cleanup.policy", "compact"), "codecs": ("retention.ms", "86400000")}
            for topic, (key, value) in settings.items():
                (future,) = target.admin.describe_configs([ConfigResource("topic", topic)]).values()
                assert future.result()[key].value == value

            assert len(shop.billed) < len(shop.sold)
            with shop.running(target):
                shop.sell()
                wait_until("the last bills", lambda: shop.bill() or len(shop.billed) >= len(shop.sold))
            assert sorted(int(record.value) for record in shop.billed) == shop.sold
            assert sorted(shop.billed, key=lambda record: record.partition) == records(target, "orders")
