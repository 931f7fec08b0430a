"""Chosen passwords, on a secure cluster whose Kafka listeners and management API accept them without TLS."""

import base64
import http.client
import json
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from cluster import CheckError, free_addresses
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)
from helpers import WAIT, credentials, start
from secured_kafka import as_user, write_error
from test_protocol import METADATA, SASL_HANDSHAKE, Connection, string
from test_security import ALL_TOPICS, SASL_AUTHENTICATE, SASL_AUTHENTICATION_FAILED, first_error, round_trip

PASSWORD = "pä ss.wo:rd.=,"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    (management,) = free_addresses(1)
    flags = ["--passwords-without-tls=kafka,amqp-management", "--amqp=off", f"--amqp-management={management}"]
    with start(tmp_path_factory.mktemp("passwords"), "--secure", "--brokers=2", *flags) as cluster:
        cluster.management = management
        yield cluster


@pytest.fixture
def user(cluster, name, tmp_path):
    """Return a function that runs `tidemill user` with a password."""

    def run(command, password, *flags):
        (tmp_path / "password").write_bytes(password.encode() + b"\n")
        return cluster.cli_json("user", command, name, f"--password-file={tmp_path / 'password'}", *flags)

    return run


def without_tls(name, password, mechanism):
    return {"security_protocol": "SASL_PLAINTEXT", "ssl_ca_location": None, **credentials(name, password, mechanism)}


def log_in(cluster, name, password):
    """Return the connection, or None if the password is refused."""
    connection, message = Connection(cluster.kafka), f"\0{name}\0{password}".encode()
    connection.call(SASL_HANDSHAKE, 1, string("PLAIN"))
    (error,) = struct.unpack_from(
        ">h", connection.call(SASL_AUTHENTICATE, 1, struct.pack(">i", len(message)) + message)
    )
    assert error in (0, SASL_AUTHENTICATION_FAILED)
    return None if error else connection


def management_status(cluster, authorization):
    with closing(http.client.HTTPConnection(cluster.management, timeout=WAIT)) as connection:
        connection.request("GET", "/api/queues", headers={"Authorization": authorization})
        return connection.getresponse().status


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_each_mechanism_with_and_without_tls(cluster, name, user, mechanism):
    cluster.create(name)
    created = user("create", PASSWORD, f"--allow=read,write:topic:{name}", f"--allow=read:group:{name}")
    assert "token" not in created
    round_trip(cluster, name, without_tls(name, PASSWORD, mechanism))
    cluster.write(name, [b"encrypted"], **credentials(name, PASSWORD, mechanism))
    assert "is wrong" in first_error(cluster, KafkaError._AUTHENTICATION, **without_tls(name, "other", mechanism))


def test_a_previous_token_works_with_each_mechanism(cluster, name):
    cluster.create(name)
    previous = cluster.cli_json("user", "create", name, f"--allow=write:topic:{name}")["token"]
    current = cluster.cli_json("user", "rotate", name, "--keep-previous=1h")["token"]
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]:
        for token in [previous, current]:
            cluster.write(name, [b"accepted"], **credentials(name, token, mechanism))


def test_a_password_of_the_admin_api_works_for_plain_and_the_management_api(cluster, name):
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8_192)
    upsertion = UserScramCredentialUpsertion(name, info, PASSWORD.encode())
    cluster.admin.alter_user_scram_credentials([upsertion])[name].result()
    assert log_in(cluster, name, PASSWORD)
    assert management_status(cluster, "Basic " + base64.b64encode(f"{name}:{PASSWORD}".encode()).decode()) == 200


def set_scram(cluster, name, mechanism, password):
    upsertion = UserScramCredentialUpsertion(name, ScramCredentialInfo(mechanism, 4_096), password.encode())
    cluster.admin.alter_user_scram_credentials([upsertion])[name].result()


def mechanisms(cluster, name):
    described = cluster.admin.describe_user_scram_credentials([name])[name].result()
    return [info.mechanism for info in described.scram_credential_infos]


