"""Measures each library beside a Kafka client of its language, and prints every target with its measurement."""

import argparse
import json
import os
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from operator import ge, le, lt
from pathlib import Path

from tidemill.testing import Cluster, cluster

KAFKA_SOURCES = Path(__file__).resolve().parent / "kafka"
SIZE = 100
PARTITIONS = 8
PHASES = ("publish", "consume")
# A program that runs for this many seconds is killed.
TIMEOUT = 300
# The benchmark of order by key.
KEYS, HANDLERS, HANDLER_MS = 10_000, 200, 10
IDEAL_RATE = HANDLERS * 1000 / HANDLER_MS


@dataclass(frozen=True)
class Language:
    """The Kafka client of a language, the target for the client's side, and sizes that take a few seconds each."""

    kafka_client: str
    figure: str
    comparison: str
    ratio: float
    warmup: int
    records: int
    messages: int


LANGUAGES = {
    "go": Language("franz-go", "rate", "at least", 1, 500_000, 1_500_000, 200_000),
    "java": Language("Kafka's Java client", "rate", "at least", 1, 2_000_000, 2_000_000, 300_000),
    "python": Language("confluent-kafka", "cpu_us", "at most", 2, 50_000, 350_000, 20_000),
    "typescript": Language("kafkajs", "cpu_us", "below", 1, 100_000, 200_000, 200_000),
}
COMPARISONS = {"at least": ge, "at most": le, "below": lt}
FIGURES = {"rate": "records/s", "cpu_us": "client's CPU, µs/record", "servers_us": "servers' CPU, µs/record"}

# The figures of one run, by the keys of FIGURES.
Figures = dict[str, float]


def process_status(folder: Path) -> list[str]:
    """Return the fields of a process's `stat` file after its name, or nothing if it has ended."""
    try:
        return (folder / "stat").read_text().rpartition(") ")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return []


