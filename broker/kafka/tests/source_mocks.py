"""Loopback mocks of managed Kafka services and their identity providers. All keys are dummies."""

import base64
import json
import socket
import ssl
import struct
import subprocess
import threading
import time
import uuid
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler
from socketserver import StreamRequestHandler, ThreadingTCPServer
from urllib.parse import parse_qsl, urlsplit

from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

FETCH, METADATA, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 1, 3, 17, 18, 36
SASL_AUTHENTICATION_FAILED = 58
REGION, ROLE = "eu-west-1", "arn:aws:iam::000000000000:role/mirror"


def openssl(*args, data=b""):
    return subprocess.run(["openssl", *args], input=data, capture_output=True, check=True).stdout


def certificate(path, *extensions):
    """Write a self-signed certificate, and its key beside it. Without extensions it has X.509 version 1."""
    options = [f"-addext={extension}" for extension in extensions]
    if not extensions and b"-x509v1" in subprocess.check_output(["openssl", "req", "-help"], stderr=subprocess.STDOUT):
        options = ["-x509v1"]
    files = ["-config", "/dev/null", "-keyout", path.with_suffix(".key"), "-out", path]
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={path.stem}", *files, *options)
    assert (b"Version: 1 " in openssl("x509", "-text", "-in", path)) == (not extensions)
    return path


def tls(path, version=ssl.TLSVersion.TLSv1_3):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path, path.with_suffix(".key"))
    context.maximum_version = version
    return context


class Server(ThreadingTCPServer):
    daemon_threads = True

    def finish_request(self, request, client_address):
        # Clients refuse certificates, and are stopped in the middle of requests.
        with suppress(ssl.SSLError, ConnectionError):
            stream = self.tls.wrap_socket(request, server_side=True) if self.tls else request
            with stream:
                super().finish_request(stream, client_address)


@contextmanager
def serving(handler, context, **attributes):
    with Server(("127.0.0.1", 0), handler) as server:
        vars(server).update(attributes, tls=context, address=f"127.0.0.1:{server.server_address[1]}")
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield server
        finally:
            server.shutdown()


def read_frame(stream):
    return stream.read(int.from_bytes(stream.read(4)))


def sized(data, width):
    return len(data).to_bytes(width) + data


class Gateway(StreamRequestHandler):
    def handle(self):
        host, port = self.server.backend.split(":")
        real, own = (host.encode() + number.to_bytes(4) for number in (int(port), self.server.server_address[1]))
        self.expires = 0 if self.server.login else float("inf")
        with socket.create_connection((host, port)) as backend, backend.makefile("rb") as responses:
            while request := read_frame(self.rfile):
                api, body = int.from_bytes(request[:2]), request[10 + int.from_bytes(request[8:10]) :]
                if api == SASL_HANDSHAKE:
                    assert body[2:] == b"OAUTHBEARER"
                    response = bytes(6)
                elif api == SASL_AUTHENTICATE:
                    response = self.authenticate(body[4:].decode())
                elif api != API_VERSIONS and time.time() > self.expires:
                    return
                else:
                    backend.sendall(sized(request, 4))
                    response = read_frame(responses)[4:].replace(real, own)
                self.wfile.write(
                    sized(request[4:8] + (self.versions(response) if api == API_VERSIONS else response), 4)
                )

    def versions(self, response):
        offered = {api: (oldest, newest) for api, oldest, newest in struct.iter_unpack(">hhh", response[6:])}
        offered |= {SASL_HANDSHAKE: (1, 1), SASL_AUTHENTICATE: (1, 1), **self.server.versions}
        ranges = (struct.pack(">hhh", api, *versions) for api, versions in offered.items())
        return struct.pack(">hi", 0, len(offered)) + b"".join(ranges)

    def authenticate(self, message):
        self.expires = self.server.login(message.removeprefix("n,,\x01auth=Bearer ").removesuffix("\x01\x01"))
        if (left := int(1000 * (self.expires - time.time()))) > 0:
            return struct.pack(">hhiq", 0, -1, 0, left)
        return (
            SASL_AUTHENTICATION_FAILED.to_bytes(2) + sized(f"[{uuid.uuid4()}]: Access denied".encode(), 2) + bytes(12)
        )


def gateway(backend, context=None, login=None, versions=None):
    """Put TLS, a login and other API versions in front of one broker. `login` returns when a token's session ends."""
    return serving(Gateway, context, backend=backend.kafka, login=login, versions=versions or {})


class Provider(BaseHTTPRequestHandler):
    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
        status, body = self.server.respond(self.headers["Authorization"], form)
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def do_GET(self):
        self.do_POST()


def provider(respond, context=None):
    """Serve HTTP. `respond` takes the Authorization header and the form, and returns a status and a body."""
    return serving(Provider, context, respond=respond)


class Aws:
    """STS, the agent of EKS Pod Identity, and MSK's check of a token."""

    def __init__(self):
        self.keys, self.used, self.pod_token, self.lifetime = {}, set(), "pod-token", 3

    def issue(self, token):
        key, expires = f"DUMMY{uuid.uuid4().hex}", time.time() + self.lifetime
        self.keys[key] = Credentials(key, f"dummy/{key}", token), expires
        expiration = datetime.fromtimestamp(expires, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        return {"AccessKeyId": key, "SecretAccessKey": f"dummy/{key}", "Expiration": expiration}

    def agent(self, authorization, _form):
        if authorization != self.pod_token:
            return 400, "invalid token"
        return 200, json.dumps({**self.issue("a+b/c=="), "Token": "a+b/c==", "AccountId": "000000000000"})

    def sts(self, _authorization, form):
        action = "AssumeRoleWithWebIdentity"
        expected = {"Action": action, "Version": "2011-06-15", "RoleArn": ROLE, "RoleSessionName": "tidemill"}
        if form != {**expected, "WebIdentityToken": self.pod_token}:
            return 400, "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error><RequestId/></ErrorResponse>"
        fields = "\n".join(f"<{k}>{v}</{k}>" for k, v in {**self.issue("a+b/c=="), "SessionToken": "a+b/c=="}.items())
        result = f"<{action}Result><Audience>sts</Audience>\n<Credentials>{fields}</Credentials></{action}Result>"
        namespace = "https://sts.amazonaws.com/doc/2011-06-15/"
        return 200, f'<{action}Response xmlns="{namespace}">{result}<ResponseMetadata/></{action}Response>'

    def login(self, token):
        """Let botocore sign the same request for the same time, and compare every parameter. Nothing is sent."""
        assert "=" not in token
        endpoint, _, query = base64.urlsafe_b64decode(token + "==").decode().partition("?")
        assert endpoint == f"https://kafka.{REGION}.amazonaws.com/"
        given = dict(parse_qsl(query))
        del given["User-Agent"]
        credentials, expires = self.keys[given["X-Amz-Credential"].partition("/")[0]]
        signer = SigV4QueryAuth(credentials, "kafka-cluster", REGION, expires=900)
        request = AWSRequest("GET", endpoint, params={"Action": "kafka-cluster:Connect"})
        request.context["timestamp"] = given["X-Amz-Date"]
        signer._modify_request_before_signing(request)
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        if given != {**dict(parse_qsl(urlsplit(request.url).query)), "X-Amz-Signature": signature}:
            return 0
        self.used.add(credentials.access_key)
        return min(expires, datetime.fromisoformat(given["X-Amz-Date"]).timestamp() + 900)
