"""A client of the management API, and scenarios that must pass on both Tidemill and RabbitMQ."""

import json
import os
from base64 import b64encode
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from urllib.parse import quote

import amqp
import pytest
from cluster import WAIT_LIMIT_SECONDS, free_addresses, is_ready, wait_until
from support import BINARY, BROKER_SETTINGS, background, run

DURABLE = {"durable": True}


@dataclass
class Api:
    """The two listeners of a server, as one user reaches them."""

    amqp: str
    management: str
    user: str = "guest"
    password: str = "guest"
    location: str | None = None

    def request(self, line, body=None, headers=()):
        """Return the status and the parsed body of the response."""
        method, path = line.split(" ")
        login = b64encode(f"{self.user}:{self.password}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"} | dict(headers)
        with closing(HTTPConnection(self.management, timeout=WAIT_LIMIT_SECONDS)) as connection:
            connection.request(method, f"/api/{path}", json.dumps(body) if isinstance(body, dict) else body, headers)
            response = connection.getresponse()
            self.location = response.getheader("Location")
            return response.status, json.loads(response.read() or "null")

    def expect(self, status, line, body=None, headers=()):
        found, document = self.request(line, body, headers)
        assert found == status, (line, document)
        return document

    def get(self, path):
        return self.expect(200, f"GET {path}")

    def shows(self, path, expected):
        """Wait for these fields. RabbitMQ updates its statistics only every few seconds."""
        wait_until(f"{expected} at {path}", lambda: narrowed(self.request(f"GET {path}")[1], expected) == expected)

    @contextmanager
    def connect(self, **options):
        connection = amqp.Connection(self.amqp, self.user, self.password, **options)
        connection.connect()
        try:
            yield connection
        finally:
            connection.collect()


@contextmanager
def start_secure(folder):
    """Run a cluster that checks grants. Return a function that creates a user and returns its `Api`."""
    grpc, http, *listeners = free_addresses(4)
    command = [BINARY, "up", "--processes", "--secure", "--passwords-without-tls=amqp,amqp-management"]
    command += [f"--data-dir={folder}", "--brokers=1", "--bookies=1", f"--listen={grpc}", f"--http={http}"]
    command += ["--kafka=off", "--sqs=off", f"--amqp={listeners[0]}", f"--amqp-management={listeners[1]}"]
    ca_file = folder / "tls/ca.crt"

    def cli(*args, **options):
        login = {"TIDEMILL_CA_FILE": str(ca_file), "TIDEMILL_TOKEN": (folder / "admin.token").read_text().strip()}
        return run([BINARY, f"--server={grpc}", *args], env=os.environ | login, **options)

    def create_user(name, *grants):
        password = f"password-of-{name}"
        cli("user", "create", name, *grants, "--password-file=-", input=password)
        return Api(*listeners, name, password)

    create_user.cli = cli

    with background(command + [f"--set=broker.{setting}" for setting in BROKER_SETTINGS]) as up:
        try:
            up.wait_until("the cluster", lambda: is_ready(http, ca_file))
            yield create_user
        finally:
            up.process.terminate()
            up.process.wait()


def narrowed(found, expected):
    """Return `found` without the fields that `expected` does not have."""
    if isinstance(found, dict) and isinstance(expected, dict):
        return {name: narrowed(found[name], value) for name, value in expected.items() if name in found}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return [narrowed(*pair) for pair in zip(found, expected, strict=True)]
    return found


def has(found, **fields):
    assert {name: found[name] for name in fields} == fields


def message(key, payload="", encoding="string", **properties):
    return {"routing_key": key, "payload": payload, "payload_encoding": encoding, "properties": properties}


def taking(mode="ack_requeue_false", **options):
    return {"count": 10, "ackmode": mode, "encoding": "auto"} | options


