"""Collects violations and statistics from all threads, in bounded memory."""

import threading
import time
from collections import Counter, defaultdict
from enum import Enum

EXAMPLES_PER_SUBJECT = 2


class Violation(Enum):
    LOST = "messages did not arrive, and their sender got no error"
    DISCONNECTED = "a client that made progress was disconnected"
    STALLED = "a client got no work done, or could not finish"
    MEMORY_CAP = "a broker exceeded its memory cap"
    PROCESS_EXITED = "a server process exited"
    NOT_DELETED = "a queue, topic, group or exchange could not be deleted"
    POOL_NOT_IDLE = "a memory pool did not return to its idle level"
    NO_POOL_METRICS = "a broker does not export its memory pools"
    UNEXPECTED_ERROR = "a client got an unexpected error"
    INTERRUPTED = "the test was interrupted"


class Events:
    """Counts events by subject, and keeps the first few of each."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.examples: defaultdict[str, list[str]] = defaultdict(list)

    def add(self, subject: str, text: str) -> bool:
        """Return whether the event was kept as an example."""
        self.counts[subject] += 1
        keep = self.counts[subject] <= EXAMPLES_PER_SUBJECT
        if keep:
            self.examples[subject].append(text)
        return keep

    def print(self) -> None:
        for subject, count in sorted(self.counts.items()):
            print(f"  {subject}: {count}")
            for text in self.examples[subject]:
                print(f"    {text}")


class Report:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._closed = False
        self._started = time.monotonic()
        self._violations: defaultdict[Violation, Events] = defaultdict(Events)
        self._tolerated = Events()
        self._done: Counter[str] = Counter()
        self._longest_delay: defaultdict[str, float] = defaultdict(float)

    def elapsed(self) -> float:
        return time.monotonic() - self._started

    def violation(self, kind: Violation, subject: str, text: str) -> None:
        with self._lock:
            if not self._closed and self._violations[kind].add(subject, f"at {self.elapsed():.0f} s: {text}"):
                print(f"violation {kind.name} by {subject}: {text}")

    def tolerated(self, subject: str, text: str) -> None:
        """Record an error that the broker may return."""
        with self._lock:
            self._tolerated.add(subject, f"at {self.elapsed():.0f} s: {text[:300]}")

    def done(self, role: str, delay: float) -> None:
        """Count a delivered message, or another unit of a role's work."""
        with self._lock:
            self._done[role] += 1
            self._longest_delay[role] = max(self._longest_delay[role], delay)

    def has_violations(self) -> bool:
        return bool(self._violations)

    def close(self) -> None:
        """Print the result. Clients that are still running fail when the cluster stops, which is not reported."""
        with self._lock:
            self._closed = True
            print(f"\n{'role':<28}{'work done':>10}{'longest delay':>15}")
            for role, count in sorted(self._done.items()):
                delay = self._longest_delay[role]
                print(f"{role:<28}{count:>10}" + (f"{delay:>13.1f} s" if delay else ""))
            if self._tolerated.counts:
                print("\nErrors that are allowed:")
                self._tolerated.print()
            for kind, events in self._violations.items():
                print(f"\n{kind.name}: {kind.value}")
                events.print()
            totals = [f"{kind.name} {events.counts.total()}" for kind, events in self._violations.items()]
            print(f"\nFAILED: {', '.join(totals)}" if totals else "\nPASSED")
