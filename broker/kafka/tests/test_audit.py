"""The audit lines of Kafka's logins and administrative requests."""

import json

from cluster import wait_until
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient
from helpers import credentials, retried, start_secure


def test_logins_changes_and_resets_are_on_record(tmp_path):
    file = tmp_path / "audit.json"

    def logged(message, *fields):
        lines = [json.loads(line) for line in file.read_text().splitlines(keepends=True) if line.endswith("\n")]
        kafka = [line for line in lines if line["message"] == message and line.get("listener") == "kafka"]
        return [tuple(line.get(field) for field in fields) for line in kafka]

    with start_secure(tmp_path / "data", f"--audit-log-file={file}") as cluster:
        cluster.create("orders")
        for offset in [5, 6, 2]:
            request = [ConsumerGroupTopicPartitions("billing", [TopicPartition("orders", 0, offset)])]
            retried(lambda r=request: cluster.admin.alter_consumer_group_offsets(r)["billing"].result())
        cluster.admin.delete_topics(["orders"])["orders"].result()
        assert logged("changed", "principal", "action", "resource") == [
            ("admin", "create topic", "topic:orders"),
            ("admin", "set offsets", "group:billing"),
            ("admin", "set offsets", "group:billing"),
            ("admin", "delete topic", "topic:orders"),
        ]
        assert logged("changed", "details")[1:3] == [("orders/0: (none) -> 5",), ("orders/0: 6 -> 2",)]
        assert ("admin", "scram") in logged("authenticated", "principal", "method")

        intruder = AdminClient(cluster.config(credentials("admin", "not-the-token")))
        wait_until("the failed login", lambda: ("admin",) in logged("authentication failed", "user"))
        del intruder
        assert "not-the-token" not in file.read_text() and cluster.token not in file.read_text()
