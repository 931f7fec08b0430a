"""Requests that show whether a caller is authorized, and that change nothing that another one depends on."""

from typing import NamedTuple

from peer import batch

TOPIC, GROUP, CLUSTER, TRANSACTION = 2, 3, 4, 5
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE = range(2, 9)
CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE = range(9, 13)
THE_CLUSTER = "kafka-cluster"
# Topics, groups and transactional ids have these names.
NAMES = ("a", "ab", "b")
# The resource types of configurations.
BROKER_CONFIG, GROUP_CONFIG = 4, 32
EVERY_ACL = {
    **dict.fromkeys(("ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"), 1),
    **dict.fromkeys(("ResourceNameFilter", "PrincipalFilter", "HostFilter")),
}


class Probe(NamedTuple):
    """A request, and the main operation that it needs. A list is authorized if the field `lists` has the name."""

    kind: int
    name: str
    operation: int
    api: str
    version: int
    request: dict
    lists: str = ""


def configuration(kind, name):
    resource = {"ResourceType": kind, "ResourceName": name}
    yield DESCRIBE_CONFIGS, "DescribeConfigs", 4, {"Resources": [{**resource, "ConfigurationKeys": ["none"]}]}
    yield ALTER_CONFIGS, "IncrementalAlterConfigs", 1, {"Resources": [resource], "ValidateOnly": True}


def creation(name):
    return {"Topics": [{"Name": name, "NumPartitions": 1, "ReplicationFactor": -1}]}


def commit(group, topic):
    return {"GroupId": group, "Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": 0}]}]}


def of_topic(name):
    partition = {"Topics": [{"Name": name, "Partitions": [{"PartitionIndex": 0}]}]}
    records = [{"Name": name, "PartitionData": [{"Records": batch()}]}]
    yield WRITE, "Produce", 9, {"Acks": -1, "TimeoutMs": 30_000, "TopicData": records}
    yield READ, "Fetch", 12, {"Topics": [{"Topic": name, "Partitions": [{"PartitionMaxBytes": 100}]}]}
    yield READ, "DescribeProducers", 0, {"Topics": [{"Name": name, "PartitionIndexes": [0]}]}
    yield READ, "OffsetCommit", 8, commit(name, name)
    yield DESCRIBE, "Metadata", 9, {"Topics": [{"Name": name}]}
    yield DESCRIBE, "Metadata", 9, {"Topics": None}, "Name"
    yield DESCRIBE, "ListOffsets", 4, {"ReplicaId": -1, **partition}
    yield CREATE, "CreateTopics", 7, {**creation(name), "ValidateOnly": True}
    growth = [{"Name": name, "Count": 2, "Assignments": None}]
    yield ALTER, "CreatePartitions", 3, {"Topics": growth, "ValidateOnly": True, "TimeoutMs": 30_000}
    yield DELETE, "DeleteRecords", 2, {**partition, "TimeoutMs": 30_000}
    yield from configuration(TOPIC, name)


def of_group(name):
    yield READ, "Heartbeat", 4, {"GroupId": name, "MemberId": "unknown"}
    yield DESCRIBE, "FindCoordinator", 3, {"Key": name, "KeyType": 0}
    yield DESCRIBE, "DescribeGroups", 5, {"Groups": [name]}
    yield DESCRIBE, "OffsetFetch", 7, {"GroupId": name, "Topics": None}
    yield DESCRIBE, "ListGroups", 4, {}, "GroupId"
    yield DELETE, "OffsetDelete", 0, {"GroupId": name}
    yield from configuration(GROUP_CONFIG, name)


def of_transaction(name):
    yield WRITE, "InitProducerId", 4, {"TransactionalId": name, "TransactionTimeoutMs": 60_000}
    yield DESCRIBE, "FindCoordinator", 3, {"Key": name, "KeyType": 1}
    yield DESCRIBE, "DescribeTransactions", 0, {"TransactionalIds": [name]}
    yield DESCRIBE, "ListTransactions", 0, {}, "TransactionalId"


def of_cluster():
    nobody = {**EVERY_ACL, "PrincipalFilter": "User:nobody"}
    yield DESCRIBE, "DescribeAcls", 3, nobody
    yield DESCRIBE, "DescribeUserScramCredentials", 0, {"Users": [{"Name": "nobody"}]}
    yield DESCRIBE, "DescribeLogDirs", 4, {}
    yield DESCRIBE, "ListPartitionReassignments", 0, {}
    yield ALTER, "DeleteAcls", 3, {"Filters": [nobody]}
    yield ALTER, "AlterUserScramCredentials", 0, {"Deletions": [{"Name": "nobody", "Mechanism": 1}]}
    yield ALTER, "AlterPartitionReassignments", 0, {}
    yield ALTER, "ElectLeaders", 2, {}
    yield DESCRIBE_CONFIGS, "DescribeClientQuotas", 1, {}
    yield DESCRIBE_CONFIGS, "ListConfigResources", 1, {}
    entity, removal = {"EntityType": "user", "EntityName": "nobody"}, {"Key": "producer_byte_rate", "Remove": True}
    yield ALTER_CONFIGS, "AlterClientQuotas", 1, {"Entries": [{"Entity": [entity], "Ops": [removal]}]}
    yield IDEMPOTENT_WRITE, "InitProducerId", 4, {"TransactionalId": None}
    yield from configuration(BROKER_CONFIG, "")


def probes(spare):
    """Yield all probes. They may delete the topic `spare`."""
    for name in NAMES:
        for kind, requests in ((TOPIC, of_topic), (GROUP, of_group), (TRANSACTION, of_transaction)):
            yield from (Probe(kind, name, *request) for request in requests(name))
    yield Probe(TOPIC, spare, DELETE, "DeleteTopics", 5, {"TopicNames": [spare], "TimeoutMs": 30_000})
    yield Probe(GROUP, spare, DELETE, "DeleteGroups", 2, {"GroupsNames": [spare]})
    yield from (Probe(CLUSTER, THE_CLUSTER, *request) for request in of_cluster())
