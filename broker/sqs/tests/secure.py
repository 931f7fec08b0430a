"""A cluster of `tidemill up --secure`, its users, and their clients."""

import base64
import hmac
import http.client
import os
import ssl
import subprocess
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from cluster import WAIT_LIMIT_SECONDS, free_addresses, wait_until
from support import BINARY


@dataclass
class User:
    name: str
    token: str

    @property
    def secret(self):
        return base64.urlsafe_b64encode(hmac.digest(self.token.encode(), b"sqs", "sha256")[:30]).decode()


@dataclass
class SecureCluster:
    data: Path
    log: Path
    grpc: str
    http: str
    sqs: str
    sessions: dict

    @property
    def ca_file(self):
        return str(self.data / "tls/ca.crt")

    @property
    def admin_token(self):
        return (self.data / "admin.token").read_text().strip()

    @property
    def environment(self):
        return os.environ | {"TIDEMILL_CA_FILE": self.ca_file, "TIDEMILL_TOKEN": self.admin_token}

    def run(self, *args):
        """Run the CLI without a terminal, whatever its exit status."""
        command = [BINARY, f"--server={self.grpc}", *args]
        options = {"input": "", "capture_output": True, "text": True, "timeout": WAIT_LIMIT_SECONDS}
        return subprocess.run(command, env=self.environment, check=False, **options)

    def cli(self, *args):
        finished = self.run(*args)
        assert finished.returncode == 0, finished.stderr
        return finished.stdout.strip()

    def metrics(self):
        context = ssl.create_default_context(cafile=self.ca_file)
        with closing(http.client.HTTPSConnection(self.http, context=context, timeout=WAIT_LIMIT_SECONDS)) as connection:
            connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {self.admin_token}"})
            return connection.getresponse().read().decode()

    def user(self, name, *grants, flags=()):
        allow = [f"--allow={grant}" for grant in grants]
        return User(name, self.cli("user", "create", name, *allow, *flags, "-o", "token"))

    def client(self, user, protocol="json", scheme="https", attempts=1, service="sqs", **config):
        config = Config(retries={"total_max_attempts": attempts, "mode": "standard"}, **config)
        return boto3.Session(botocore_session=self.sessions[protocol]).client(
            service,
            endpoint_url=f"{scheme}://{self.sqs}",
            verify=self.ca_file,
            aws_access_key_id=user.name,
            aws_secret_access_key=user.secret,
            config=config,
        )

    def connect(self, certificate=None):
        context = ssl.create_default_context(cafile=self.ca_file)
        if certificate:
            context.load_cert_chain(*certificate)
        return http.client.HTTPSConnection(self.sqs, context=context, timeout=WAIT_LIMIT_SECONDS)

    def sign(self, user, action, body, at=None, service="sqs"):
        """Return the headers of a JSON request. Without an action, they are those of a Query request."""
        headers = {"X-Amz-Target": f"AmazonSQS.{action}"} if action else {}
        request = AWSRequest("POST", f"https://{self.sqs}/", headers, body.encode())
        signer = SigV4Auth(Credentials(user.name, user.secret), service, "eu-north-1")
        signer.add_auth(request)
        if at:
            request.context["timestamp"] = at.strftime("%Y%m%dT%H%M%SZ")
            signer._modify_request_before_signing(request)
            text = signer.string_to_sign(request, signer.canonical_request(request))
            signer._inject_signature_to_request(request, signer.signature(text, request))
        return dict(request.headers)


@contextmanager
def start_secure(folder, sessions, *more_flags):
    grpc, web, sqs = free_addresses(3)
    secure = SecureCluster(folder / "data", folder / "log", grpc, web, sqs, sessions)
    flags = [f"--data-dir={secure.data}", f"--listen={grpc}", f"--http={web}", f"--sqs={sqs}", "--kafka=off"]
    flags += ["--bookies=1", "--set=broker.memory-bytes=128MiB", "--set=broker.internal-partitions=2"]
    command = [BINARY, "up", "--secure", *flags, *more_flags]
    variables = os.environ | {"TIDEMILL_LOG": "info"}
    with secure.log.open("w") as log, subprocess.Popen(command, stderr=log, env=variables) as process:
        try:
            wait_until("tidemill up", lambda: process.poll() is not None or "\nconsole: " in secure.log.read_text())
            assert process.returncode is None, secure.log.read_text()
            yield secure
        finally:
            process.terminate()
    assert process.returncode == 0