def queues_and_exchanges(api):
    queue, exchange = "queues/%2F/http%3Aa%2Fb", "exchanges/%2F/http%3Ax"
    unknown = {"team": "a", "nested": {"b": [1, 2.5, True]}}
    for path, body in [
        (queue, DURABLE | {"arguments": {"x-queue-type": "classic", "x-max-length": 5} | unknown}),
        (queue, DURABLE | {"arguments": {"x-queue-type": "quorum"}}),
        (queue, DURABLE | {"arguments": {"x-queue-type": "stream", "x-max-age": "7D"} | unknown}),
        (exchange, DURABLE | {"type": "topic", "internal": True, "arguments": {"alternate-exchange": "a:b"} | unknown}),
    ]:
        api.expect(201, f"PUT {path}", body)
        api.expect(204, f"PUT {path}", body)
        api.expect(204, f"PUT {path}", body | {"arguments": body["arguments"] | {"team": "b"}})
        api.expect(400, f"PUT {path}", body | {"durable": False})
        has(api.get(path), vhost="/", auto_delete=False, **body)
        assert "messages" not in api.get(f"{path}?disable_stats=true")
        api.expect(204, f"DELETE {path}")
        api.expect(404, f"GET {path}")
        api.expect(404, f"DELETE {path}")
    api.expect(201, f"PUT {exchange}", {})
    has(api.get(exchange), name="http:x", type="direct", durable=False)
    has(api.get("exchanges/%2F/amq.default"), name="", type="direct", durable=True)
    has(api.get("exchanges/%2F/amq.match"), type="headers")
    api.expect(401, "DELETE exchanges/%2F/amq.topic")
    api.expect(401, "PUT queues/%2F/amq.mine", DURABLE)
    api.expect(400, f"PUT {queue}", {"arguments": {"x-max-length": "many"}})


def bindings(api):
    api.expect(201, "PUT exchanges/%2F/from%3A", {"type": "topic"})
    api.expect(201, "PUT queues/%2F/to%3A", DURABLE)
    api.expect(201, "PUT queues/%2F/to-log", DURABLE | {"arguments": {"x-queue-type": "stream"}})
    for kind, name in [("queue", "to:"), ("queue", "to-log"), ("exchange", "amq.fanout")]:
        parent, created = f"bindings/%2F/e/from%3A/{kind[0]}", []
        for key, arguments in [("", {}), ("a.#~ b/*_-é+", {}), ("k", {"a": 1}), ("k", {"a": "1"})]:
            body = {"routing_key": key, "arguments": arguments}
            api.expect(201, f"POST {parent}/{quote(name)}", body)
            created.append(f"{parent}/{api.location}")
            has(api.get(created[-1]), source="from:", destination=name, destination_type=kind, **body)
        assert [api.get(path)["properties_key"] for path in created[:2]] == ["~", "a.%23%7E+b%2F%2A_-%C3%A9%2B"]
        for path in ["bindings", "bindings/%2F", "exchanges/%2F/from%3A/bindings/source", f"{parent}/{quote(name)}"]:
            assert sum(binding["source"] == "from:" for binding in api.get(path)) == 4
        api.expect(400, "DELETE exchanges/%2F/from%3A?if-unused=true")
        for path in created:
            api.expect(204, f"DELETE {path}")
            api.expect(404, f"DELETE {path}")
    (implicit,) = api.get("queues/%2F/to%3A/bindings")
    has(implicit, source="", routing_key="to:", properties_key="to%3A")
    api.expect(404, "POST bindings/%2F/e/from%3A/q/missing", {})
    assert api.get("exchanges/%2F/missing/bindings/source") == []


def messages(api):
    publish, get = "POST exchanges/%2F/amq.default/publish", "POST queues/%2F/inbox/get"
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "rejected"}
    api.expect(201, "PUT queues/%2F/rejected", DURABLE)
    api.expect(201, "PUT queues/%2F/inbox", DURABLE | {"arguments": dead_letters})
    properties = {"delivery_mode": 2, "headers": {"a": [1, "b"]}, "timestamp": 7, "type": "t", "user_id": "guest"}
    for body in [message("inbox", "héllo"), message("inbox", "/w==", "base64", **properties)]:
        assert api.expect(200, publish, body) == {"routed": True}
    assert api.expect(200, "POST exchanges/%2F/amq.direct/publish", message("nobody")) == {"routed": False}
    api.expect(404, "POST exchanges/%2F/missing/publish", message("inbox"))
    api.expect(400, publish, message("inbox", encoding="hex"))
    api.expect(400, "DELETE queues/%2F/inbox?if-empty=true")

    first, second = api.expect(200, get, taking("ack_requeue_true", truncate=3))
    has(first, payload="hé", payload_bytes=6, payload_encoding="string", properties=[], message_count=1)
    has(second, payload="/w==", payload_encoding="base64", properties=properties, exchange="", redelivered=False)
    (first,) = api.expect(200, get, taking(count="1"))
    has(first, payload="héllo", routing_key="inbox", redelivered=True)
    assert len(api.expect(200, get, taking("reject_requeue_false"))) == 1
    assert api.expect(200, get, taking()) == []
    api.shows("queues/%2F/rejected", {"messages": 1})
    api.expect(204, "DELETE queues/%2F/rejected/contents")
    assert api.expect(200, "POST queues/%2F/rejected/get", taking()) == []
    api.expect(404, "POST queues/%2F/missing/get", taking())


