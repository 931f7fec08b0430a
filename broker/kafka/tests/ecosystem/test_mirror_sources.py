"""A mirror's source loses records, replaces a topic, or sends faulty responses."""

import itertools
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from cluster import free_addresses, wait_until
from confluent_kafka.admin import NewTopic
from helpers import WAIT
from mirroring import foreign_cluster, kafka_source, mirror_of, partitions, records, resync, values, wait_for_state
from programs import CACHE, CLUSTER_ID, background, kafka, properties, run

both_versions = pytest.mark.parametrize("version", ["3.9", "4.4"])


@contextmanager
def another_broker(source, folder, version, node):
    """Run a broker beside the Kafka of one node in `folder`. It keeps its data between runs, and stops in order."""
    home, file = folder / f"kafka-{node}", folder / f"server-{node}.properties"
    if not file.exists():
        listener = f"PLAINTEXT://{free_addresses(1)[0]}"
        own = {"process.roles": "broker", "node.id": node, "listeners": listener, "advertised.listeners": listener}
        properties(file, {**own, "log.dirs": home}, folder / "server.properties")
        run(kafka("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file, version=version))
    with background(home, kafka("kafka.Kafka", file, version=version)) as server:
        server.wait_until(f"broker {node}", lambda: node in source.admin.list_topics(timeout=WAIT).brokers)
        yield
        server.stop()


def wait_for_values(target, expected):
    wait_until(f"the copy of {expected}", lambda: values(target, "orders") == list(enumerate(expected)))


def stop_problem(target):
    """Wait until the only topic has stopped, and return the problem that says why."""
    problems = wait_for_state(target, ["orders"], "Stopped")["problems"]
    others = ("CopyFailed", "SettingsSkipped", "SettingsChanged")
    (problem,) = (p for p in problems if p["topic"] == "orders" and p["reason"] not in others)
    return problem


@both_versions
def test_an_unclean_election_stops_the_topic_until_a_resync(version, tmp_path):
    with kafka_source(tmp_path, version) as source, mirror_of(source, tmp_path) as target:
        with another_broker(source, tmp_path, version, 2):
            with another_broker(source, tmp_path, version, 3):
                config = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
                topic = NewTopic("orders", 1, replica_assignment=[[2, 3]], config=config)
                source.admin.create_topics([topic])["orders"].result()
                source.write("orders", "ab")
            source.write("orders", "cde")
            wait_for_values(target, "abcde")
        with another_broker(source, tmp_path, version, 3):
            # The new leader's log is longer than the copy, so only the leader epochs show the difference.
            source.write("orders", "uvwxyz")
            problem = stop_problem(target)
            assert problem["reason"] == "Diverged"
            assert "offset 2" in problem["message"]
            assert values(target, "orders") == list(enumerate("abcde"))
            resync(target, "orders")
            wait_for_values(target, "abuvwxyz")


@both_versions
def test_a_recreated_topic_stops_until_a_resync(version, tmp_path):
    with kafka_source(tmp_path, version) as source:
        source.create("orders")
        source.write("orders", "ab")
        with mirror_of(source, tmp_path) as target:
            wait_for_values(target, "ab")
            source.admin.delete_topics(["orders"])["orders"].result()
            wait_until("the deletion", lambda: not partitions(source, "orders"))
            source.create("orders")
            source.write("orders", "wxyz")
            # It is the second if the new topic took more than 10 seconds.
            assert stop_problem(target)["reason"] in ("SourceRecreated", "SourceDeleted")
            assert values(target, "orders") == list(enumerate("ab"))
            resync(target, "orders")
            wait_for_values(target, "wxyz")


def test_faulty_responses_delay_the_copy_and_change_nothing(tmp_path):
    binary = CACHE / "kfake"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", binary], cwd=Path(__file__).parent / "kfake", check=True)
    addresses = free_addresses(3)
    with background(tmp_path / "kfake", [binary, *(address.partition(":")[2] for address in addresses)]) as fake:
        fake.wait_until("its listeners", lambda: "ready" in fake.output())
        source, rounds = foreign_cluster(addresses[0]), itertools.count()
        source.create("orders", 3, cleanup_policy="delete", retention_ms="86400000")
        with mirror_of(source, tmp_path) as target:

            def write_until_done():
                n = next(rounds)
                source.write("orders", [f"{n}-a", f"{n}-b"], n % 3)
                return "done" in fake.output()

            fake.wait_until("every fault", write_until_done)
            original = records(source, "orders")
            assert len(original) == 2 * next(rounds)
            wait_until("the copy", lambda: len(records(target, "orders")) >= len(original))
            assert records(target, "orders") == original
            wait_for_state(target, ["orders"], "Mirroring")
