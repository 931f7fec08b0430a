"""RabbitMQ passes the same scenarios with policies, and exchanges definitions with Tidemill."""

import pytest
from cluster import free_addresses
from policies import SCENARIOS, Host, copy_definitions, run_scenario
from rabbitmq import start_rabbitmq


@pytest.fixture(scope="module")
def rabbitmq(tmp_path_factory):
    (management,) = free_addresses(1)
    with start_rabbitmq(tmp_path_factory.mktemp("rabbitmq"), management) as address:
        yield address, management


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_rabbitmq_agrees(rabbitmq, scenario):
    run_scenario(scenario, *rabbitmq)


def test_definitions_move_in_both_directions(rabbitmq, cluster):
    address, management = rabbitmq
    copy_definitions(Host(management, "inbound"), Host(cluster.management, "inbound"), address)
    copy_definitions(Host(cluster.management, "outbound"), Host(management, "outbound"), cluster.amqp)
