"""Runs one language's producer and two group consumers behind one address while a broker is killed.

The killed broker owns partitions and holds the connections of the producer and of one consumer. The check passes if
every record arrives, each key stays in order, the group commits everything, and an unknown topic is an error.
"""

import argparse
import os
import shlex
import subprocess
import tempfile
import threading
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path

from balancer import start_balancer
from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, start_cluster, wait_until
from terminal import check_terminal_use

TOPIC = "orders"
GROUP = "billing"
KEYS = 50
# The examples publish up to 100 lines per request, so each phase takes many requests.
PHASE_RECORDS = 2000
RECORDS = [f"key-{n % KEYS}:{n // KEYS}" for n in range(3 * PHASE_RECORDS)]


def check_delivery(sent: list[str], received: Iterable[str]) -> None:
    """Require that the first deliveries of each key's `key:value` lines are exactly the sent ones, in order."""

    def by_key(lines: Iterable[str]) -> dict[str, list[str]]:
        values: dict[str, list[str]] = {}
        for line in dict.fromkeys(lines):
            key, _, value = line.partition(":")
            values.setdefault(key, []).append(value)
        return values

    expected, actual = by_key(sent), by_key(received)
    for key in sorted(expected.keys() | actual.keys()):
        if expected.get(key) != actual.get(key):
            raise CheckError(f"key {key!r}: sent {expected.get(key)}, received {actual.get(key)}")


def check_unknown_topic(command: list[str]) -> None:
    """Require that a permanent error ends the program instead of being retried or ignored."""
    result = subprocess.run(
        command, input="key:value\n", capture_output=True, text=True, timeout=WAIT_LIMIT_SECONDS, check=False
    )
    if result.returncode == 0 or "UNKNOWN_TOPIC" not in result.stderr:
        raise CheckError(f"{shlex.join(command)} exited with code {result.returncode} and printed: {result.stderr}")


def choose_victim(cluster: Cluster) -> str:
    """Return the name of the broker that owns the most partitions of the topic."""

    owners: list[str] = []

    def all_are_owned() -> bool:
        owners[:] = [p["ownerName"] for p in cluster.cli_json("topic", "describe", TOPIC)["partitions"]]
        return all(owners)

    # A later description may lack an owner again, so this keeps the one that it has checked.
    wait_until("an owner for every partition", all_are_owned)
    return Counter(owners).most_common(1)[0][0]


def run(cluster: Cluster, publish: list[str], consume: list[str], stack: ExitStack) -> str:
    """Run the scenario and return a summary. Closing `stack` stops everything that it started."""
    cluster.cli("topic", "create", TOPIC, "--partitions=6")
    brokers = cluster.brokers()
    victim = choose_victim(cluster)
    victim_address = brokers.pop(victim)
    survivors = list(brokers.values())
    balancer = stack.enter_context(start_balancer())

    # Both consumers write whole lines to one pipe, so its order is the order of processing.
    read_end, write_end = os.pipe()
    stack.callback(os.close, write_end)
    received: list[str] = []
    consumers: list[subprocess.Popen[str]] = []

    def collect() -> None:
        with open(read_end, encoding="utf-8") as lines:
            for line in lines:
                received.append(line.rstrip("\n"))

    def start(command: list[str], stdin: int, stdout: int) -> subprocess.Popen[str]:
        process = stack.enter_context(subprocess.Popen(command, stdin=stdin, stdout=stdout, text=True))
        stack.callback(process.kill)
        return process

    def wait(what: str, condition: Callable[[], bool]) -> None:
        def holds() -> bool:
            if any(consumer.poll() is not None for consumer in consumers):
                raise CheckError(f"a consumer exited while waiting for {what}")
            return condition()

        wait_until(what, holds)

    threading.Thread(target=collect, daemon=True).start()
    for backends in (survivors, [victim_address, *survivors]):
        balancer.backends = backends
        consumers.append(start([*consume, balancer.address, TOPIC, GROUP], subprocess.DEVNULL, write_end))
        wait("a consumer to connect", lambda: len(balancer.connections) >= len(consumers))
    wait("the group to exist", lambda: GROUP in cluster.cli("group", "list", "-o", "name"))
    wait("two members", lambda: len(cluster.cli_json("group", "describe", GROUP)["members"]) == 2)

    producer = start([*publish, balancer.address, TOPIC], subprocess.PIPE, subprocess.DEVNULL)

    def send(phase: int) -> None:
        assert producer.stdin is not None
        producer.stdin.writelines(f"{line}\n" for line in RECORDS[phase * PHASE_RECORDS :][:PHASE_RECORDS])
        producer.stdin.flush()

    def has_received(count: int) -> bool:
        if producer.poll():
            raise CheckError(f"the producer exited with code {producer.returncode}")
        return len(set(received)) >= count

    send(0)
    wait("the records before the failure", lambda: has_received(PHASE_RECORDS))
    if balancer.connections.count(victim_address) < 2:
        raise CheckError(f"the producer and one consumer should be connected to {victim}")
    send(1)
    wait("traffic to be under way", lambda: has_received(PHASE_RECORDS + 1))
    cluster.kill(victim)
    cluster.servers = survivors
    send(2)
    producer.communicate(timeout=WAIT_LIMIT_SECONDS)
    wait("all records", lambda: has_received(len(RECORDS)))

    def is_settled() -> bool:
        group = cluster.cli_json("group", "describe", GROUP)
        committed = sum(offset["committed"] or 0 for offset in group["offsets"])
        reconnected = sum(backend in survivors for backend in balancer.connections) >= 3
        return bool(reconnected and group["lag"] == 0 and committed >= len(RECORDS))

    wait("both clients to reconnect and the group to commit everything", is_settled)
    check_delivery(RECORDS, list(received))
    check_delivery(RECORDS, cluster.cli("consume", TOPIC, "--until-end", "-o", "%k:%v").splitlines())
    check_unknown_topic([*publish, balancer.address, "missing"])
    check_unknown_topic([*consume, balancer.address, "missing", "other"])
    duplicates = len(received) - len(RECORDS)
    return f"{len(RECORDS)} records arrived in key order ({duplicates} duplicates) while {victim} was killed"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tidemill", type=Path, required=True, help="the tidemill binary")
    parser.add_argument("--publish", type=shlex.split, required=True, help="command that takes SERVER TOPIC")
    parser.add_argument("--consume", type=shlex.split, required=True, help="command that takes SERVER TOPIC GROUP")
    args = parser.parse_args()
    try:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidemill-examples-")))
            cluster = stack.enter_context(start_cluster(args.tidemill, directory / "data", brokers=3))
            check_terminal_use(cluster, args.publish, args.consume)
            print(run(cluster, args.publish, args.consume, stack))
    except CheckError as error:
        raise SystemExit(f"error: {error}") from None


if __name__ == "__main__":
    main()
