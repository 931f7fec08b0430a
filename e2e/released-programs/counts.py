"""What the checks compare between two libraries."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class Counts:
    """How often a run handled something again, left it out, or failed."""

    repeats: int = 0
    skips: int = 0
    failures: int = 0

    def __str__(self) -> str:
        return f"{self.repeats} repeats, {self.skips} skips, {self.failures} failures"


def count(expected: Iterable[str], found: Iterable[str], failures: int = 0) -> Counts:
    """Count the lines that were found more often or less often than expected. Other lines do not count."""
    wanted = Counter(expected)
    seen = Counter(line for line in found if line in wanted)
    return Counts((seen - wanted).total(), (wanted - seen).total(), failures)
