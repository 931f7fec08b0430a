"""What a declarative tool creates through the admin API reads back without a difference."""

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)
from helpers import WAIT, credentials, error_of, start_secure
from test_admin import succeed
from test_security import Secure
from wire import Flexible

SET_ON_THE_TOPIC = 1
ENTITY, VALUES = [("str", "str")], [("str", "d")]
DESCRIBE_QUOTAS = (48, 1, ([("str", "b", "str")], "?"), ("i", "h", "str", [(ENTITY, VALUES)]))
ALTER_QUOTAS = (49, 1, ([(ENTITY, [("str", "d", "?")])], "?"), ("i", [("h", "str", ENTITY)]))
REPLACE_CONFIGS = (33, 2, ([("b", "str", [("str", "str")])], "?"), ("i", [("h", "str", "b", "str")]))
CLUSTER = (ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL)

TOPICS = [
    (1, {}),
    (2, {"retention.ms": "9223372036854775807", "retention.bytes": "-1", "cleanup.policy": "delete"}),
    (
        3,
        {
            "cleanup.policy": "delete,compact",
            "compression.type": "zstd",
            "max.compaction.lag.ms": "86400000",
            "max.message.bytes": "2097152",
            "message.timestamp.type": "CreateTime",
            "min.cleanable.dirty.ratio": "0.10",
            "min.compaction.lag.ms": "0",
            "min.insync.replicas": "2",
            "remote.storage.enable": "false",
            "retention.ms": "86400000",
            "segment.bytes": "1024",
            "segment.ms": "600000",
            "unclean.leader.election.enable": "false",
        },
    ),
]


class Requests(Secure, Flexible):
    """The administrator's connection, for the APIs that librdkafka lacks."""

    def __init__(self, cluster):
        super().__init__(cluster)
        assert self.bearer(cluster.token)[:2] == (0, "")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_secure(tmp_path_factory.mktemp("secure")) as cluster:
        yield cluster


def read_topic(cluster, name):
    """Return the number of replicas of each partition and the keys that are set, as Terraform's provider reads them."""
    partitions = cluster.admin.list_topics(name, WAIT).topics[name].partitions.values()
    (entries,) = succeed(cluster.admin.describe_configs([ConfigResource("topic", name)]))
    config = {key: entry.value for key, entry in entries.items() if entry.source == SET_ON_THE_TOPIC}
    return [len(partition.replicas) for partition in partitions], config


def acl(user, operation, resource, kind=AclBinding):
    return kind(*resource, f"User:{user}", "*", operation, AclPermissionType.ALLOW)


def read_acls(cluster, user):
    anything = (ResourceType.ANY, None, ResourcePatternType.ANY)
    return sorted(cluster.admin.describe_acls(acl(user, AclOperation.ANY, anything, AclBindingFilter)).result())


def read_quotas(requests, user):
    _, error, _, entries = requests.request(DESCRIBE_QUOTAS, [("user", 0, user)], True)
    assert error == 0
    return {key: value for _, values in entries for key, value in values}


