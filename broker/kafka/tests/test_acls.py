"""Denials, `User:*` and certificates' subjects, managed through Kafka's admin API."""

import pytest
from cluster import CheckError
from confluent_kafka import KafkaError
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)
from helpers import WAIT, credentials, error_of, poll_until, start_secure
from test_admin import succeed
from test_declarative import ALTER_QUOTAS, CLUSTER, Requests, read_quotas
from test_security import openssl

EVERY_ACL = AclBindingFilter(
    ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
)


def topics(prefix):
    return ResourceType.TOPIC, prefix, ResourcePatternType.PREFIXED


def acl(rule, user, resource, host="*"):
    effect, operation = rule.split()
    return AclBinding(*resource, f"User:{user}", host, AclOperation[operation], AclPermissionType[effect])


def listed(cluster):
    return sorted(cluster.admin.describe_acls(EVERY_ACL).result())


def issue(cluster, path, subject):
    """Return the files of a certificate from the cluster's CA, and of its key."""
    certificate, key = path.with_suffix(".crt"), path.with_suffix(".key")
    signer = ["-CA", cluster.ca, "-CAkey", cluster.ca.with_suffix(".key")]
    extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
    files = ["-newkey", "rsa:2048", "-noenc", "-keyout", key, "-out", certificate]
    openssl("req", "-x509", "-utf8", "-subj", subject, *files, *signer, *extensions)
    return certificate, key


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    with start_secure(tmp_path_factory.mktemp("secure")) as cluster:
        yield cluster


@pytest.fixture
def cluster(secure):
    yield secure
    for user in secure.cli("user", "list", "-o", "name").split():
        secure.cli("user", "delete", user, "--yes")


def test_a_pattern_leaves_out_a_denied_topic(cluster, name):
    login = credentials(name, cluster.user(name))
    for topic in (f"{name}-open", f"{name}-secret"):
        cluster.create(topic)
        cluster.write(topic, [b"record"])
    acls = [
        acl("ALLOW READ", "*", topics(name)),
        acl("ALLOW READ", "*", (ResourceType.GROUP, "*", ResourcePatternType.LITERAL)),
        acl("DENY READ", name, topics(f"{name}-secret")),
        acl("ALLOW READ", name, topics(f"{name}-secret")),
    ]
    succeed(cluster.admin.create_acls(acls))
    assert listed(cluster) == sorted(acls)
    with cluster.consumer(name, group_protocol="consumer", heartbeat_interval_ms=None, **login) as consumer:
        consumer.subscribe([f"^{name}.*"])
        poll_until([consumer], len)
        assert [partition.topic for partition in consumer.assignment()] == [f"{name}-open"]
    (deleted,) = succeed(cluster.admin.delete_acls([EVERY_ACL]))
    assert (sorted(deleted), listed(cluster)) == (sorted(acls), [])


def test_a_denial_for_one_host_is_refused_with_what_it_narrows(cluster):
    kept, narrowed = acl("ALLOW WRITE", "app", topics("a")), acl("ALLOW READ", "*", topics("a"))
    denial = acl("DENY READ", "app", topics("ab"), "192.0.2.1")
    results = cluster.admin.create_acls([kept, narrowed, denial])
    assert "invalid host" in str(results[denial].exception())
    assert "without the refused DENY READ" in str(results[narrowed].exception())
    assert listed(cluster) == [kept]


def test_a_denial_that_cannot_be_stored_is_refused_with_what_it_narrows(cluster, tmp_path):
    manifest = tmp_path / "user.yaml"
    manifest.write_text(
        "apiVersion: tidemill.dev/v1alpha1\nkind: User\nmetadata: {name: everyone}\n"
        "spec: {clusterRef: {name: main}, username: '*', grants: ['deny:all:topic:x*']}\n"
    )
    cluster.cli("apply", "-f", str(manifest))
    narrowed, denial = acl("ALLOW READ", "app", topics("a")), acl("DENY READ", "*", topics("ab"))
    results = cluster.admin.create_acls([narrowed, denial])
    assert "POLICY_VIOLATION" in str(results[denial].exception())
    assert "without the refused DENY READ" in str(results[narrowed].exception())
    assert listed(cluster) == [acl("DENY ALL", "*", topics("x"))]


def test_a_denial_for_everybody_leaves_administrators_able_to_remove_it(cluster, name):
    admin, deputy = (
        AdminClient(cluster.config(credentials(user, cluster.user(user, f"--allow={grant}"))))
        for user, grant in ((name, "manage:cluster"), ("deputy", "full:cluster:self"))
    )
    succeed(cluster.admin.create_acls([acl("DENY ALL", "*", CLUSTER)]))
    assert error_of(deputy.delete_acls([EVERY_ACL])).code() == KafkaError.CLUSTER_AUTHORIZATION_FAILED
    # The denial ends this connection's authentication before the grant is stored.
    succeed(admin.create_acls([acl("DENY ALL", "*", topics("a")), acl("ALLOW READ", "app", topics("b"))]))
    with pytest.raises(CheckError, match="stands for all users"):
        cluster.cli("user", "rotate", "*", "--yes")


def test_a_subject_is_matched_as_a_whole(cluster, name, tmp_path):
    def visible(subject):
        certificate, key = issue(cluster, tmp_path / "client", subject)
        files = {"ssl_key_location": str(key), "ssl_certificate_location": str(certificate)}
        login = {**dict.fromkeys(cluster.login), "security_protocol": "SSL", **cluster.trust, **files}
        return list(AdminClient(cluster.config(login)).list_topics(timeout=WAIT).topics)

    cluster.create(name)
    subject = r"CN=app,O=Shop\, Inc."
    acls = [acl("ALLOW DESCRIBE", subject, topics(name))]
    succeed(cluster.admin.create_acls(acls))
    requests = Requests(cluster)
    requests.request(ALTER_QUOTAS, [([("user", subject)], [("producer_byte_rate", 1e6, False)])], False)
    assert (listed(cluster), read_quotas(requests, subject)) == (acls, {"producer_byte_rate": 1e6})
    cluster.user("app", "--certificate=app")
    assert (visible("/O=Shop, Inc./CN=app"), visible("/O=Bank/CN=app")) == ([name], [])
    other = acl("ALLOW READ", "CN=app,O=Bank", topics(name))
    assert "expected User:app" in error_of(cluster.admin.create_acls([other])).str()
