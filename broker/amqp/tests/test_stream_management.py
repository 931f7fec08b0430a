"""The policies, definitions and grants of streams."""

import amqp
import pytest
from management_api import Api, has, start_secure
from streams import DURABLE, Reader, connect, declare, publish


@pytest.fixture
def api(cluster):
    return Api(cluster.amqp, cluster.management)


def test_a_policy_replaces_the_retention_until_it_is_deleted(cluster, api):
    def retention(name):
        config = cluster.cli_json("topic", "describe", f"logs--{name}")["config"]
        return config["retention.ms"], config["retention.bytes"]

    api.expect(201, "PUT vhosts/logs", {"default_queue_type": "stream"})
    with connect(api.amqp, virtual_host="logs") as channel:
        declare(channel, "earlier", {"x-max-age": "1h"})
        policy = {"pattern": ".*", "apply-to": "streams", "definition": {"max-age": "1D", "max-length-bytes": 5000}}
        api.expect(201, "PUT policies/logs/keep", policy)
        channel.queue_declare("later", **DURABLE)
        declare(channel, "earlier", {"x-max-age": "1h"})
    assert retention("earlier") == retention("later") == ("86400000", "5000")
    assert [(queue["type"], queue["policy"]) for queue in api.get("queues/logs")] == [("stream", "keep")] * 2
    api.expect(204, "PUT policies/logs/keep", policy | {"definition": {"max-age": "2D"}})
    assert retention("earlier") == ("172800000", "")
    api.expect(204, "DELETE policies/logs/keep")
    assert (retention("earlier"), retention("later")) == (("3600000", ""), ("-1", ""))


def test_definitions_carry_a_stream_and_its_binding(api):
    arguments = {"x-max-age": "7D", "x-max-length-bytes": 1 << 40}
    with connect(api.amqp, virtual_host="old-log") as channel:
        channel.queue_bind(declare(channel, "Audit:Log", arguments), "amq.topic", "#")
    api.expect(201, "PUT vhosts/new-log", {})
    api.expect(200, "POST definitions/new-log", api.get("definitions/old-log"))
    with connect(api.amqp, virtual_host="new-log") as channel:
        channel.basic_publish(amqp.Message("routed"), "amq.topic", "any")
        assert Reader(channel, declare(channel, "Audit:Log", arguments), "first").bodies(1) == ["routed"]
        has(api.get("queues/new-log/Audit%3ALog"), type="stream", messages=1, consumers=1)


def test_a_stream_needs_the_grants_of_a_queue(tmp_path):
    actions = [
        ("manage", lambda channel: declare(channel, "log")),
        ("write", lambda channel: publish(channel, "log", "secret")),
        ("read", lambda channel: Reader(channel, "log", "first").bodies(1)),
        ("manage", lambda channel: channel.queue_delete("log")),
    ]
    with start_secure(tmp_path) as create_user:
        users = {grant: create_user(grant, f"--allow={grant}:queue:log") for grant in ["manage", "write", "read"]}
        users["group"] = create_user("group", "--allow=all:group:log", "--allow=describe:topic:log")
        for needed, action in actions:
            for name in users.keys() - {needed}:
                with users[name].connect(confirm_publish=True) as connection, pytest.raises(amqp.AccessRefused):
                    action(connection.channel())
            with users[needed].connect(confirm_publish=True) as connection:
                action(connection.channel())
