"""`counts`: what each operation costs with one binary."""

import shutil
import tomllib
from collections import deque
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from cluster import CheckError
from costs import servers
from costs.libraries import LANGUAGES, PARTITIONS
from costs.session import COLUMNS, Cost, Operation, Session, connect
from costs.stored import Setup

LIMITS = Path(__file__).with_name("limits.toml")
# A cluster is replaced once each bookie has received this much, so that the whole table needs little disk space.
CLUSTER_BYTES = 400_000_000
# The broker's cache of recent records, with the memory in `servers.SETTINGS`.
CACHE_BYTES = 256 << 20
# These rows start with a full cache. Otherwise only the first of them in a cluster would pay for its pages.
FULL_CACHE_ROWS = {f"{interface}/publish 10000" for interface in (*LANGUAGES, "kafka")}

# An operation and the size of its values.
type Row = tuple[Operation, int]

# A column, the rows to divide and their divisor, and the most that the ratio should be.
TARGETS = [
    ("servers_us", ["kafka/lookup-time 100", "kafka/lookup-largest 100"], "kafka/lookup-latest 100", 10),
    ("servers_us", [f"{language}/work 100" for language in LANGUAGES], "amqp/consume-1 100", 1.1),
    ("broker_us", [f"{language}/publish 10000" for language in LANGUAGES], "kafka/publish 10000", 1.3),
    ("broker_us", [f"{language}/consume 10000" for language in LANGUAGES], "kafka/consume 10000", 1.3),
    ("client_us", ["python/consume 10000"], "kafka/consume 10000", 2),
    ("servers_us", ["kafka/describe-configs 0"], "kafka/list-topics 0", 5),
    ("servers_us", ["http/publish-32 100"], "go/publish-32 100", 2),
]


def label(row: Row) -> str:
    return f"{row[0].name} {row[1]}"


def read_limits() -> dict[str, Cost]:
    """Return the upper limits of some columns, by the label of their row."""
    return tomllib.loads(LIMITS.read_text())


def rows_of_targets() -> set[str]:
    return {row for _, dividends, divisor, _ in TARGETS for row in (*dividends, divisor)}


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.2f}" if value >= 0.1 else f"{value:.2g}"


def fill_cache(session: Session, size: int) -> None:
    """Write values of this size until the cluster has received as much as the broker's cache holds."""
    missing = CACHE_BYTES - int(session.read_counters()["added_bytes"])
    if missing > 0:
        session.size = size
        session.fill(session.new_topic(PARTITIONS), missing // size)


def measure(binary: Path, rows: list[Row], setup: Setup) -> Iterator[tuple[Row, Cost]]:
    """Run the rows. Neighbours that read the same stored data, or none, share a cluster until it is large."""

    def data_of(row: Row) -> object:
        operation, size = row
        return (operation.store, operation.is_sorted, size) if operation.store else None

    for _, group in groupby(rows, data_of):
        left = deque(group)
        stored = setup.store(binary, "stored", *left[0])
        while left:
            directory = setup.copy(binary, stored, "running", left[0][0])
            with servers.start(binary, directory) as cluster, connect(cluster, setup.programs, setup.scale) as session:
                while left:
                    operation, size = row = left.popleft()
                    if label(row) in FULL_CACHE_ROWS:
                        fill_cache(session, size)
                    yield row, operation.cost(session, size)
                    if session.read_counters()["added_bytes"] > CLUSTER_BYTES:
                        break
            shutil.rmtree(directory)
        if stored.exists():
            shutil.rmtree(stored)


def run(binary: Path, rows: list[Row], setup: Setup, limits: dict[str, Cost]) -> None:
    """Print the table and the ratios whose rows it has. Raises CheckError if a count is above its limit."""
    print("| Operation | Value bytes |", " | ".join(COLUMNS.values()), "|")
    print("| --- |" + " ---: |" * (len(COLUMNS) + 1))
    costs: dict[str, Cost] = {}
    # The rows without stored data come first, and those that read the same data follow each other.
    for row, cost in measure(binary, sorted(rows, key=lambda row: row[1] + 1 if row[0].store else 0), setup):
        print(f"| {row[0].name} | {row[1] or ''} |", " | ".join(number(cost[column]) for column in COLUMNS), "|")
        costs[label(row)] = cost
    ratios = [
        f"| {row} ÷ {divisor} | {COLUMNS[column]} | {costs[row][column] / costs[divisor][column]:.2f} | {target} |"
        for column, dividends, divisor, target in TARGETS
        for row in dividends
        if row in costs and divisor in costs
    ]
    if ratios:
        print("\n| Rows | Column | Ratio | Target |", "| --- | --- | ---: | ---: |", *ratios, sep="\n")
    if exceeded := violations(costs, limits):
        raise CheckError(f"these counts exceed their limits in {LIMITS}:\n" + "\n".join(exceeded))


def violations(costs: dict[str, Cost], limits: dict[str, Cost]) -> list[str]:
    return [
        f"{row}: {column} is {number(cost[column])}, and the limit is {limit}"
        for row, cost in costs.items()
        for column, limit in limits.get(row, {}).items()
        if cost[column] > limit
    ]
