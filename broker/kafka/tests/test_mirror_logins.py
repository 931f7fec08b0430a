"""A mirror reads mocks of Amazon MSK and Azure Event Hubs, and a source with an outdated certificate."""

import json
import os
import socket
import ssl
import subprocess
import time
from contextlib import contextmanager

import pytest
from cluster import wait_until
from helpers import WAIT, start, start_secure
from mirroring import MIRROR, partitions, status, values
from secured_kafka import without_cluster
from source_mocks import FETCH, METADATA, REGION, ROLE, Aws, certificate, gateway, provider, tls


@pytest.fixture(autouse=True)
def _without_real_credentials(monkeypatch):
    for variable in [variable for variable in os.environ if variable.startswith("AWS_")]:
        monkeypatch.delenv(variable)


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    with start(tmp_path_factory.mktemp("source"), "--amqp=off", "--brokers=1") as source:
        source.create("orders")
        yield source


@pytest.fixture(scope="module")
def trusted(tmp_path_factory):
    return certificate(tmp_path_factory.mktemp("tls") / "trusted.crt", "subjectAltName=IP:127.0.0.1")


@contextmanager
def mirror(folder, address, *flags):
    with start(folder / "data", "--amqp=off", "--brokers=1", f"--mirror-from={address}", *flags) as target:
        wait_until("the mirror", lambda: bool(target.cli_json("mirror", "list")))
        yield target


def problem(target, text):
    """Wait for a problem whose message contains the text, and return it."""
    found = []

    def is_reported():
        found[:] = status(target)["problems"]
        return any(text in problem["message"] for problem in found)

    try:
        wait_until(f"a problem with {text!r}", is_reported)
    finally:
        print(found)
    return next(problem for problem in found if text in problem["message"])


def assert_copies(source, target):
    source.write("orders", ["new"])
    expected = values(source, "orders")
    wait_until("the copy", lambda: bool(partitions(target, "orders")) and values(target, "orders") == expected)


@pytest.mark.parametrize("identity", ["irsa", "agent"])
def test_msk_is_read_with_the_identity_of_a_pod_beyond_its_expiry(identity, source, trusted, tmp_path, monkeypatch):
    aws, token = Aws(), tmp_path / "token"
    token.write_text("outdated")
    service = provider(aws.sts, tls(trusted)) if identity == "irsa" else provider(aws.agent)
    with service as server, gateway(source, tls(trusted), aws.login) as msk:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", f"https://{server.address}")
        if identity == "irsa":
            monkeypatch.setenv("AWS_CA_BUNDLE", str(trusted))
            monkeypatch.setenv("AWS_ROLE_ARN", ROLE)
            monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(token))
        else:
            monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"http://{server.address}/v1/credentials")
            monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(token))
        with mirror(tmp_path, msk.address, f"--mirror-ca-file={trusted}", f"--mirror-aws-region={REGION}") as target:
            refusal = problem(target, "InvalidIdentityToken" if identity == "irsa" else "Identity: the status is 400")
            assert "outdated" not in refusal["message"]
            token.write_text(aws.pod_token)
            assert_copies(source, target)
            used = set(aws.used)
            wait_until("the sessions to expire", lambda: all(aws.keys[key][1] < time.time() for key in used))
            # The first record may answer a fetch that was already waiting.
            assert_copies(source, target)
            assert_copies(source, target)
            assert aws.used > used


def test_msk_is_read_with_static_keys_and_refuses_wrong_ones(source, trusted, tmp_path, monkeypatch):
    aws = Aws()
    aws.lifetime = 3_600
    keys = aws.issue(None)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", keys["AccessKeyId"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    (tmp_path / "id").write_text(keys["AccessKeyId"])
    (tmp_path / "secret").write_text(keys["SecretAccessKey"] + "\n")
    files = {"access-key-id-file": str(tmp_path / "id"), "secret-access-key-file": str(tmp_path / "secret")}
    with gateway(source, tls(trusted), aws.login) as msk:
        common = {"bootstrap-servers": [msk.address], "tls": {"ca-file": str(trusted)}}
        sources = [
            {"name": name, **common, "sasl": {"mechanism": "AWS_MSK_IAM", "aws": {"region": REGION, **more}}}
            for name, more in [("env", {}), ("files", files)]
        ]
        with start(tmp_path / "data", "--amqp=off", f"--set=broker.mirror-sources={json.dumps(sources)}") as target:
            target.cli("mirror", "create", MIRROR, "--source=env")
            problem(target, "cannot log in to the source: Access denied")
            target.cli("mirror", "delete", MIRROR, "--yes")
            target.cli("mirror", "create", MIRROR, "--source=files")
            assert_copies(source, target)
        monkeypatch.setenv("TIDEMILL_MIRROR_SOURCES", json.dumps(sources))
        checked = without_cluster("check", "--source=files")
        assert checked.returncode == 4 and "blocker: LoginMechanism: AWS_MSK_IAM" in checked.stdout, checked


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_version_1_certificate_is_trusted_once_it_is_pinned(version, source, trusted, tmp_path):
    old, pins = certificate(tmp_path / "old.crt"), tmp_path / "pins.crt"
    pins.write_text(trusted.read_text())
    with (
        gateway(source, tls(old, version)) as kafka,
        mirror(tmp_path, kafka.address, f"--mirror-pinned-file={pins}") as target,
    ):
        problem(target, '"CN=old" and is not pinned')
        pins.write_text(trusted.read_text() + old.read_text())
        assert_copies(source, target)