def test_topics_acls_a_quota_and_a_scram_user_read_back(cluster, name):
    admin, requests = cluster.admin, Requests(cluster)
    topics = {f"{name}-{factor}": (factor, config) for factor, config in TOPICS}
    succeed(admin.create_topics([NewTopic(n, 2, factor, config=config) for n, (factor, config) in topics.items()]))
    prefix, group = (ResourceType.TOPIC, name, ResourcePatternType.PREFIXED), (ResourceType.GROUP, "*", CLUSTER[2])
    operations = [AclOperation.ALL, AclOperation.READ, AclOperation.CREATE, AclOperation.DESCRIBE_CONFIGS]
    acls = [acl(name, operation, prefix) for operation in operations]
    acls += [acl(name, AclOperation.READ, group), acl(name, AclOperation.IDEMPOTENT_WRITE, CLUSTER)]
    # The user does not exist yet.
    succeed(admin.create_acls(acls))
    quotas = {"producer_byte_rate": 4_000_000.0, "consumer_byte_rate": 8_000_000.0}
    changes = [(key, value, False) for key, value in quotas.items()]
    assert requests.request(ALTER_QUOTAS, [([("user", name)], changes)], False)[1] == [(0, None, [("user", name)])]
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8_192)
    succeed(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(name, info, b"secret")]))

    for topic, (factor, config) in topics.items():
        assert read_topic(cluster, topic) == ([factor, factor], config)
    assert read_acls(cluster, name) == sorted(acls)
    assert read_quotas(requests, name) == quotas
    (user,) = succeed(admin.describe_user_scram_credentials([name]))
    assert [(i.mechanism, i.iterations) for i in user.scram_credential_infos] == [(info.mechanism, 8_192)]
    cluster.write(f"{name}-1", [b"allowed"], **credentials(name, "secret", "SCRAM-SHA-256"))

    succeed(admin.delete_acls([acl(name, AclOperation.ALL, prefix, AclBindingFilter)]))
    assert read_acls(cluster, name) == sorted(acls[1:])
    requests.request(ALTER_QUOTAS, [([("user", name)], [("producer_byte_rate", 0.0, True)])], False)
    assert read_quotas(requests, name) == {"consumer_byte_rate": 8_000_000.0}
    deletion = [UserScramCredentialDeletion(name, info.mechanism)]
    succeed(admin.alter_user_scram_credentials(deletion))
    assert error_of(admin.describe_user_scram_credentials([name])).code() == KafkaError.RESOURCE_NOT_FOUND
    assert error_of(admin.alter_user_scram_credentials(deletion)).code() == KafkaError.RESOURCE_NOT_FOUND


def test_a_replaced_configuration_and_a_change_by_another_front_read_back(cluster, name):
    config = {"flush.ms": "5", "retention.bytes": "-1", "offload.enabled": "false"}
    succeed(cluster.admin.create_topics([NewTopic(name, 1, 3, config=config)]))
    config = {"retention.bytes": "-1", "min.insync.replicas": "2"}
    replaced = Requests(cluster).request(REPLACE_CONFIGS, [(2, name, list(config.items()))], False)
    assert replaced[1] == [(0, None, 2, name)]
    config["offload.enabled"] = "false"
    assert read_topic(cluster, name) == ([3], config)
    cluster.cli("topic", "alter", name, "--config", "retention.bytes=5000000")
    assert read_topic(cluster, name) == ([3], {**config, "retention.bytes": "5000000"})
    assert "annotation" not in cluster.cli("topic", "describe", name)


def test_an_acl_allows_only_its_operation(cluster, name):
    token, topic = cluster.user(name), (ResourceType.TOPIC, name, ResourcePatternType.LITERAL)
    user = AdminClient(cluster.config(credentials(name, token)))
    steps = [
        (AclOperation.CREATE, lambda: user.create_topics([NewTopic(name, 1)])),
        (AclOperation.ALTER, lambda: user.create_partitions([NewPartitions(name, 2)])),
        (AclOperation.DELETE, lambda: user.delete_topics([name])),
    ]
    for operation, request in steps:
        assert error_of(request()).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
        succeed(cluster.admin.create_acls([acl(name, operation, topic)]))
        succeed(request())


def test_all_on_the_cluster_gives_no_access_to_topics(cluster, name):
    cluster.create(name)
    user = AdminClient(cluster.config(credentials(name, cluster.user(name))))
    succeed(cluster.admin.create_acls([acl(name, AclOperation.ALL, CLUSTER)]))
    assert list(user.list_topics(timeout=WAIT).topics) == []
    assert error_of(user.delete_topics([name])).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    succeed(user.create_acls([acl(f"{name}-other", AclOperation.DESCRIBE, CLUSTER)]))


def test_a_weak_password_and_a_quota_that_is_not_enforced_are_refused(cluster, name):
    weak = UserScramCredentialUpsertion(name, ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 100), b"secret")
    assert error_of(cluster.admin.alter_user_scram_credentials([weak])).code() == KafkaError.UNACCEPTABLE_CREDENTIAL
    entries = [
        ([("client-id", name)], [("producer_byte_rate", 1.0, False)]),
        ([("user", None)], [("producer_byte_rate", 1.0, False)]),
        ([("user", name)], [("request_percentage", 50.0, False)]),
    ]
    results = Requests(cluster).request(ALTER_QUOTAS, entries, False)[1]
    assert [error for error, _, _ in results] == [KafkaError.INVALID_REQUEST] * 3
    assert name not in cluster.cli("user", "list")
