"""Imports what a running RabbitMQ exports, and compares what its users may do on both."""

import logins
import pytest
from cluster import free_addresses
from management_api import Api, start_secure
from rabbitmq import start_rabbitmq

NAMES = ["orders.1", "my-orders", "secret", "Orders:Paid", "orders:x"]


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    (management,) = free_addresses(1)
    with (
        start_rabbitmq(tmp_path_factory.mktemp("rabbitmq"), management) as amqp,
        start_secure(tmp_path_factory.mktemp("data")) as create_user,
    ):
        rabbitmq, tidemill = Api(amqp, management), create_user("importer", "--allow=manage:cluster")
        logins.set_up(rabbitmq)
        report = tidemill.expect(200, "POST definitions", rabbitmq.get("definitions"))
        assert report["users"]["created"] == len([*logins.USERS, "guest"])
        yield rabbitmq, tidemill


@pytest.mark.parametrize("scenario", [logins.applications, logins.routes])
def test_both_pass(servers, scenario):
    for api in servers:
        scenario(api)


@pytest.mark.parametrize("user", logins.USERS)
def test_decisions_differ_only_where_the_import_has_reported_it(servers, user):
    for name in NAMES:
        there, here = (logins.allowed(api, user, name) for api in servers)
        lost = {"regional": {"publish-eu"}}.get(user, set())
        assert here == there - lost, name
    there, here = (logins.login(api, user) for api in servers)
    policy = {"pattern": "^none$", "definition": {"max-length": 1}}
    assert here.request("GET whoami")[0] == there.request("GET whoami")[0]
    for vhost in ["/", "shop", "depot"]:
        assert logins.connects(here, vhost) == logins.connects(there, vhost), vhost
    put = f"PUT policies/{logins.USERS[user][2].replace('/', '%2F')}/{user}"
    assert here.request(put, policy)[0] == there.request(put, policy)[0]
