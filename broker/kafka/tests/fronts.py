"""One secure cluster with every front, and a client that speaks all their protocols as one user."""

import base64
import http.client
import json
import ssl
import subprocess
from contextlib import closing, contextmanager
from urllib.parse import urlencode

import amqp
from cluster import free_addresses, wait_until
from helpers import BINARY, WAIT, credentials, start_secure

ARN = "arn:aws:{}:us-east-1:000000000000:{}"


@contextmanager
def start_fronts(data_dir):
    sqs, broker, management = free_addresses(3)
    flags = [f"--set=broker.sqs-listen={sqs}", f"--amqp={broker}", f"--amqp-management={management}"]
    with start_secure(data_dir, *flags) as cluster:
        cluster.sqs, cluster.amqp, cluster.management = sqs, broker, management
        yield cluster


class Client:
    """Its HTTP methods return the status and the body."""

    def __init__(self, cluster, name="admin", token=None):
        self.cluster, self.name, self.token = cluster, name, token or cluster.token
        self.kafka = credentials(name, self.token)

    @classmethod
    def of_new_user(cls, cluster, name, *flags):
        client = cls(cluster, name, cluster.user(name, *flags))
        wait_until("the user", lambda: client.rpc("Users/WhoAmI")[0] == 200)
        return client

    def connect(self, address):
        context = ssl.create_default_context(cafile=self.cluster.ca)
        return closing(http.client.HTTPSConnection(address, context=context, timeout=WAIT))

    def http(self, address, method, path, body=None, headers=None):
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json", **(headers or {})}
        with self.connect(address) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def rpc(self, method, **request):
        return self.http(self.cluster.servers[0], "POST", f"/tidemill.v1.{method}", json.dumps(request))

    def sqs(self, action, **request):
        headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
        return self.http(self.cluster.sqs, "POST", "/", json.dumps(request), headers)

    def sns(self, action, **request):
        form = urlencode({"Action": action, "Version": "2010-03-31", **request})
        return self.http(self.cluster.sqs, "POST", "/", form, {"Content-Type": "application/x-www-form-urlencoded"})

    def management(self, method, path, **request):
        login = base64.b64encode(f"{self.name}:{self.token}".encode()).decode()
        headers = {"Authorization": f"Basic {login}"}
        return self.http(self.cluster.management, method, f"/api/{path}", json.dumps(request), headers)

    def queue_url(self, name):
        return f"https://{self.cluster.sqs}/000000000000/{name}"

    @contextmanager
    def channel(self):
        tls = {"ca_certs": str(self.cluster.ca), "cert_reqs": ssl.CERT_REQUIRED, "server_hostname": "127.0.0.1"}
        with amqp.Connection(self.cluster.amqp, self.name, self.token, ssl=tls, read_timeout=WAIT) as connection:
            yield connection.channel()

    def cli(self, *args, text=""):
        command = [BINARY, f"--server={self.cluster.servers[0]}", f"--ca-file={self.cluster.ca}", *args]
        options = {"input": text, "capture_output": True, "text": True, "timeout": WAIT}
        return subprocess.run(command, env={"TIDEMILL_TOKEN": self.token}, check=False, **options)


def ok(response):
    """Return the body of a successful response."""
    status, body = response
    assert 200 <= status < 300, response
    return body
