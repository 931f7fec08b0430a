"""The metrics of what Kafka's clients write and read."""

import re
import urllib.request

from confluent_kafka import AcknowledgeType, TopicPartition
from helpers import WAIT, read, start
from test_share_groups import consumer, from_earliest, work


def total(cluster, name, label):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{cluster.http}/metrics", timeout=WAIT) as page:
        pattern = rf'^tidemill_broker_topic_{name}_total\S*topic="orders"\S*{label}\S* (\d+)'
        return sum(map(int, re.findall(pattern, page.read().decode(), re.MULTILINE)))


def test_records_count_once_and_client_rack_names_the_zone(tmp_path):
    with start(tmp_path, "--brokers=1", "--set=broker.zone=east", "--set=bookie.zone=west") as cluster:
        cluster.create("orders")
        cluster.write("orders", [b"x" * 1000] * 5)
        assert total(cluster, "written_records", "") == 5
        assert total(cluster, "written_bytes", "unknown") == total(cluster, "written_bytes", "") > 5000

        # No member is in the last zone, so the client may mean any.
        for rack in ("east", "west", "use1-az1"):
            with cluster.consumer(rack, client_rack=rack) as reader:
                reader.assign([TopicPartition("orders", 0, 0)])
                assert len(read(reader, 5)) == 5
        assert total(cluster, "read_records", "") == 15
        for locality in ("same_zone", "cross_zone", "unknown"):
            assert 5000 < total(cluster, "read_bytes", locality) < 6000


def test_each_delivery_to_a_share_group_counts_as_a_read(tmp_path):
    def release_once(message):
        return AcknowledgeType.RELEASE if message.delivery_count() == 1 else AcknowledgeType.ACCEPT

    with start(tmp_path, "--brokers=1") as cluster:
        cluster.create("orders")
        cluster.write("orders", [b"x" * 1000] * 5)
        from_earliest(cluster, "orders")
        with consumer(cluster, "orders") as member:
            assert len(work([member], release_once, lambda got: len(got) >= 10)) == 10
        assert total(cluster, "written_records", "") == 5
        assert total(cluster, "read_records", "") == 10
        assert 10_000 <= total(cluster, "read_bytes", "") < 12_000
