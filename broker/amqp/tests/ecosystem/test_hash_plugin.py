"""RabbitMQ's consistent-hash plugin passes the same checks as Tidemill's exchanges."""

import amqp
from hashing import CHECKS
from rabbitmq import start_rabbitmq


def test_the_plugin_behaves_the_same(tmp_path):
    with start_rabbitmq(tmp_path, plugins=["rabbitmq_consistent_hash_exchange"]) as address:
        for check in CHECKS:
            with amqp.Connection(address) as connection:
                check(connection)
