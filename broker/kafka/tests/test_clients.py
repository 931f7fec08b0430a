"""kcat and kafkajs, which use old versions of the protocol."""

import json
import subprocess
from pathlib import Path

import pytest
from cluster import wait_until
from helpers import WAIT


def run(*command, text=""):
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, timeout=WAIT, check=True).stdout


def kcat(cluster, *args, text=""):
    return run("kcat", "-F", "/dev/null", "-m", "60", "-b", cluster.kafka, *args, text=text)


def test_kcat_lists_brokers_with_small_ids(cluster):
    def brokers():
        return {broker["id"]: broker["name"] for broker in json.loads(kcat(cluster, "-L", "-J"))["brokers"]}

    wait_until("both brokers", lambda: len(brokers()) == 2)
    assert sorted(brokers()) == [0, 1]
    assert brokers()[0] == cluster.kafka


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_both_protocols_read_what_kcat_writes(cluster, name, codec):
    lines = "".join(f"k{n}:{'x' * 200}\n" for n in range(100))
    kcat(cluster, "-P", "-t", name, "-K:", "-z", codec, "-H", "h=1", text=lines)
    assert kcat(cluster, "-C", "-t", name, "-e", "-q", "-X", "check.crcs=true", "-f", "%k:%s\n") == lines
    assert cluster.cli("consume", name, "--until-end", "--output", "%k:%v") == lines


def test_kcat_reads_what_the_command_line_writes(cluster, name):
    cluster.create(name)
    run(cluster.binary, "--server", cluster.servers[0], "produce", name, "--key-separator", ":", text="a:1\nb:2\nc:3\n")
    assert kcat(cluster, "-C", "-t", name, "-o", "1", "-e", "-q", "-f", "%o %k %s\n") == "1 b 2\n2 c 3\n"
    assert kcat(cluster, "-G", name, "-o", "beginning", "-c", "3", "-q", name) == "1\n2\n3\n"


def test_kafkajs(cluster, name):
    assert run("node", Path(__file__).parent / "node/round-trip.js", cluster.kafka, name) == "plain\ncommit\n"
