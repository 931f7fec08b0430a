"""Checks that the shared tests of streams describe RabbitMQ."""

import pytest
from rabbitmq import start_rabbitmq
from streams import SharedTests, connect


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    with start_rabbitmq(tmp_path_factory.mktemp("rabbitmq")) as address:
        yield address


@pytest.fixture
def channel(address):
    with connect(address) as channel:
        yield channel


class TestRabbitMq(SharedTests):
    pass
