"""Runs each released program against a temporary cluster, and compares its results with what the cluster holds."""

import os
import subprocess
import sys
import tempfile
from contextlib import AbstractContextManager
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, free_addresses, start_cluster

PROGRAMS = Path(__file__).parent / "programs"
# Far less than the 4 MiB that a stream may leave uncommitted.
BACKLOG = [str(number) for number in range(20_000)]
# A pause of the machine also looks like silence, but not in every run.
RUNS_UNTIL_SILENCE = 10


def start_small_cluster(binary: Path, data: Path) -> AbstractContextManager[Cluster]:
    """Run a cluster with one broker, one bookie and only the gRPC listener."""
    flags = ["--bookies=1", "--set=broker.internal-partitions=2", "--set=meta.session-ttl-ms=60000"]
    flags += [f"--{listener}=off" for listener in ("kafka", "sqs", "amqp", "schema-registry")]
    return start_cluster(binary, data, 1, *flags)


def run(cluster: Cluster, command: list[str], lines: list[str]) -> list[str]:
    """Run a command that connects to the cluster, with `lines` as its input. Return the lines of its output."""
    finished = subprocess.run(
        command,
        env={**os.environ, "TIDEMILL_SERVER": cluster.servers[0]},
        input="".join(f"{line}\n" for line in lines),
        stdout=subprocess.PIPE,
        text=True,
        timeout=WAIT_LIMIT_SECONDS,
        check=True,
    )
    return finished.stdout.splitlines()


def program(cluster: Cluster, line: str, lines: list[str] | None = None) -> list[str]:
    """Run a released program. `line` has its name and its arguments."""
    name, *arguments = line.split()
    return run(cluster, [sys.executable, str(PROGRAMS / f"{name}.py"), *arguments], lines or [])


def fill(cluster: Cluster, topic: str, lines: list[str]) -> None:
    """Create a topic of four partitions, and spread the lines over them."""
    cluster.cli("topic", "create", topic, "--partitions=4")
    keyed = [f"{number % 64}:{line}" for number, line in enumerate(lines)]
    run(cluster, [str(cluster.binary), "produce", topic, "--key-separator=:", "--quiet"], keyed)


def check_consumed(cluster: Cluster, topic: str, group: str, printed: list[str], lines: list[str]) -> None:
    """Check that a program has printed each line once, and has committed all of them."""
    if sorted(printed) != sorted(lines):
        raise CheckError(f"it printed {len(printed)} records, {len(set(printed))} of them distinct, of {len(lines)}")
    if left := cluster.cli("consume", topic, f"--group={group}", "--until-end").splitlines():
        raise CheckError(f"{len(left)} records are not committed")


def commit_at_the_end(cluster: Cluster) -> None:
    """The whole backlog arrives without a commit."""
    printed = program(cluster, f"commit_at_the_end backlog at-the-end {len(BACKLOG)}")
    check_consumed(cluster, "backlog", "at-the-end", printed, BACKLOG)


def commit_on_a_timer(cluster: Cluster) -> None:
    """The backlog is above the limit of uncommitted bytes, so the stream depends on the timer's commits."""
    lines = [f"{number:01000}" for number in range(6_000)]
    fill(cluster, "large", lines)
    check_consumed(cluster, "large", "timer", program(cluster, f"commit_on_a_timer large timer {len(lines)}"), lines)


def stop_on_silence(cluster: Cluster) -> None:
    """The stream does not pause while it has a backlog."""
    counts = []
    for number in range(RUNS_UNTIL_SILENCE):
        printed = program(cluster, f"stop_on_silence backlog silence-{number}")
        if len(printed) >= len(BACKLOG):
            check_consumed(cluster, "backlog", f"silence-{number}", printed, BACKLOG)
            return
        counts.append(len(printed))
    raise CheckError(f"its runs ended after {counts} of {len(BACKLOG)} records")


def retry_with_a_key(cluster: Cluster) -> None:
    """A job that stopped halfway and runs again stores each line once, and gets the original offsets."""
    cluster.cli("topic", "create", "imports", "--partitions=4", "--config=dedup.window.ms=3600000")
    lines = BACKLOG[:1_000]
    first, second = (program(cluster, "retry_with_a_key imports job", part) for part in (lines[:500], lines))
    if first != second[:500]:
        raise CheckError("the repeated requests returned other offsets")
    stored = cluster.cli("consume", "imports", "--until-end", "-o", "%p %o %v").splitlines()
    if sorted(stored) != sorted(f"{place} {line}" for place, line in zip(second, lines, strict=True)):
        raise CheckError(f"the {len(stored)} stored records are not the {len(lines)} confirmed ones")


def release_and_receive(cluster: Cluster) -> None:
    """On a default queue, a released message comes before the others again."""
    cluster.cli("queue", "create", "jobs")
    run(cluster, [str(cluster.binary), "produce", "jobs", "--key=same", "--quiet"], list("abc"))
    printed = program(cluster, "release_and_receive jobs 3")
    if printed != [f"{body} {deliveries}" for body in "abc" for deliveries in (1, 2, 3)]:
        raise CheckError(f"the deliveries were {printed}")


def send_webhooks(cluster: Cluster) -> None:
    """A topic and a queue without a deduplication window store every event, whatever its headers are."""
    events = ["a book", "100% wool", "50%ff"]
    cluster.cli("topic", "create", "hooks", "--partitions=1")
    cluster.cli("queue", "create", "builds")
    for name, path in (("hooks", "/v1/topics/hooks/records"), ("builds", "/v1/queues/builds/messages")):
        statuses = program(cluster, f"send_webhooks {path}", events)
        stored = cluster.cli("consume", name, "--until-end").splitlines()
        if statuses != ["200"] * len(events) or sorted(stored) != sorted(events):
            raise CheckError(f"{path} returned {statuses}, and stored {stored}")


def gate_a_merge(cluster: Cluster) -> None:
    """A file that the commit leaves unchanged does not fail it."""
    printed = run(cluster, [sys.executable, str(PROGRAMS / "gate_a_merge.py"), str(cluster.binary)], [])
    if not any("payments" in line for line in printed):
        raise CheckError(f"the plan lacks the new topic: {printed}")


def leave_the_log_unread(cluster: Cluster) -> None:
    """The audit lines of that many topics would fill the pipe."""
    tests = 100
    command = [sys.executable, str(PROGRAMS / "leave_the_log_unread.py"), str(cluster.binary)]
    if len(created := run(cluster, [*command, *free_addresses(2), str(tests)], [])) != tests:
        raise CheckError(f"it created {len(created)} of {tests} topics")


def main() -> None:
    """Run all checks, also after one has failed."""
    failed = False
    with tempfile.TemporaryDirectory() as data, start_small_cluster(Path(sys.argv[1]), Path(data)) as cluster:
        fill(cluster, "backlog", BACKLOG)
        checks = [commit_at_the_end, commit_on_a_timer, stop_on_silence, retry_with_a_key, release_and_receive]
        for check in [*checks, send_webhooks, gate_a_merge, leave_the_log_unread]:
            try:
                check(cluster)
                print(f"{check.__name__}: ok")
            except (CheckError, subprocess.SubprocessError) as error:
                print(f"error: {check.__name__}: {error}")
                failed = True
    sys.exit(failed)


if __name__ == "__main__":
    main()
