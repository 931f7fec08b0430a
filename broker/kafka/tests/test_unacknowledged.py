"""Producers with acks=0, which never learn that a write has failed, and the end of a connection."""

import os
import re
import socket
import subprocess
import urllib.request

import pytest
from cluster import wait_until
from helpers import WAIT, start
from test_protocol import API_VERSIONS, Connection, Partition, batch

NOT_ENOUGH_REPLICAS = 19


def metric(cluster, name, role="broker"):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{cluster.http}/metrics", timeout=WAIT) as page:
        return sum(map(int, re.findall(rf"^tidemill_{role}_{name}\S* (\d+)", page.read().decode(), re.MULTILINE)))


@pytest.fixture
def disk(tmp_path):
    """Return a file system of 200 MiB."""
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "none", tmp_path], check=False).returncode != 0:
        pytest.skip("this process may not mount a file system")
    yield tmp_path
    subprocess.run(["umount", "--lazy", tmp_path], check=True)


def test_a_producer_waits_while_the_disks_are_full(disk):
    settings = ["bookie.segment-bytes=20MiB", "bookie.disk-reserve-bytes=4MiB", "broker.produce-wait-ms=100"]
    with start(disk / "data", *(f"--set={setting}" for setting in settings)) as cluster:
        cluster.create("events")
        cluster.create("probe")
        events, probe = Partition(cluster, "events"), Partition(cluster, "probe")
        assert events.produce(batch()) == (0, 0)
        space = os.statvfs(disk)
        (disk / "ballast").write_bytes(bytes(space.f_bavail * space.f_frsize - (3 << 20)))
        # The write that finds the disk full waits for its whole timeout. Only later ones are refused.
        wait_until("full disks", lambda: probe.produce(batch(), timeout_ms=1_000)[0] == NOT_ENOUGH_REPLICAS)

        failed = metric(cluster, "produce_failed")
        for _ in range(20):
            events.send_produce(batch(), acks=0)
        wait_until("failed attempts", lambda: metric(cluster, "produce_failed") > failed + 3)
        (disk / "ballast").unlink()
        assert events.produce(batch()) == (0, 21)


def test_a_length_limit_counts_what_it_drops_and_keeps_the_connection(cluster, name):
    cluster.cli("queue", "create", name, "--max-length=2", "--overflow=reject-publish")
    cluster.cli("queue", "describe", name)
    partition = Partition(cluster, name)
    for _ in range(5):
        partition.send_produce(batch(), acks=0)
    assert partition.fetch(0)[:2] == (0, 2)
    assert cluster.cli_json("queue", "describe", name)["dropped"] == 3


def test_a_connection_that_the_broker_closes_is_not_reset(cluster):
    connection = Connection(cluster.kafka)
    connection.call(API_VERSIONS, 0, b"")
    connection.send(9999, 0, b"")
    # That is more than the sockets hold, so it succeeds only if the broker reads.
    connection.socket.sendall(bytes(10 << 20))
    assert connection.input.read(1) == b""
    assert connection.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0
