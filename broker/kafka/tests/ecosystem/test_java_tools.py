"""The command-line tools of Kafka 3.9 and 4.4. Many of them exit with 0 after an error, so their output is checked."""

import json
import re

import pytest
from confluent_kafka import TopicPartition
from helpers import WAIT, poll_until, retried
from programs import TOOLS, kafka, run

# Classes that were not in the package of the tools yet.
IN_3_9 = {
    "BrokerApiVersionsCommand": "kafka.admin",
    "ConfigCommand": "kafka.admin",
    "ConsoleProducer": "kafka.tools",
}
GROUPS = "consumer.group.ConsumerGroupCommand"


@pytest.fixture(params=["3.9", "4.4"])
def version(request):
    return request.param


@pytest.fixture
def tool(cluster, version):
    """Return a function that runs a tool. `{server}` places the address; by default it comes first."""

    def call(name, arguments="", text=""):
        package = IN_3_9.get(name, TOOLS) if version == "3.9" else TOOLS
        if "{server}" not in arguments:
            arguments = "--bootstrap-server {server} " + arguments
        return run(kafka(f"{package}.{name}", *arguments.format(server=cluster.kafka).split(), version=version), text)

    return call


def rows(table, *columns):
    """Return some columns of a table that has a header line."""
    header, *lines = (line.split() for line in table.splitlines() if line.strip())
    return sorted(tuple(line[header.index(column)] for column in columns) for line in lines)


def test_topics_and_configs(cluster, tool, name):
    tool("TopicCommand", f"--create --topic {name} --partitions 2 --replication-factor 1 --config retention.ms=3600000")
    tool("TopicCommand", f"--alter --topic {name} --partitions 3")
    entity = f"--entity-type topics --entity-name {name}"
    tool("ConfigCommand", f"{entity} --alter --add-config cleanup.policy=[compact,delete] --delete-config retention.ms")
    assert re.findall(r"^ +(\S+=\S+) sensitive", tool("ConfigCommand", f"{entity} --describe"), re.M) == [
        "cleanup.policy=compact,delete"
    ]
    described = tool("TopicCommand", f"--describe --topic {name}")
    assert re.search(r"PartitionCount: 3\s.*Configs: cleanup.policy=compact,delete$", described, re.M), described
    assert re.findall(r"Partition: (\d)\s+Leader: \d", described) == ["0", "1", "2"]
    tool("TopicCommand", f"--delete --topic {name}")
    assert name not in cluster.admin.list_topics(timeout=WAIT).topics


def test_the_cluster(cluster, tool):
    assert cluster.admin.list_topics(timeout=WAIT).cluster_id in tool("ClusterTool", "cluster-id -b {server}")
    assert f"{cluster.kafka} (id: 0 " in tool("BrokerApiVersionsCommand")
    assert "num.partitions=1 " in tool("ConfigCommand", "--describe --all --entity-type brokers --entity-name 0")


def test_records_and_offsets(cluster, tool, name, tmp_path):
    cluster.create(name)
    tool("ConsoleProducer", f"--topic {name} --compression-codec zstd", text="a\nb\nc\n")
    deletion = tmp_path / "deletion.json"
    deletion.write_text(json.dumps({"version": 1, "partitions": [{"topic": name, "partition": 0, "offset": 1}]}))
    assert "low_watermark: 1" in tool("DeleteRecordsCommand", f"--offset-json-file {deletion}")
    assert tool("consumer.ConsoleConsumer", f"--topic {name} --from-beginning --max-messages 2").endswith("b\nc\n")
    for time, offset in [("earliest", 1), ("latest", 3)]:
        assert tool("GetOffsetShell", f"--topic {name} --time {time}") == f"{name}:0:{offset}\n"
    brokers = json.loads(tool("LogDirsCommand", f"--describe --topic-list {name}").splitlines()[-1])["brokers"]
    assert [p["partition"] for b in brokers for d in b["logDirs"] for p in d["partitions"]] == [f"{name}-0"]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_groups(cluster, tool, name, protocol):
    cluster.create(name)
    cluster.write(name, [b"a", b"b", b"c"])
    with cluster.consumer(name, group_protocol=protocol, heartbeat_interval_ms=None, client_id="reader") as consumer:
        consumer.subscribe([name])
        poll_until([consumer], bool)
        retried(lambda: consumer.commit(offsets=[TopicPartition(name, 0, 2)], asynchronous=False))
        assert (name, "Stable") in rows(tool(GROUPS, "--list --state"), "GROUP", "STATE")
        described = tool(GROUPS, f"--describe --group {name}")
        assert rows(described, "CURRENT-OFFSET", "LAG", "CLIENT-ID") == [("2", "1", "reader")]
    reset = tool(GROUPS, f"--reset-offsets --group {name} --all-topics --shift-by -1 --execute")
    assert reset.split()[-3:] == [name, "0", "1"]
    with cluster.consumer(name) as consumer:
        assert retried(lambda: consumer.committed([TopicPartition(name, 0)], WAIT))[0].offset == 1
    assert "was successful" in tool(GROUPS, f"--delete --group {name}")


def test_transactions(cluster, tool, name):
    cluster.create(name)
    producer = cluster.producer(transactional_id=name, transaction_timeout_ms=900_000)
    producer.init_transactions(WAIT)
    producer.begin_transaction()
    producer.produce(name, b"open")
    assert producer.flush(WAIT) == 0
    assert (name, "Ongoing") in rows(tool("TransactionsCommand", "list"), "TransactionalId", "TransactionState")
    assert rows(tool("TransactionsCommand", f"describe --transactional-id {name}"), "TopicPartitions") == [
        (f"{name}-0",)
    ]
    producers = tool("TransactionsCommand", f"describe-producers --topic {name} --partition 0")
    assert rows(producers, "CurrentTransactionStartOffset") == [("0",)]
    assert rows(tool("TransactionsCommand", f"find-hanging --topic {name}"), "Topic") == []
    producer.abort_transaction(WAIT)


def test_performance_tools(cluster, tool, name):
    cluster.create(name, 3)
    load = f"--topic {name} --num-records 2000 --record-size 100 --throughput -1 --transactional-id {name}"
    load += " --transaction-duration-ms 100 --producer-props bootstrap.servers={server}"
    assert "2000 records sent" in tool("ProducerPerformance", load)
    totals = tool("ConsumerPerformance", f"--topic {name} --messages 2000 --timeout {WAIT * 1000}").splitlines()[-1]
    assert totals.split(", ")[4] == "2000"


def test_client_compatibility(cluster, tool, name):
    cluster.create(name)
    features = ["offsets-for-times", "cluster-id", "create-topics", "describe-acls", "describe-configs"]
    flags = "".join(f" --{feature}-supported true" for feature in [*features, "idempotent-producer"])
    flags += " --expect-record-too-large-exception false --num-cluster-nodes 2"
    assert "SUCCESS" in tool("ClientCompatibilityTest", f"--topic {name}{flags}")
    # The program creates this topic itself.
    cluster.admin.delete_topics(["newtopic"])["newtopic"].result()
