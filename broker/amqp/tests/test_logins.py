"""Users from RabbitMQ. `rabbitmq_definitions.json` is what RabbitMQ 4.2 exported after `logins.set_up`."""

import json
from dataclasses import replace
from pathlib import Path

import amqp
import logins
import pytest
from cluster import WAIT_LIMIT_SECONDS
from logins import EVERYTHING, OPERATIONS, connects, hashed, login
from management_api import DURABLE, has, message, start_secure, taking

EXPORT = json.loads((Path(__file__).parent / "rabbitmq_definitions.json").read_text())


@pytest.fixture(scope="module")
def create_user(tmp_path_factory):
    with start_secure(tmp_path_factory.mktemp("data")) as create_user:
        yield create_user


@pytest.fixture(scope="module")
def api(create_user):
    api = create_user("importer", "--allow=manage:cluster")
    assert api.expect(200, "POST definitions", EXPORT)["users"] == {"created": len(EXPORT["users"]), "existing": 0}
    return api


def file_of(name, **fields):
    user = {"name": name, "tags": []} | hashed(f"öld {name}") | fields
    return {"users": [user], "permissions": [{"user": name, "vhost": "shop"} | EVERYTHING]}


def refusal(api, file):
    report = api.expect(200, "POST definitions", file)
    assert report["users"] == {"created": 0, "existing": 0}
    return report["skipped"][0]["reason"]


@pytest.mark.parametrize("scenario", [logins.applications, logins.routes])
def test_scenario(api, scenario):
    scenario(api)


def test_an_import_lists_what_it_leaves_out_and_no_response_has_a_hash(api):
    report = api.expect(200, "POST definitions", EXPORT)
    assert report["users"] == {"created": 0, "existing": len(EXPORT["users"])}
    listed = {entry["name"] for entry in report["skipped"] if entry["kind"] != "global parameter"}
    assert listed == {"guest", "regional"}
    assert {entry["name"] for entry in report["changed"] if entry["kind"] == "user"} == {"guest", "ops", "reader"}
    assert report["stored"]["policies"] == len(EXPORT["policies"])
    responses = json.dumps([report, api.get("users"), api.get("definitions")])
    assert not any(user["password_hash"] in responses for user in EXPORT["users"])


@pytest.mark.parametrize("function", ["sha256", "sha512", "md5"])
def test_the_first_login_replaces_the_hash_and_only_a_new_password_ends_connections(api, function):
    user, path = login(api, function), f"users/{function}"
    file = file_of(function, **hashed(user.password, function))
    api.expect(200, "POST definitions", file)
    assert not connects(replace(user, password="wrong"), "shop")
    has(api.get(path), tidemill_has_imported_hash=True)
    with user.connect(virtual_host="shop") as connection:
        api.shows(path, {"tidemill_has_imported_hash": False})
        assert api.expect(200, "POST definitions", file)["users"]["existing"] == 1
        # A change also brings the broker's copy of the user up to date.
        api.expect(204, f"PUT {path}", file["users"][0] | {"tags": "management"})
        has(api.get(path), tidemill_has_imported_hash=False)
        connection.channel().queue_declare("orders.dead", passive=True)
        assert connects(user, "shop")
        api.expect(204, f"PUT {path}", hashed("new") | {"tags": ""})
        with pytest.raises(amqp.ConnectionForced):
            connection.drain_events(WAIT_LIMIT_SECONDS)
    assert "another password" in refusal(api, file)
    assert connects(replace(user, password="new"), "shop")


def test_a_revoked_permission_ends_connections_and_no_import_brings_it_back(api):
    api.expect(200, "POST definitions", file_of("leaver"))
    with login(api, "leaver").connect(virtual_host="shop") as connection:
        api.expect(204, "DELETE permissions/shop/leaver")
        with pytest.raises(amqp.ConnectionForced):
            connection.drain_events(WAIT_LIMIT_SECONDS)
    assert "other tags or permissions" in refusal(api, file_of("leaver"))
    assert not connects(login(api, "leaver"), "shop")


@pytest.mark.parametrize(
    ("user", "expected"),
    [
        ("root", set(OPERATIONS)),
        ("regional", set(OPERATIONS) - {"publish-eu", "publish-us"}),
        ("declarer", {"declare", "declare-exchange", "delete", "delete-exchange"}),
        ("sender", {"send"}),
        ("binder", {"publish", "bind", "unbind", "bind-exchange"}),
        ("reader", {"get", "consume", "purge"}),
    ],
)
def test_permissions_mean_what_they_mean_on_rabbitmq(api, user, expected):
    assert logins.allowed(api, user, "orders.1") == expected


def test_an_expression_applies_to_the_declared_name(api, create_user):
    user = create_user("picky", "--allow=describe:topic:unrelated")
    api.expect(201, "PUT permissions/shop/picky", dict.fromkeys(EVERYTHING, r"^[a-z]+:\d+(?<!0)$"))
    api.expect(201, "PUT queues/shop/jobs:10", DURABLE)
    with user.connect(virtual_host="shop") as connection:
        channel = connection.channel()
        logins.declare(channel, "jobs:1", arguments={"x-dead-letter-exchange": "later:1"})
        channel.exchange_declare("events:1", "fanout")
        channel.queue_bind("jobs:1", "events:1")
        channel.basic_publish(amqp.Message("job"), "events:1")
        assert logins.take(channel, "jobs:1").body == "job"
        with pytest.raises(amqp.NotFound):
            connection.channel().basic_get("jobs:2")
        for name in ["jobs:10", "jobs_1"]:
            with pytest.raises(amqp.AccessRefused):
                connection.channel().basic_get(name)
    assert "not closed" in api.expect(400, "PUT permissions/shop/picky", EVERYTHING | {"read": "(a"})["reason"]


