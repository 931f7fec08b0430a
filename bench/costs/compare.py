"""`compare`: two builds take many short turns at one load, and the median of the pairs' ratios is the result."""

import random
import shutil
import statistics
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from costs import servers
from costs.session import COLUMNS, Cost, Operation, connect
from costs.stored import Setup
from costs.table import number

# Both builds restart this often before a result counts, because a process's memory layout can favour one.
STARTS = 4
# The comparison ends when the interval reaches at most this far from the median.
PRECISION = 0.02
RESAMPLES = 1_000
# A load that writes its own data uses this share of the table's records in each turn.
TURN_SCALE = 0.2
FIGURES = COLUMNS | {"elapsed_us": "Elapsed µs"}

# The costs of the old and of the new build in one turn.
type Pair = tuple[Cost, Cost]


@dataclass(frozen=True)
class Estimate:
    """The median of some ratios, with its 95% confidence interval."""

    median: float
    low: float
    high: float

    @classmethod
    def of(cls, ratios: list[float]) -> Estimate:
        source = random.Random(0)
        medians = sorted(statistics.median(source.choices(ratios, k=len(ratios))) for _ in range(RESAMPLES))
        return cls(statistics.median(ratios), medians[RESAMPLES // 40], medians[-1 - RESAMPLES // 40])

    def is_precise(self) -> bool:
        return max(self.high / self.median - 1, 1 - self.low / self.median) <= PRECISION

    def verdict(self) -> str:
        if self.low <= 1 <= self.high:
            return "no difference"
        return f"{abs(self.median - 1):.1%} {'less' if self.median < 1 else 'more'} CPU"

    def __str__(self) -> str:
        return f"{self.median:.3f} ({self.low:.3f} to {self.high:.3f})"


def estimate(pairs: list[Pair], figure: str) -> Estimate | None:
    """Return the new build's figure divided by the old one's, unless the old one's was ever 0."""
    if any(old[figure] <= 0 for old, _ in pairs):
        return None
    return Estimate.of([new[figure] / old[figure] for old, new in pairs])


@dataclass(frozen=True)
class Comparison:
    setup: Setup
    operation: Operation
    size: int
    # The fewest pairs, and the time after which the builds are not started again for more.
    pairs: int
    seconds: float

    def take_turns(self, builds: list[tuple[Path, Path]], first: int) -> list[Pair]:
        """Start each binary on its directory, beginning with the one at `first`, and measure some pairs."""
        has_data = self.operation.store is not None
        scale = self.setup.scale * (1 if has_data else TURN_SCALE)
        with ExitStack() as stack:
            sessions = {}
            for side in (first, 1 - first):
                if not has_data:
                    stack.callback(shutil.rmtree, builds[side][1])
                cluster = stack.enter_context(servers.start(*builds[side]))
                sessions[side] = stack.enter_context(connect(cluster, self.setup.programs, scale))
            pairs = []
            for turn in range(1 + -(-self.pairs // STARTS)):
                costs = {side: self.operation.cost(sessions[side], self.size) for side in (turn % 2, 1 - turn % 2)}
                pairs.append((costs[0], costs[1]))
            # The first pair opens connections and files.
            return pairs[1:]

    def measure(self, title: str, builds: list[tuple[Path, Path]]) -> None:
        pairs: list[Pair] = []
        deadline, starts = time.monotonic() + self.seconds, 0
        while True:
            pairs += self.take_turns(builds, starts % 2)
            starts += 1
            cpu = Estimate.of([new["servers_us"] / old["servers_us"] for old, new in pairs])
            print(f"{title}: {cpu} after {len(pairs)} pairs")
            if starts >= STARTS and (cpu.is_precise() or time.monotonic() > deadline):
                break
        print("\n| Median | Old | New | New ÷ old |\n| --- | ---: | ---: | ---: |")
        for figure, name in FIGURES.items():
            old, new = (number(statistics.median(pair[side][figure] for pair in pairs)) for side in (0, 1))
            print(f"| {name} | {old} | {new} | {estimate(pairs, figure) or ''} |")
        doubt = "" if cpu.is_precise() else f" The interval is still wider than ±{PRECISION:.0%}; raise --seconds."
        print(f"\n{title}: {cpu.verdict()} in the servers, {cpu}.{doubt}\n")

    def run(self, old: Path, new: Path, *, has_control: bool) -> None:
        stored = self.setup.store(old, "stored", self.operation, self.size)

        def build(binary: Path, name: str) -> tuple[Path, Path]:
            return binary, self.setup.copy(binary, stored, name, self.operation)

        baseline = build(old, "old")
        if has_control or old == new:
            self.measure("The old build against itself", [baseline, build(old, "control")])
        if old != new:
            self.measure("The new build against the old", [baseline, build(new, "new")])
