"""A mirror logs in to a real Kafka: with OAuth from a mock issuer, and with passwords without TLS."""

import base64
import json
import time
from urllib.parse import unquote_plus

import pytest
from cluster import free_addresses, wait_until
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion
from mirroring import foreign_cluster
from programs import POMS, kafka_broker, kafka_jar, run
from source_mocks import certificate, openssl, provider, tls
from test_mirror_logins import assert_copies, mirror, problem

SECURITY = "org.apache.kafka.common.security"
SECRET = "s3cret+/:%"


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Issuer:
    def __init__(self, folder):
        self.certificate = certificate(folder / "issuer.crt", "subjectAltName=IP:127.0.0.1")
        self.key, self.keys, self.expires = folder / "issuer.key", folder / "keys.json", 0
        modulus = bytes.fromhex(openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().partition("=")[2])
        self.keys.write_text(json.dumps({"keys": [{"kty": "RSA", "kid": "1", "e": "AQAB", "n": encoded(modulus)}]}))

    def respond(self, authorization, form):
        client = [unquote_plus(p) for p in base64.b64decode(authorization.removeprefix("Basic ")).decode().split(":")]
        if client != ["mirror", SECRET] or form["grant_type"] != "client_credentials":
            return 401, '{"error": "invalid_client"}'
        now = int(time.time())
        self.expires = now + 7
        claims = {"sub": "mirror", "iss": "mock", "aud": form["audience"], "scope": form["scope"], "iat": now}
        parts = {"alg": "RS256", "kid": "1"}, {**claims, "exp": self.expires}
        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        signature = openssl("dgst", "-sha256", "-sign", self.key, data=signed.encode())
        return 200, json.dumps({"access_token": f"{signed}.{encoded(signature)}", "expires_in": 6})


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    folder, (secure, plain) = tmp_path_factory.mktemp("kafka"), free_addresses(2)
    issuer, pinned, store = Issuer(folder), certificate(folder / "broker.crt"), folder / "store.pem"
    store.write_text((folder / "broker.key").read_text() + pinned.read_text())
    oauth, passwords = "listener.name.oauth.oauthbearer.sasl", "listener.name.passwords"
    protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OAUTH:SASL_SSL,PASSWORDS:SASL_PLAINTEXT"
    config = {
        "listener.security.protocol.map": protocols,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": store,
        "connections.max.reauth.ms": 60_000,
        "sasl.oauthbearer.jwks.endpoint.url": issuer.keys.as_uri(),
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "mock",
        "sasl.oauthbearer.clock.skew.seconds": 0,
        "listener.name.oauth.sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{oauth}.jaas.config": f"{SECURITY}.oauthbearer.OAuthBearerLoginModule required;",
        f"{oauth}.server.callback.handler.class": "PoolValidator",
        f"{passwords}.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        f"{passwords}.plain.sasl.jaas.config": f'{SECURITY}.plain.PlainLoginModule required user_mirror="{SECRET}";',
        f"{passwords}.scram-sha-512.sasl.jaas.config": f"{SECURITY}.scram.ScramLoginModule required;",
    }
    run(["javac", "-cp", kafka_jar("4.4"), "-d", folder / "plugins", POMS / "PoolValidator.java"])
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.keys.as_uri()}")
        with kafka_broker(folder, "4.4", config, f"OAUTH://{secure}", f"PASSWORDS://{plain}") as address:
            source = foreign_cluster(address)
            source.issuer, source.pinned, source.secure, source.plain = issuer, pinned, secure, plain
            source.create("orders")
            scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4_096)
            user = UserScramCredentialUpsertion("mirror", scram, SECRET.encode())
            source.admin.alter_user_scram_credentials([user])["mirror"].result()
            yield source


def test_client_credentials_and_extensions_outlast_their_tokens(source, tmp_path):
    issuer, secret = source.issuer, tmp_path / "secret"
    secret.write_text("wrong")
    with provider(issuer.respond, tls(issuer.certificate)) as server:
        flags = [
            f"--mirror-pinned-file={source.pinned}",
            f"--mirror-oauth-token-url=https://{server.address}/token",
            f"--mirror-oauth-ca-file={issuer.certificate}",
            "--mirror-oauth-client-id=mirror",
            f"--mirror-oauth-client-secret-file={secret}",
            "--mirror-oauth-scope=read describe",
            "--mirror-oauth-audience=kafka",
            "--mirror-sasl-extension=logicalCluster=lkc-1",
        ]
        with mirror(tmp_path, source.secure, *flags) as target:
            problem(target, "invalid_client")
            secret.write_text(SECRET)
            problem(target, "identityPoolId")
        with mirror(tmp_path, source.secure, *flags, "--mirror-sasl-extension=identityPoolId=pool-1") as target:
            assert_copies(source, target)
            expires = issuer.expires
            wait_until("the sessions to expire", lambda: time.time() > expires)
            # The first record may answer a fetch that was already waiting.
            assert_copies(source, target)
            assert_copies(source, target)


@pytest.mark.parametrize("flags", [[], ["--mirror-sasl=PLAIN", "--mirror-allow-plaintext"]], ids=["SCRAM", "PLAIN"])
def test_passwords_work_without_tls(flags, source, tmp_path):
    file = tmp_path / "password"
    file.write_text("wrong")
    with mirror(tmp_path, source.plain, "--mirror-username=mirror", f"--mirror-password-file={file}", *flags) as target:
        problem(target, "SASL_AUTHENTICATION_FAILED")
        file.write_text(SECRET)
        assert_copies(source, target)
