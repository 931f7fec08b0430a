"""Clients that list all topics, so that their responses grow with the cluster."""

import socket
import struct
from contextlib import ExitStack

from confluent_kafka.admin import AdminClient
from tidemill.v1.metadata_pb2 import DescribeRequest
from tidemill.v1.metadata_pb2_grpc import MetadataStub

from crowd.admin import TIMEOUT, open_channel
from crowd.client import Client
from crowd.kafka_clients import ConnectionLog, settings

# Version 1 of Metadata, with a correlation id, no client id, and null for all topics.
ALL_TOPICS = struct.pack(">ihhihi", 14, 3, 1, 0, -1, -1)


def kafka(client: Client) -> None:
    log = ConnectionLog()
    admin = AdminClient(settings(client.broker(), log))
    admin.list_topics(timeout=TIMEOUT)
    admin.poll(0)
    log.check()
    client.worked()


def grpc(client: Client) -> None:
    with open_channel(client.broker().grpc) as channel:
        MetadataStub(channel).Describe(DescribeRequest(), timeout=TIMEOUT)
    client.worked()


def unread(client: Client, connections: int, hold_seconds: float) -> None:
    """Ask one broker on many connections at once, and read nothing."""
    host, _, port = client.broker().kafka.rpartition(":")
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection((host, int(port)))) for _ in range(connections)]
        for connection in sockets:
            connection.sendall(ALL_TOPICS)
        client.worked()
        client.pause(hold_seconds)
