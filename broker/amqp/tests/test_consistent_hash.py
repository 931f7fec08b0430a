"""Consistent-hash exchanges over AMQP, in definitions, in the CLI and in manifests."""

import json
import urllib.request

import amqp
import pytest
from cluster import CheckError, Cluster, start_cluster
from hashing import CHECKS, TYPE
from support import BINARY

MANIFEST = """
apiVersion: tidemill.dev/v1alpha1
kind: Exchange
metadata: {name: declared-shards}
spec: {clusterRef: {name: demo}, type: ConsistentHash, hashHeader: customer}
"""


@pytest.mark.parametrize("check", CHECKS)
def test_applications(cluster, check):
    with amqp.Connection(cluster.amqp) as connection:
        check(connection)


def test_definitions_read_back(cluster):
    common = {"vhost": "/", "durable": True, "auto_delete": False, "internal": False}
    delayed = {"x-delayed-type": TYPE, "hash-header": "amqp:message-id"}
    exchanges = [
        {"name": "by-id", "type": TYPE, "arguments": {"hash-property": "message_id"}, **common},
        {"name": "by-header", "type": "x-delayed-message", "arguments": delayed, **common},
    ]
    binding = {"vhost": "/", "source": "by-id", "destination": "by-header", "destination_type": "exchange"}
    definitions = {"exchanges": exchanges, "bindings": [binding | {"routing_key": "7", "arguments": {}}]}
    url, headers = f"http://{cluster.management}/api/definitions", {"Content-Type": "application/json"}
    with urllib.request.urlopen(urllib.request.Request(url, json.dumps(definitions).encode(), headers)) as report:
        assert "hash-" not in report.read().decode()
    with urllib.request.urlopen(url) as response:
        exported = json.load(response)
    assert [item for kind, items in definitions.items() for item in items if item not in exported[kind]] == []


def test_a_manifest_reads_back(cluster, tmp_path):
    (tmp_path / "exchange.yaml").write_text(MANIFEST)
    cluster.cli("apply", "-f", str(tmp_path / "exchange.yaml"))
    assert "hash header: customer" in cluster.cli("exchange", "describe", "declared-shards")
    exported = cluster.cli("get", "exchange", "declared-shards", "-o", "yaml")
    assert "type: ConsistentHash" in exported and "hashHeader: customer" in exported


def test_every_broker_makes_the_same_choice_also_after_a_restart(tmp_path):
    def choices(cluster, arguments):
        brokers = [Cluster(BINARY, tmp_path, [server]) for server in cluster.servers]
        return [[b.cli("exchange", "route", "x", *arguments(n), "-o", "name") for n in range(8)] for b in brokers]

    flags = ["--bookies=1", "--kafka=off", "--sqs=off", "--amqp=off"]
    with start_cluster(BINARY, tmp_path, 2, *flags) as cluster:
        with pytest.raises(CheckError, match="only on a consistent-hash exchange"):
            cluster.cli("exchange", "create", "x", "--hash-header=id")
        cluster.cli("exchange", "create", "x", "--type=consistent-hash", "--hash-header=id")
        for topic, weight in [("b", 2), ("a", 1)]:
            cluster.cli("topic", "create", topic)
            cluster.cli("exchange", "bind", "x", f"--topic={topic}", f"--key={weight}")
        first, second = choices(cluster, lambda n: ["key", f"--header=id={n}"])
        assert first == second and set(first) == {"topic/a\n", "topic/b\n"}
        cluster.cli("exchange", "alter", "x", "--hash-header=")
    with start_cluster(BINARY, tmp_path, 2, *flags) as cluster:
        assert choices(cluster, lambda n: [str(n)]) == [first, first]
