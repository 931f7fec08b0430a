"""Runs real tools against the management API. RabbitMQ must pass the same tests, which proves their expectations."""

import json
import os
import sys
from pathlib import Path

import pytest
from cluster import free_addresses
from management_api import SCENARIOS, Api, start_secure
from rabbitmq import PREFIX, start_rabbitmq
from support import run


@pytest.fixture(scope="module")
def rabbitmq(tmp_path_factory):
    (management,) = free_addresses(1)
    with start_rabbitmq(tmp_path_factory.mktemp("rabbitmq"), management) as address:
        yield Api(address, management)


@pytest.fixture(scope="module")
def tidemill(tmp_path_factory):
    with start_secure(tmp_path_factory.mktemp("data")) as create_user:
        yield create_user("root", "--allow=manage:cluster")


@pytest.fixture(params=["tidemill", "rabbitmq"])
def api(request):
    return request.getfixturevalue(request.param)


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario_on_rabbitmq(rabbitmq, scenario):
    scenario(rabbitmq)


def test_rabbit_hole(api):
    login = {"API_URL": f"http://{api.management}", "API_USER": api.user, "API_PASSWORD": api.password}
    with api.connect() as connection:
        channel = connection.channel()
        channel.basic_consume(channel.queue_declare("monitored", exclusive=True).queue)
        api.shows("consumers", [{"channel_details": {"number": 1}}])
        api.shows("channels", [{"consumer_count": 1}])
        command = ["go", "test", "-count=1", "-vet=off", "-gcflags=all=-N -l -dwarf=false"]
        run(command, cwd=Path(__file__).parent / "rabbit-hole", env=os.environ | login)


def test_admin_script(api, tmp_path):
    (script,) = PREFIX.glob("lib/rabbitmq/plugins/rabbitmq_management-*/priv/www/cli/rabbitmqadmin")
    host, port = api.management.split(":")

    def admin(line):
        login = ["-H", host, "-P", port, "-u", api.user, "-p", api.password]
        return run(
            [sys.executable, script, *login, *line.split()], cwd=tmp_path, env=os.environ | {"HOME": str(tmp_path)}
        )

    admin("declare vhost name=depot")
    admin("declare user name=clerk password=a-long-password tags=")
    admin("declare permission vhost=depot user=clerk configure=.* write=.* read=.*")
    admin('-V depot declare policy name=bounded pattern=^parcels definition={"max-length":9}')
    admin("-V depot declare exchange name=sorter type=topic")
    admin("-V depot declare queue name=parcels")
    admin("-V depot declare binding source=sorter destination=parcels routing_key=eu")
    admin("-V depot export depot.json")
    admin("-V depot delete queue name=parcels")
    admin("-V depot import depot.json")
    for route in ["exchange=sorter routing_key=eu", "routing_key=parcels"]:
        assert admin(f"-V depot publish {route} payload=box") == "Message published\n"
    assert admin("-V depot get queue=parcels count=5").count("box") == 2
    api.shows("queues/depot", [{"messages": 2}])
    assert admin("-V depot -f tsv -q list queues name messages policy").split()[-3:] == ["parcels", "2", "bounded"]
    for kind in ["vhosts", "permissions", "policies"]:
        assert "depot" in admin(f"list {kind}")
    for kind, text in [("exchanges", "sorter"), ("bindings", "sorter"), ("users", "clerk"), ("nodes", "disc")]:
        assert text in admin(f"list {kind}")
    assert "4.2." in admin("show overview")
    admin("-V depot purge queue name=parcels")
    assert json.loads(admin("-V depot -f raw_json get queue=parcels")) == []
    admin("-V depot delete binding source=sorter destination=parcels destination_type=queue properties_key=eu")
    for kind, name in [("exchange", "sorter"), ("policy", "bounded"), ("user", "clerk"), ("vhost", "depot")]:
        admin(f"-V depot delete {kind} name={name}")
    assert "depot" not in admin("list vhosts")