def connections(api):
    api.expect(201, "PUT queues/%2F/watched", DURABLE)
    api.expect(200, "POST exchanges/%2F/amq.default/publish", message("watched"))
    with api.connect(client_properties={"connection_name": "worker"}) as connection:
        channel = connection.channel()
        channel.confirm_select()
        channel.basic_qos(0, 7, False)
        channel.basic_consume("watched", "mine", callback=lambda _: None)
        consumer = {"consumer_tag": "mine", "prefetch_count": 7, "ack_required": True, "active": True}
        consumer |= {"queue": {"name": "watched", "vhost": "/"}, "channel_details": {"number": 1}}
        api.shows("queues/%2F/watched", {"consumer_details": [consumer]})
        (listed,) = [found for found in api.get("consumers/%2F") if found["consumer_tag"] == "mine"]
        path = f"connections/{quote(listed['channel_details']['connection_name'])}"
        own = {"user": api.user, "vhost": "/", "state": "running"}
        port = connection.sock.getsockname()[1]
        api.shows(path, own | {"channels": 1, "peer_port": port, "user_provided_name": "worker", "ssl": False})
        state = own | {"confirm": True, "prefetch_count": 7, "messages_unacknowledged": 1, "consumer_count": 1}
        api.shows(f"channels/{quote(listed['channel_details']['name'])}", state)
        api.expect(400, "DELETE queues/%2F/watched?if-unused=true")
        channel.basic_cancel("mine")
        connection.channel().close()
        api.shows(f"{path}/channels", [{"consumer_count": 0}])

        api.expect(204, f"DELETE {path}", headers={"X-Reason": "maintenance"})
        with pytest.raises(amqp.ConnectionForced, match="maintenance"):
            connection.drain_events(WAIT_LIMIT_SECONDS)
    api.shows("queues/%2F/watched", {"messages_ready": 1})
    api.expect(404, "DELETE connections/missing")


def health(api):
    checks = ["alarms", "local-alarms", "virtual-hosts", "node-is-quorum-critical", "is-in-service"]
    checks += ["ready-to-serve-clients", "protocol-listener/amqp091", f"port-listener/{api.amqp.split(':')[1]}"]
    for path in ["aliveness-test/%2F", "healthchecks/node", *(f"health/checks/{check}" for check in checks)]:
        has(api.get(path), status="ok")
    has(api.expect(503, "GET health/checks/port-listener/1"), status="failed", missing=1)
    has(api.expect(503, "GET health/checks/protocol-listener/mqtt"), status="failed", missing=["mqtt"])
    api.expect(400, "GET health/checks/port-listener/x")
    overview = api.get("overview")
    assert api.get("cluster-name") == {"name": overview["cluster_name"]}
    api.shows("nodes", [{"name": overview["node"], "running": True, "mem_alarm": False, "disk_free_alarm": False}])


def start_of_nservicebus(api):
    """The transport checks the version and a feature flag, and lifts the delivery limit of its queue."""
    with api.connect() as connection:
        version = connection.server_properties["version"]
    assert version.startswith("4.2.")
    has(api.get("overview"), rabbitmq_version=version, disable_stats=False)
    assert {flag["name"]: flag["state"] for flag in api.get("feature-flags")}["stream_queue"] == "enabled"
    api.expect(201, "PUT queues/%2F/Sales", DURABLE | {"arguments": {"x-queue-type": "quorum"}})
    api.shows("queues/%2F/Sales", {"delivery_limit": 20, "effective_policy_definition": {}})
    definition = {"delivery-limit": -1}
    policy = {"pattern": "Sales", "apply-to": "quorum_queues", "priority": 100, "definition": definition}
    api.expect(201, "PUT policies/%2F/nsb", policy)
    lifted = {"delivery_limit": "unlimited", "policy": "nsb", "effective_policy_definition": definition}
    api.shows("queues/%2F/Sales", lifted)


def upload(api, queue, **headers):
    """Import a queue as a form, and return the status."""
    file = json.dumps({"queues": [{"vhost": "/", "name": queue, "auto_delete": False, "arguments": {}} | DURABLE]})
    form = f'--b\r\nContent-Disposition: form-data; name="file"; filename="d.json"\r\n\r\n{file}\r\n--b--\r\n'
    return api.request("POST definitions", form, {"Content-Type": "multipart/form-data; boundary=b"} | headers)[0]


def form_upload(api):
    assert upload(api, "uploaded") < 300
    has(api.get("queues/%2F/uploaded"), durable=True)


SCENARIOS = [queues_and_exchanges, bindings, messages, connections, health, start_of_nservicebus, form_upload]
