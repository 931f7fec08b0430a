"""librdkafka returns the same records before and after they are packed."""

from confluent_kafka import TopicPartition
from helpers import poll_until
from packing import READS, TOPIC, check_before_and_after_packing


def text(data):
    return None if data is None else data.decode()


def fields(message):
    headers = [(key, text(value)) for key, value in message.headers() or []]
    return message.offset(), message.timestamp()[1], text(message.key()), text(message.value()), headers


def read(cluster, offset, size, count):
    with cluster.consumer("reader", check_crcs=True, max_partition_fetch_bytes=size) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, offset)])
        return [fields(message) for message in poll_until([consumer], lambda messages: len(messages) >= count)]


def test_librdkafka_returns_the_same_records_from_blocks(tmp_path):
    def check(cluster, records):
        for offset, size in READS:
            assert read(cluster, offset, size, len(records) - offset) == records[offset:]

    check_before_and_after_packing(tmp_path, check)