def test_an_inactive_permission_is_shown_and_can_be_written_back(api):
    permission = {"user": "broken", "vhost": "shop"} | EVERYTHING | {"read": "(a"}
    api.expect(200, "POST definitions", file_of("broken") | {"permissions": [permission]})
    stored = api.get("permissions/shop/broken")
    assert stored == permission | {"tidemill_inactive": ["read"]}
    api.expect(204, "PUT permissions/shop/broken", stored)
    assert api.get("permissions/shop/broken") == stored


def test_a_binding_routes_although_its_owner_may_not_send_to_the_queue(api):
    api.expect(201, "PUT queues/shop/orders.bound", DURABLE)
    with login(api, "binder").connect(virtual_host="shop") as connection:
        connection.channel().queue_bind("orders.bound", "events", "bound")
    api.expect(200, "POST exchanges/shop/events/publish", message("bound"))
    api.shows("queues/shop/orders.bound", {"messages": 1})


def test_neither_the_root_virtual_host_nor_a_tag_reaches_further(api):
    root, ops = login(api, "root"), login(api, "ops")
    root.expect(201, "PUT queues/%2F/own", DURABLE)
    with api.connect(virtual_host="shop") as connection:
        connection.channel().queue_declare(exclusive=True)
        assert {queue["vhost"] for queue in root.get("queues")} == {"/"}
    root.expect(404, "POST queues/%2F/depot--orders.dead/get", taking())
    for user in [root, ops]:
        assert not connects(user, "depot")
        user.expect(401, "POST queues/depot/orders.dead/get", taking())
        user.expect(401, "PUT policies/%2F/p", {"pattern": "^none$", "definition": {"max-length": 1}})
        assert "lacks the grant" in refusal(user, file_of("friend"))


def test_an_import_opens_no_topic_of_another_protocol(api, create_user):
    def imported(name, expression):
        permission = {"user": name, "vhost": "/"} | dict.fromkeys(EVERYTHING, expression)
        return json.dumps(api.expect(200, "POST definitions", file_of(name) | {"permissions": [permission]}))

    create_user.cli("topic", "create", "payments")
    try:
        assert "would reach topic 'payments'" in imported("wide", ".*")
        assert "would reach topic 'payments'" in imported("letters", "^[a-z]+$")
        assert "would reach" not in imported("narrow", "^order_svc.*")
        assert [connects(login(api, name), "/") for name in ("wide", "narrow")] == [False, True]
        api.expect(400, "PUT permissions/typo/wide", EVERYTHING)
        api.expect(201, "PUT permissions/%2F/wide", EVERYTHING)
        assert connects(login(api, "wide"), "/")
    finally:
        create_user.cli("topic", "delete", "payments")


def test_grants_and_denials_stay_and_apply(api, create_user):
    user = create_user("native", "--allow=read:queue:depot--*", "--deny=read:queue:shop--orders.dead")
    assert "is not from RabbitMQ" in refusal(api, file_of("native"))
    api.expect(201, "PUT permissions/shop/native", EVERYTHING)
    assert connects(user, "depot")
    with user.connect(virtual_host="shop") as connection, pytest.raises(amqp.AccessRefused, match="is denied by"):
        connection.channel().basic_get("orders.dead")


def test_a_user_is_imported_whole_or_not_at_all(api):
    for file, reason in [
        (file_of("*"), "all users"),
        (file_of("a b"), "user name"),
        (file_of("bad", password_hash="c2hvcnQ="), "password_hash"),
        (file_of("bad", hashing_algorithm="bcrypt"), "hashing_algorithm"),
        (file_of("bad", limits={"max-connections": 0}), "limit of 0"),
        (file_of("bad") | {"topic_permissions": [{"user": "bad", "vhost": "shop"}]}, "exchange"),
        (file_of("bad") | {"users": []}, "not among"),
    ]:
        assert reason in refusal(api, file)
    error = api.expect(400, "POST definitions", file_of("bad") | {"topic_permissions": [{"vhost": "shop"}]})
    assert "topic_permissions[0].user" in error["reason"]
    api.expect(200, "POST definitions/shop", file_of("bad"))
    api.expect(404, "GET users/bad")


def test_the_default_password_of_guest_is_not_imported(api):
    guest = replace(api, user="guest", password="guest")
    assert not connects(guest, "shop")
    api.expect(204, "PUT users/guest", api.get("users/guest") | {"password": "guest"})
    assert connects(guest, "shop")


def test_an_empty_password_is_never_accepted(api):
    assert api.expect(200, "POST definitions", file_of("blank", **hashed("")))["users"]["created"] == 1
    assert not connects(replace(api, user="blank", password=""), "shop")
