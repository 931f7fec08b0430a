"""Runs one language's versions of the guides' programs, on one cluster.

docs.py runs the Python versions as the guides show them. These checks expect the same results.
"""

import argparse
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import jobs
from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, start_cluster, wait_until


@dataclass(frozen=True)
class Program:
    """An example, with the cluster that it uses and a folder for its files."""

    command: list[str]
    cluster: Cluster
    folder: Path

    @property
    def server(self) -> str:
        """The address of the broker."""
        return self.cluster.servers[0]

    def produce(self, topic: str, *lines: str) -> None:
        """Write `key:value` lines to a topic."""
        file = self.folder / topic
        file.write_text("".join(f"{line}\n" for line in lines))
        self.cluster.cli("produce", topic, "--key-separator=:", f"--file={file}")

    def run(self, *args: str) -> str:
        """Run the program to its end, and return what it printed."""
        with self.start(*args) as (process, output):
            if process.wait(WAIT_LIMIT_SECONDS) != 0:
                raise CheckError(f"{process.args!r} exited with code {process.returncode}")
        return output.read_text()

    def run_until(self, lines: list[str], *args: str) -> str:
        """Run the program until it has printed these lines, and return them as it printed them."""
        with self.start(*args) as (process, output):
            wait_until(str(lines), lambda: process.poll() is not None or output.read_text().count("\n") >= len(lines))
        expect(output.read_text(), *lines)
        return output.read_text()

    @contextmanager
    def start(self, *args: str) -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
        """Run the program during the block, with its output in a file. SIGTERM must then stop it."""
        env = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMILL_")}
        env["TIDEMILL_SERVER"] = self.server
        with (
            tempfile.NamedTemporaryFile(dir=self.folder, delete=False) as output,
            subprocess.Popen([*self.command, *args], stdout=output, env=env) as process,
        ):
            try:
                yield process, Path(output.name)
                process.terminate()
                process.wait(WAIT_LIMIT_SECONDS)
            finally:
                process.kill()


def expect(printed: str, *lines: str) -> None:
    """Require exactly these lines, in any order."""
    if sorted(printed.splitlines()) != sorted(lines):
        raise CheckError(f"expected the lines {lines}, but got {printed!r}")


def cafe(program: Program) -> None:
    """docs/guides/libraries.md"""
    cli = program.cluster.cli
    cli("topic", "create", "cafe-orders", "--partitions=1")
    cli("queue", "create", "cafe-drinks", "--dead-letter=cafe-drinks-dead")
    expect(program.run("order"), "stored at offset 0", "stored at offset 1")
    with program.start("dispatch"), program.start("brew") as (_, brewed):
        expect(cli("queue", "receive", "cafe-drinks-dead", "--wait=2m", "-o", "value"), "soup")
        wait_until("the tea", lambda: brewed.read_text().endswith("\n"))
    expect(brewed.read_text(), "brewing tea")


def worker(program: Program) -> None:
    """docs/guides/queues.md"""
    jobs.run(program.cluster, program.command, program.folder)


def transfer(program: Program) -> None:
    """docs/guides/exactly-once.md"""
    for topic in ("bank-orders", "debits", "credits"):
        program.cluster.cli("topic", "create", topic, "--partitions=1")
    program.produce("bank-orders", "1:alice bob 500")
    with program.start(program.server):
        written = program.cluster.cli("consume", "debits", "credits", "--max=2", "--output=%t %k %v")
    expect(written, "debits alice 500", "credits bob 500")


def request_reply(program: Program) -> None:
    """docs/guides/queues.md#request-and-reply"""
    for queue in ("shout", "replies"):
        program.cluster.cli("queue", "create", queue)
    program.cluster.cli("queue", "send", "replies", "a late reply to another request")
    with program.start("serve", program.server, "shout"):
        expect(program.run("ask", program.server, "shout", "replies", "hello"), "HELLO")


def dead_letters(program: Program) -> None:
    """docs/guides/failures.md"""
    for topic in ("temperatures", "temperatures-dead"):
        program.cluster.cli("topic", "create", topic, "--partitions=1")
    program.produce("temperatures", "attic:21.5", "cellar:n/a", "hall:22.5")
    program.run_until(["processed 21.5", "processed 22.5"], program.server, "temperatures", "heating")
    dead = program.cluster.cli("consume", "temperatures-dead", "--until-end", "--output=%k %v %h")
    if not re.fullmatch(r"cellar n/a .*tidemill-origin-offset=1,.*tidemill-last-error=.*not a number.*\n", dead):
        raise CheckError(f"the dead letters are {dead!r}")


def loader(program: Program) -> None:
    """docs/guides/consuming.md#consume-in-batches"""
    for topic in ("sensor-readings", "sensor-readings-dead"):
        program.cluster.cli("topic", "create", topic, "--partitions=2")
    program.produce("sensor-readings", "attic:21.5", "attic:n/a", "attic:22.5", "cellar:9.5")
    program.run_until(["stored 21.5", "stored 22.5", "stored 9.5"], program.server, "sensor-readings", "warehouse")
    expect(program.cluster.cli("consume", "sensor-readings-dead", "--until-end", "--output=%k %v"), "attic n/a")


def keyed(program: Program) -> None:
    """docs/guides/queues.md#keep-each-key-in-order"""
    program.cluster.cli("topic", "create", "account-events", "--partitions=1")
    events = [f"account-{number % 20}:{number}" for number in range(100)]
    program.produce("account-events", *events)
    program.cluster.cli("queue", "create", "account-updates", "--topic=account-events", "--fifo")
    lines = [event.replace(":", " ") for event in events]
    printed = program.run_until(lines, program.server, "account-updates").splitlines()
    # These sorts are stable, so each key's lines keep their order.
    if sorted(printed, key=lambda line: line.split()[0]) != sorted(lines, key=lambda line: line.split()[0]):
        raise CheckError(f"a key is out of order in {printed}")


def main() -> None:
    """Run the checks at the same time, because each of them mostly waits."""
    checks = [cafe, worker, transfer, request_reply, dead_letters, loader, keyed]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tidemill", type=Path, required=True, help="the tidemill binary")
    for check in checks:
        flag = "--" + check.__name__.replace("_", "-")
        parser.add_argument(flag, type=shlex.split, required=True, help=f"the program of {check.__doc__}")
    args = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as name,
        start_cluster(args.tidemill, Path(name) / "data", 1) as cluster,
        ThreadPoolExecutor(len(checks)) as pool,
    ):
        results = [pool.submit(check, Program(getattr(args, check.__name__), cluster, Path(name))) for check in checks]
        for result in results:
            result.result()


if __name__ == "__main__":
    main()