class Bench:
    """Runs programs against one cluster, which must be the only child of this process when this is created."""

    def __init__(self, servers: Cluster, programs: Path) -> None:
        self.servers, self.programs = servers, programs
        (self.process,) = [p for p in Path("/proc").glob("[0-9]*") if process_status(p)[1:2] == [str(os.getpid())]]
        self.env = os.environ | {"TIDEMILL_SERVER": servers.server, "NODE_PATH": str(programs / "kafka/node_modules")}

    def servers_cpu(self) -> float:
        """Return the user and system time of all members, in seconds."""
        return sum(map(int, process_status(self.process)[11:13])) / os.sysconf("SC_CLK_TCK")

    def cli(self, *words: str, lines: str = "") -> None:
        command = [os.environ["TIDEMILL_BIN"], "--quiet", *words]
        subprocess.run(command, env=self.env, check=True, input=lines, stdout=subprocess.PIPE, text=True)

    def run(self, command: list[str]) -> Figures:
        """Return the numbers of a program's event `rate`, and the servers' CPU time until then."""
        before, found = self.servers_cpu(), None
        with subprocess.Popen(command, env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as program:
            killer = threading.Timer(TIMEOUT, program.kill)
            killer.start()
            try:
                for event in map(json.loads, program.stdout or ()):
                    if event.pop("event") == "rate":
                        found = {**event, "servers_seconds": self.servers_cpu() - before}
                program.wait()
            finally:
                killer.cancel()
                program.kill()
        if program.returncode != 0 or found is None:
            raise SystemExit(f"error: {command} exited with {program.returncode}, and reported {found}")
        return found

    def library(self, language: str, **arguments: object) -> list[str]:
        return [str(self.programs / language / "run"), json.dumps(arguments)]

    def kafka_client(self, language: str, *arguments: object) -> list[str]:
        built = self.programs / "kafka"
        logging = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        command = {
            "go": [str(built / "franz")],
            "java": ["java", logging, "-cp", f"{built}/java:{built}/java/*", "KafkaBench"],
            "python": [sys.executable, str(KAFKA_SOURCES / "confluent_bench.py")],
            "typescript": ["node", str(KAFKA_SOURCES / "kafkajs.cjs")],
        }[language]
        return [*command, self.servers.kafka, *map(str, arguments)]

    def round(self, language: str, is_library: bool, topic: str, warmup: int, records: int) -> dict[str, Figures]:
        """Publish to a new topic and consume it with one client, and return the figures of each phase."""
        self.cli("topic", "create", topic, f"--partitions={PARTITIONS}")
        figures = {}
        for phase in PHASES:
            if is_library:
                sizes = {"warmup": warmup, "records": records, "size": SIZE}
                event = self.run(self.library(language, role="bench", phase=phase, topic=topic, group=topic, **sizes))
            else:
                event = self.run(self.kafka_client(language, phase, topic, warmup, records, SIZE))
            # Clients read ahead, so the servers' work cannot be split at the end of the warm-up.
            servers_us = event["servers_seconds"] * 1e6 / (warmup + records)
            figures[phase] = {"rate": event[phase], "cpu_us": event["cpu_us"], "servers_us": servers_us}
        self.cli("topic", "delete", topic, "--yes")
        return figures

    def order_by_key(self, language: str, messages: int, prefetch: int) -> Figures:
        self.cli("topic", "create", "keyed", "--partitions=1")
        lines = "".join(f"key-{number % KEYS}:{number + 1:<{SIZE}}\n" for number in range(messages))
        self.cli("produce", "keyed", "--key-separator=:", lines=lines)
        self.cli("queue", "create", "keyed-jobs", "--topic=keyed", "--fifo")
        options = {"records": messages, "concurrency": HANDLERS, "handler_ms": HANDLER_MS, "prefetch": prefetch}
        return self.run(self.library(language, role="bench_work", queue="keyed-jobs", **options))


@dataclass(frozen=True)
class Row:
    """One line of the output. `is_met` is None without a target."""

    cells: list[str]
    is_met: bool | None


def summary(values: list[float]) -> str:
    digits = 0 if min(values) >= 1000 else 2
    return f"{statistics.median(values):,.{digits}f} ({min(values):,.{digits}f} to {max(values):,.{digits}f})"


def speed(bench: Bench, name: str, args: argparse.Namespace) -> Iterator[Row]:
    language, started = LANGUAGES[name], time.monotonic()
    warmup, records = (max(1, int(size * args.scale)) for size in (language.warmup, language.records))
    runs: dict[bool, list[dict[str, Figures]]] = {True: [], False: []}
    for done in range(args.rounds):
        if done > 0 and (time.monotonic() - started) * (done + 1) / done > args.seconds:
            break
        # The clients take turns at going first, so that neither always meets the other's background work.
        for is_library in (done % 2 == 0, done % 2 != 0):
            topic = f"bench-{done}-{'library' if is_library else 'kafka'}"
            runs[is_library].append(bench.round(name, is_library, topic, warmup, records))
    targets = {"servers_us": ("at most", 1.5), language.figure: (language.comparison, language.ratio)}
    for phase in PHASES:
        for figure, label in FIGURES.items():
            ours, theirs = ([run[phase][figure] for run in runs[is_library]] for is_library in (True, False))
            if statistics.median(theirs) == 0:
                raise SystemExit(f"error: the runs are too short to measure the {label}; raise --scale")
            ratio = statistics.median(ours) / statistics.median(theirs)
            cells = [f"{phase}: {label}, median of {len(ours)}", summary(ours), summary(theirs), f"{ratio:.2f}"]
            if figure in targets:
                comparison, limit = targets[figure]
                yield Row([*cells, f"ratio {comparison} {limit:g}"], COMPARISONS[comparison](ratio, limit))
            else:
                yield Row([*cells, ""], None)


def order(bench: Bench, name: str, args: argparse.Namespace) -> Iterator[Row]:
    event = bench.order_by_key(name, max(2 * KEYS, int(LANGUAGES[name].messages * args.scale)), args.prefetch)
    rate, wrong, least = event["work"], event["out_of_order"], 0.8 * IDEAL_RATE
    target = f"at least {least:,.0f}, which is 80 % of {IDEAL_RATE:,.0f}"
    yield Row(["order by key: messages/s", f"{rate:,.0f}", "", "", target], rate >= least)
    yield Row(["order by key: messages out of order", f"{wrong:.0f}", "", "", "0"], wrong == 0)


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"expected a whole number of at least 1, got {text!r}")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("languages", nargs="+", choices=list(LANGUAGES))
    parser.add_argument("--programs", type=Path, required=True, help="the folder in which run.sh builds them")
    parser.add_argument("--only", choices=["speed", "order"], help="run only this benchmark")
    parser.add_argument("--rounds", type=positive, default=3, help="the most rounds of each language's speed")
    parser.add_argument("--seconds", type=positive, default=70, help="start no round that would end after this time")
    parser.add_argument("--scale", type=float, default=1, help="multiply the numbers of records by this")
    parser.add_argument("--prefetch", type=positive, default=600, help="the worker's prefetch for order by key")
    args = parser.parse_args()
    if not 0 < args.scale <= 100:
        parser.error(f"argument --scale: expected more than 0 and at most 100, got {args.scale}")
    missed = 0
    for name in args.languages:
        print(f"\n| {name} | Library | {LANGUAGES[name].kafka_client} | Ratio | Target | Result |")
        print("| --- | ---: | ---: | ---: | --- | --- |", flush=True)
        with cluster("--bookies=3") as servers:
            bench = Bench(servers, args.programs)
            for benchmark in (speed, order):
                for row in benchmark(bench, name, args) if args.only in (None, benchmark.__name__) else ():
                    result = {None: "", True: "met", False: "MISSED"}[row.is_met]
                    print(f"| {' | '.join(row.cells)} | {result} |", flush=True)
                    missed += row.is_met is False
    if missed:
        raise SystemExit(f"\n{missed} of the targets were missed")


if __name__ == "__main__":
    main()