def test_a_refused_certificate_is_explained(source, tmp_path):
    faults = {
        "outdated X.509 version": certificate(tmp_path / "old.crt"),
        "no subject alternative name": certificate(tmp_path / "nameless.crt", "basicConstraints=CA:FALSE"),
        "it is a CA certificate": certificate(tmp_path / "root.crt", "basicConstraints=CA:TRUE"),
    }
    ca = tmp_path / "ca.crt"
    ca.write_text("".join(path.read_text() for path in faults.values()))
    with (
        gateway(source, tls(tmp_path / "old.crt")) as kafka,
        mirror(tmp_path, kafka.address, f"--mirror-ca-file={ca}") as target,
    ):
        for text, path in faults.items():
            kafka.tls = tls(path)
            assert "--mirror-pinned-file" in problem(target, text)["message"]


def test_the_listener_logs_what_to_reissue_for_a_version_1_client_certificate(tmp_path, capfd):
    old, log = certificate(tmp_path / "old.crt"), []
    with start_secure(tmp_path / "data", "--amqp=off") as cluster:
        context, (host, port) = ssl.create_default_context(cafile=cluster.ca), cluster.kafka.split(":")
        context.load_cert_chain(old, old.with_suffix(".key"))

        def is_logged():
            client = context.wrap_socket(socket.create_connection((host, port), WAIT), server_hostname=host)
            with client, pytest.raises(ssl.SSLError):
                client.recv(1)
            log.extend(capfd.readouterr())
            return "reissue it as version 3" in "".join(log)

        wait_until("the warning", is_logged)


def test_a_source_with_the_versions_of_event_hubs_is_too_old(source, tmp_path):
    with gateway(source, versions={METADATA: (0, 5), FETCH: (0, 6)}) as hubs, mirror(tmp_path, hubs.address) as target:
        found = problem(target, "Metadata up to version 5")
        assert found["reason"] == "SourceTooOld"
        assert "MirrorMaker" in found["message"]
        hubs.versions = {}
        assert_copies(source, target)


def test_a_command_finds_a_source_in_the_configuration_of_a_broker(source, trusted, tmp_path, monkeypatch):
    def check(*flags):
        command = [source.binary, "mirror", "check", *flags]
        return subprocess.run(command, capture_output=True, text=True, timeout=WAIT, check=False)

    with gateway(source, tls(trusted)) as kafka:
        direct = check(f"--from={kafka.address}", f"--mirror-pinned-file={trusted}")
        assert direct.returncode == 0, direct
        sources = [{"name": "old", "bootstrap-servers": [kafka.address], "tls": {"pinned-file": str(trusted)}}]
        (tmp_path / "broker.yaml").write_text(f"zone: a\nmirror-sources: {json.dumps(sources)}\n")
        assert "no mirror-sources" in check("--source=old").stderr
        assert check("--source=old", f"--broker-config={tmp_path / 'broker.yaml'}").stdout == direct.stdout
        monkeypatch.setenv("TIDEMILL_MIRROR_SOURCES", json.dumps(sources))
        assert check("--source=old").stdout == direct.stdout
        assert 'has only ["old"]' in check("--source=typo").stderr


def test_a_check_names_the_flag_of_credentials_that_it_cannot_use(source, trusted, tmp_path):
    empty, secret = tmp_path / "empty", tmp_path / "secret"
    empty.touch()
    secret.write_text("secret")
    with gateway(source, tls(trusted)) as kafka:
        oauth = [f"--mirror-oauth-token-url=https://{kafka.address}/token", "--mirror-oauth-client-id=app"]
        oauth += [f"--mirror-oauth-client-secret-file={secret}", f"--mirror-ca-file={trusted}"]
        for flags in [
            [f"--mirror-ca-file={tmp_path / 'missing'}"],
            [f"--mirror-ca-file={secret}"],
            [f"--mirror-pinned-file={secret}"],
            [f"--mirror-key-file={secret}", f"--mirror-cert-file={trusted}", f"--mirror-ca-file={trusted}"],
            ["--mirror-tls-server-name=a b", f"--mirror-ca-file={trusted}"],
            [f"--mirror-password-file={empty}", "--mirror-username=app"],
            [f"--mirror-token-file={empty}", f"--mirror-ca-file={trusted}"],
            [f"--mirror-oauth-ca-file={secret}", *oauth],
        ]:
            result = without_cluster("check", f"--from={kafka.address}", *flags)
            assert result.returncode in (1, 3) and flags[0].partition("=")[0] in result.stderr, result
