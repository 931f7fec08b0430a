"""One RabbitMQ node on loopback, from the conda-forge package that run.sh has installed."""

import os
import socket
from contextlib import contextmanager

from cluster import free_addresses
from failover import endpoint
from support import CLIENTS, background

PREFIX = CLIENTS / "rabbitmq"


def listens(address):
    with socket.socket() as probe:
        return probe.connect_ex(endpoint(address)) == 0


@contextmanager
def start_rabbitmq(folder, management=None, plugins=()):
    """Run the node until the end of the block, and return the address of its AMQP listener.

    With `management`, the node also serves its HTTP API on that address.
    """
    amqp, distribution, mapper = free_addresses(3)
    settings = f"listeners.tcp.1 = {amqp}\n"
    if management:
        host, port = endpoint(management)
        settings += f"management.tcp.ip = {host}\nmanagement.tcp.port = {port}\n"
        plugins = [*plugins, "rabbitmq_management"]
    (folder / "rabbitmq.conf").write_text(settings)
    (folder / "plugins").write_text(f"[{','.join(plugins)}].")
    variables = {
        "PATH": f"{PREFIX}/bin:{os.environ['PATH']}",
        "HOME": folder,
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": endpoint(mapper)[1],
        "RABBITMQ_NODENAME": "test@localhost",
        "RABBITMQ_DIST_PORT": endpoint(distribution)[1],
        "RABBITMQ_CONF_ENV_FILE": os.devnull,
        "RABBITMQ_CONFIG_FILE": folder / "rabbitmq.conf",
        "RABBITMQ_ENABLED_PLUGINS_FILE": folder / "plugins",
        "RABBITMQ_MNESIA_BASE": folder / "data",
        "RABBITMQ_LOG_BASE": folder / "log",
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
    }
    environment = os.environ | {name: str(value) for name, value in variables.items()}
    # Otherwise Erlang starts its port mapper as a daemon, which would outlive the test.
    with background([PREFIX / "bin/epmd"], env=environment) as epmd:
        epmd.wait_until("Erlang's port mapper", lambda: listens(mapper))
        with background([PREFIX / "lib/rabbitmq/sbin/rabbitmq-server"], env=environment) as server:
            server.wait_until("RabbitMQ", lambda: listens(amqp) and listens(management or amqp))
            yield amqp