def test_the_admin_api_ends_the_old_secret_for_every_mechanism(cluster, name):
    sha256, sha512 = ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512
    old = cluster.user(name)
    for new in ["first", "second"]:
        connection = log_in(cluster, name, old)
        set_scram(cluster, name, sha512, new)
        assert connection.is_closed()
        assert not log_in(cluster, name, old)
        assert mechanisms(cluster, name) == [sha512]
        set_scram(cluster, name, sha256, new)
        assert mechanisms(cluster, name) == [sha256, sha512]
        old = new
    cluster.admin.alter_user_scram_credentials([UserScramCredentialDeletion(name, sha512)])[name].result()
    described = cluster.cli_json("user", "describe", name)
    assert (described["passwordId"], described["credentialId"]) == (None, None)


def test_a_stored_admin_has_only_its_own_grants(cluster, name, tmp_path):
    cluster.create(name)
    (tmp_path / "password").write_text(PASSWORD)
    flags = ["admin", f"--password-file={tmp_path / 'password'}"]
    with pytest.raises(CheckError, match="is built in"):
        cluster.cli("user", "alter", *flags)
    with pytest.raises(KafkaException, match="is built in"):
        set_scram(cluster, "admin", ScramMechanism.SCRAM_SHA_512, PASSWORD)
    cluster.cli("user", "create", *flags, f"--allow=describe:topic:{name}")
    for secret, error in [(PASSWORD, "TOPIC_AUTHORIZATION_FAILED"), (cluster.token, None)]:
        assert write_error(as_user(cluster.kafka, "admin", secret), name) == error
    cluster.cli("user", "delete", "admin")
    assert cluster.cli_json("user", "describe", "admin")["grants"] == ["manage:cluster"]
    with pytest.raises(CheckError, match="is built in"):
        cluster.cli("user", "delete", "admin")


def test_without_tls_nothing_else_is_accepted(cluster):
    assert management_status(cluster, f"Bearer {cluster.token}") == 401
    anonymous = Connection(cluster.kafka)
    anonymous.send(METADATA, 4, ALL_TOPICS)
    assert anonymous.is_closed()


def test_a_password_ends_when_it_is_replaced_or_its_user_is_deleted(cluster, name, user):
    created = user("create", "first")
    first = log_in(cluster, name, "first")
    assert user("alter", "first") == created
    assert first.call(METADATA, 4, ALL_TOPICS)
    assert not log_in(cluster, name, "second")
    user("alter", "second")
    second = log_in(cluster, name, "second")
    assert first.is_closed()
    cluster.cli("user", "delete", name)
    user("create", "third")
    assert second.is_closed()
    assert not log_in(cluster, name, "second")


def test_a_token_outlasts_a_password(cluster, name, user):
    token = cluster.user(name)
    user("alter", PASSWORD)
    connection = log_in(cluster, name, PASSWORD)
    assert cluster.cli_json("user", "alter", name, "--remove-password")["passwordId"] is None
    assert connection.is_closed()
    assert log_in(cluster, name, token)


def test_clients_with_an_old_password_do_not_lock_out_the_others(cluster, name, user):
    user("create", PASSWORD)
    passwords = ["old", PASSWORD] * 150
    with ThreadPoolExecutor(len(passwords)) as pool:
        assert list(pool.map(lambda given: bool(log_in(cluster, name, given)), passwords)) == [False, True] * 150


def test_a_manifest_keeps_the_password_only_while_it_names_a_secret(cluster, name, user, tmp_path):
    def apply(**spec):
        head = {"apiVersion": "tidemill.dev/v1alpha1", "kind": "User", "metadata": {"name": name}}
        (tmp_path / "user.json").write_text(json.dumps({**head, "spec": {"clusterRef": {"name": "c"}, **spec}}))
        cluster.cli("apply", "-f", str(tmp_path / "user.json"))
        return cluster.cli_json("user", "describe", name)["passwordId"]

    assert apply(password={"secretName": "s"}) is None
    with pytest.raises(CheckError, match="is managed by"):
        user("alter", PASSWORD, "--allow=manage:cluster")
    stored = user("alter", PASSWORD)["passwordId"]
    assert apply(password={"secretName": "s"}, grants=["read:topic:a"]) == stored
    with pytest.raises(CheckError, match="cannot be combined"):
        apply(password={"secretName": "s"}, secretName="t")
    assert apply(serviceAccountName="app") is None
