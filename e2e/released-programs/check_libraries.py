"""Runs the programs that use the libraries of 0.4.0 with those and with newer ones, and compares their counts."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from check_programs import PROGRAMS, run, start_small_cluster
from cluster import CheckError, Cluster
from counts import Counts, count

SOURCES = PROGRAMS / "libraries-0.4"
# These programs are short-lived, so the optimizing compiler would only cost CPU.
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]

ORDERS = [str(number) for number in range(320)]
CUSTOMERS = [
    {"key": "alice", "value": "first", "headers": [{"key": "source", "value": "shop"}]},
    {"key": "bob", "value": None},
    {"key": "carol", "value": ""},
    {"key": "dave", "value": "last"},
]

# Returns the command of the program with this name.
Commands = Callable[[str], list[str]]


def build_python(library: Path, _output: Path) -> Commands:
    """A release's package is in the folder itself, and the checkout's is in an environment there."""
    python = sys.executable if (library / "tidemill").is_dir() else str(library / "venv/bin/python")
    return lambda name: ["env", f"PYTHONPATH={library}", python, str(SOURCES / f"{name}.py")]


def build_go(library: Path, output: Path) -> Commands:
    """Use the module in the place where the conformance program did, so that Go's cache has it."""
    project = shutil.copytree(SOURCES, output / "project")
    for name in ("go.mod", "go.sum"):
        shutil.copy(library / "project" / name, project)
    go = ["go", "-C", str(project)]
    subprocess.run([*go, "mod", "edit", f"-replace=tidemill.dev/sdk/go={library / 'module'}"], check=True)
    subprocess.run([*go, "build", "-buildvcs=false", "-ldflags=-s -w", "-o", f"{output}/", "./..."], check=True)
    return lambda name: [str(output / name)]


def build_java(library: Path, output: Path) -> Commands:
    """A release's classes are in a folder, and the checkout's are in a jar."""
    path = os.pathsep.join([str(output), str(library / "classes"), str(library / "lib/*")])
    javac = ["javac", *(f"-J{flag}" for flag in QUICK_JVM), "-proc:none", "-cp", path, "-d", str(output)]
    subprocess.run([*javac, *map(str, SOURCES.glob("*.java"))], check=True)
    return lambda name: ["java", *QUICK_JVM, "-cp", path, name.title().replace("_", "")]


def build_typescript(library: Path, _output: Path) -> Commands:
    """The programs are plain JavaScript."""
    return lambda name: ["env", f"NODE_PATH={library / 'node_modules'}", "node", str(SOURCES / f"{name}.js")]


BUILDERS = {"python": build_python, "go": build_go, "java": build_java, "typescript": build_typescript}


@dataclass(frozen=True)
class Trial:
    """One run of a program with one library. It uses `name` for its group and for a topic that it writes."""

    cluster: Cluster
    command: list[str]
    name: str

    def counts(self, topic: str, expected: list[str], results: Callable[[list[str]], list[str]]) -> Counts:
        """Run the program on a topic. `results` takes its output, and returns what it has stored."""
        printed = run(self.cluster, [*self.command, topic, self.name, str(len(expected))], [])
        found = count(expected, results(printed), sum(line.startswith("failed ") for line in printed))
        # The program's next run would repeat these.
        uncommitted = self.cluster.cli("consume", topic, f"--group={self.name}", "--until-end", "-o", "%o").split()
        return Counts(found.repeats + len(uncommitted), found.skips, found.failures)


def count_failures(trial: Trial) -> Counts:
    """No other record is tried between the attempts at one."""
    return trial.counts("orders", [f"stored {order}" for order in ORDERS], lambda printed: printed)


def forward(trial: Trial) -> Counts:
    """Whatever a consumer receives can be published again, also a tombstone and an empty value."""

    def contents(topic: str) -> list[str]:
        records = map(json.loads, trial.cluster.cli("consume", topic, "--until-end", "-o", "json").splitlines())
        return [json.dumps([record["key"], record["value"], record.get("headers")]) for record in records]

    create_compacted(trial.cluster, trial.name)
    return trial.counts("customers", contents("customers"), lambda _printed: contents(trial.name))


# What the libraries of 0.4.0 count in every language. Each run with one of them confirms it.
RELEASED_COUNTS = {count_failures: Counts(failures=4), forward: Counts()}


def create_compacted(cluster: Cluster, topic: str) -> None:
    """Create a compacted topic of one partition."""
    cluster.cli("topic", "create", topic, "--partitions=1", "--config=cleanup.policy=compact")


def prepare(cluster: Cluster) -> None:
    """Fill the topics that all programs read."""
    produce = [str(cluster.binary), "produce", "--quiet"]
    cluster.cli("topic", "create", "orders", "--partitions=16")
    run(cluster, [*produce, "orders", "--key-separator=:"], [f"{order}:{order}" for order in ORDERS])
    create_compacted(cluster, "customers")
    run(cluster, [*produce, "customers", "--json"], [json.dumps(customer) for customer in CUSTOMERS])


def check_library(cluster: Cluster, folder: Path, age: str, library: Path) -> list[str]:
    """Run every program with one library, whose folder is named after its language. Return a line for each."""
    lines = []
    output = folder / f"{age}-{library.name}"
    output.mkdir()
    commands = BUILDERS[library.name](library, output)
    for check, released in RELEASED_COUNTS.items():
        what = f"{check.__name__} with the {age} {library.name} library"
        try:
            found = check(Trial(cluster, commands(check.__name__), f"{check.__name__}-{output.name}"))
            if found != released:
                raise CheckError(f"{found}, but 0.4.0 had {released}")
            lines.append(f"{what}: {found}")
        except (CheckError, subprocess.SubprocessError) as error:
            lines.append(f"error: {what}: {error}")
    return lines


def main() -> None:
    """Run all programs, also after one has failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tidemill", type=Path, required=True, help="the tidemill binary")
    for age in ("old", "new"):
        parser.add_argument(f"--{age}", type=Path, nargs="+", required=True, help="folders of conformance programs")
    args = parser.parse_args()
    libraries = [(age, library.resolve()) for age in ("old", "new") for library in getattr(args, age)]
    with (
        tempfile.TemporaryDirectory() as name,
        start_small_cluster(args.tidemill, Path(name) / "data") as cluster,
        ThreadPoolExecutor(2) as pool,
    ):
        prepare(cluster)
        results = [pool.submit(check_library, cluster, Path(name), *library) for library in libraries]
        lines = [line for result in results for line in result.result()]
    print(*lines, sep="\n")
    sys.exit(any(line.startswith("error: ") for line in lines))


if __name__ == "__main__":
    main()
