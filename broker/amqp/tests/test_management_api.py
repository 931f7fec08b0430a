"""The management API: what it shares with RabbitMQ, and its grants, limits and view of several brokers."""

import json
from dataclasses import replace
from urllib.parse import quote

import pytest
from cluster import free_addresses, is_ready
from management_api import DURABLE, SCENARIOS, Api, connections, has, message, start_secure, taking, upload
from support import BINARY, BROKER_SETTINGS, background, start

PUBLISH = "POST exchanges/%2F/amq.default/publish"


@pytest.fixture
def api(cluster):
    return Api(cluster.amqp, cluster.management)


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_as_rabbitmq(api, scenario):
    scenario(api)


def test_a_page_of_another_site_is_refused(api):
    for headers in [{"Origin": "https://example.org"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}]:
        assert upload(api, "forged", **headers) == 403
        api.expect(403, "GET aliveness-test/%2F", headers=headers)
    api.expect(404, "GET queues/%2F/forged", headers={"Sec-Fetch-Site": "none"})


def test_bad_input_names_its_field_and_changes_nothing(api):
    arguments = {"x-max-length": 1, "x-overflow": "reject-publish"}
    api.expect(201, "PUT queues/%2F/kept", DURABLE | {"arguments": arguments})
    api.expect(200, PUBLISH, message("kept", "only"))
    for line, body, field in [
        ("PUT queues/%2F/never", {"durable": 1}, "durable"),
        ("PUT queues/%2F/never", {"exclusive": True}, "exclusive"),
        ("PUT queues/%2F/never", {"arguments": dict.fromkeys(range(129), 1)}, "arguments"),
        ("DELETE queues/%2F/kept?if-empty=yes", None, "if-empty"),
        ("POST queues/%2F/kept/get", taking("ack"), "ackmode"),
        ("POST queues/%2F/kept/get", taking(truncate=-1), "truncate"),
        (PUBLISH, None, "payload"),
        (PUBLISH, message("kept", "?", "base64"), "payload"),
        (PUBLISH, message("kept", priority=256), "priority"),
        (PUBLISH, message("kept", headers={"a": "x" * (128 << 10)}), "headers"),
        (PUBLISH, message("k" * 256), "routing_key"),
    ]:
        assert api.expect(400, line, body)["reason"].startswith(f"invalid {field}: expected")
    api.expect(400, PUBLISH, message("kept", "beyond the queue's limit"))
    api.expect(400, "POST definitions")
    api.expect(413, "PUT queues/%2F/never", {"node": "x" * (256 << 10)})
    api.expect(404, "GET queues/%2F/never")
    assert [got["payload"] for got in api.expect(200, "POST queues/%2F/kept/get", taking())] == ["only"]


def test_a_get_leaves_what_does_not_fit_in_its_response(api):
    api.expect(201, "PUT queues/%2F/bulky", DURABLE)
    for number in range(7):
        api.expect(200, PUBLISH, message("bulky", f'{number}"' + "{" * 900_000))
    for expected in ["01234", "56", ""]:
        assert "".join(got["payload"][0] for got in api.expect(200, "POST queues/%2F/bulky/get", taking())) == expected


def test_another_broker_sees_connections_and_failures(tmp_path):
    with start(tmp_path) as cluster:
        grpc, http, management = free_addresses(3)
        meta = json.loads((tmp_path / "up.json").read_text())["ports"]["meta-0"]
        command = [BINARY, "broker", "--name=broker-1", f"--meta=127.0.0.1:{meta}", "--max-copies=1"]
        command += [f"--listen={grpc}", f"--http={http}", f"--amqp-management-listen={management}"]
        with background(command + [f"--{setting}" for setting in BROKER_SETTINGS]) as broker:
            broker.wait_until("the second broker", lambda: is_ready(http))
            api = Api(cluster.amqp, management)
            connections(api)
            assert [0 < node["mem_used"] < node["mem_limit"] for node in api.get("nodes")] == [True, True]
            api.get("health/checks/node-is-quorum-critical")
            has(api.expect(503, "GET health/checks/ready-to-serve-clients"), reason="the broker has no AMQP listener")
            cluster.kill("broker-0")
            cluster.kill("bookie-0")
            api.shows("nodes", [{"running": False}, {"running": True}])
            for check in ["node-is-quorum-critical", "virtual-hosts"]:
                api.shows(f"health/checks/{check}", {"status": "failed"})


def test_grants_and_denials_are_checked_and_audited(tmp_path):
    with start_secure(tmp_path) as create_user:
        admin = create_user("root", "--allow=manage:cluster")
        viewer = create_user("viewer", "--allow=describe:cluster")
        denials = ["--deny=all:queue:secret", "--deny=all:exchange:secret"]
        app = create_user("app", "--allow=all:queue:*", "--allow=all:exchange:*", *denials)

        def changes(name):
            return [
                (201, f"PUT queues/%2F/{name}", DURABLE),
                (201, f"PUT exchanges/%2F/{name}", DURABLE),
                (201, f"POST bindings/%2F/e/{name}/q/{name}", {}),
                (200, f"POST exchanges/%2F/{name}/publish", message("")),
                (200, PUBLISH, message(name)),
                (200, f"POST queues/%2F/{name}/get", taking()),
                (204, f"DELETE queues/%2F/{name}/contents", None),
                (204, f"DELETE bindings/%2F/e/{name}/q/{name}/~", None),
                (204, f"DELETE exchanges/%2F/{name}", None),
                (204, f"DELETE queues/%2F/{name}", None),
            ]

        for step in changes("own"):
            app.expect(*step)
        for status, line, body in changes("secret"):
            for refused in [app, viewer]:
                refused.expect(401, line, body)
            admin.expect(status, line, body)
            assert "secret" not in str(
                [app.get(path) for path in ["queues?disable_stats=true", "exchanges", "bindings"]]
            )
        for path in ["queues/%2F/secret", "exchanges/%2F/secret", "nodes", "health/checks/alarms"]:
            app.expect(401, f"GET {path}")
        for path in ["feature-flags", "cluster-name", "health/checks/is-in-service", "aliveness-test/%2F"]:
            app.get(path)
            replace(app, password="wrong").expect(401, f"GET {path}")
        app.expect(400, PUBLISH, message("own", user_id="root"))

        with admin.connect() as first, app.connect() as second:
            first.channel(), second.channel()
            names = {found["user"]: quote(found["name"]) for found in viewer.get("connections")}
            assert [found["user"] for found in app.get("connections") + app.get("channels")] == ["app", "app"]
            app.expect(404, f"GET connections/{names['root']}")
            for refused in [app, viewer]:
                refused.expect(401, f"DELETE connections/{names['root']}")
                refused.expect(401, "DELETE connections/username/root")
            app.expect(204, f"DELETE connections/{names['app']}")
            assert [found["user"] for found in viewer.get("connections")] == ["root"]
            admin.expect(204, "DELETE connections/username/root")
            assert viewer.get("connections") == []

    log = (tmp_path / "logs/broker-0.log").read_text().splitlines()
    for operation in [
        "PutQueue",
        "DeleteExchange",
        "CreateBinding",
        "DeleteBinding",
        "GetMessages",
        "PurgeQueue",
        "CloseConnections",
    ]:
        for decision in ["allowed", "denied"]:
            assert any(operation in line and decision in line for line in log), (operation, decision)
