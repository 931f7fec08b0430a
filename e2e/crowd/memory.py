"""Watches the memory of the server processes, and the brokers' memory pools.

The cap applies to anonymous memory, as /proc reports it. A cgroup would need privileges, would also count the pages
of the binary, and would end the test at the first excess.
"""

import os
import re
import threading
import time
from collections import Counter, defaultdict, deque
from contextlib import ExitStack, suppress
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, wait_until
from crowd.admin import connected_channel
from crowd.report import Report, Violation
from crowd.servers import INTERNAL_PARTITIONS, INTERNAL_TOPICS, MEMORY_CAP, MIB, Servers

SAMPLE_SECONDS = 0.2
SCRAPE_SECONDS = 3
OBJECTS_POOL = "objects"
# Transactional ids cannot be deleted, and are kept for days. The warm-up has one, and so has the greedy Kafka client.
TRANSACTIONS_POOL = "transactional_ids"
KEPT_IDS = 2
MAX_ID_BYTES = 10 << 10
# A broker connects to another one for its own requests, for its probes, and for what it relays.
CONNECTIONS_PER_PEER = 3
# At least 3 seconds, which is several of the brokers' updates.
STABLE_SCRAPES = 30
POOL_SERIES = re.compile(r'^tidemill_broker_memory_(used|capacity)_bytes\{[^}]*\bpool="([^"]+)"[^}]*\} (\S+)$', re.M)
OWNED_SERIES = re.compile(r"^tidemill_broker_partitions_owned\{.*\} (\d+)$", re.M)


class Process:
    """The anonymous memory of a process, in bytes."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.alive = True
        self.current = 0
        self.peak = 0
        self._most_file_pages = 0

    def sample(self) -> None:
        try:
            status = Path(f"/proc/{self.pid}/status").read_text()
        except (FileNotFoundError, ProcessLookupError):
            status = ""
        sizes = {name: int(kib) << 10 for name, kib in re.findall(r"^(\w+):\s+(\d+) kB$", status, re.M)}
        if "RssAnon" not in sizes:
            self.alive = False
            return
        self.current = sizes["RssAnon"]
        self._most_file_pages = max(self._most_file_pages, sizes["RssFile"] + sizes["RssShmem"])
        # The kernel's high-water mark reveals a peak between two samples.
        self.peak = max(self.peak, self.current, sizes["VmHWM"] - self._most_file_pages)

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class ProcessWatch:
    """Samples all processes in a thread, and prints a row of their memory at an interval."""

    def __init__(self, servers: Servers, report: Report, row_seconds: float) -> None:
        self._servers = servers
        self._report = report
        self._row_seconds = row_seconds
        self._processes = {name: Process(pid) for name, pid in {**servers.pids, "clients": os.getpid()}.items()}
        self._over_cap_at: dict[str, float] = {}
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        print(f"Anonymous memory in MiB, sampled from /proc. A broker's cap is {MEMORY_CAP // MIB} MiB.")
        self._print_row("seconds", [*self._processes, "disk"])
        self._thread.start()

    def finish(self) -> None:
        self._stop.set()
        self._thread.join()
        self._sample()
        self._print_memory()
        processes = self._processes.values()
        self._print_row("peak", [f"{process.peak / MIB:.1f}" for process in processes])
        self._print_row("CPU s", [f"{process.cpu_seconds():.0f}" if process.alive else "-" for process in processes])
        for name, elapsed in self._over_cap_at.items():
            text = f"peak of {self._processes[name].peak / MIB:.1f} MiB, first above the cap at {elapsed:.0f} s"
            self._report.violation(Violation.MEMORY_CAP, name, text)

    def _run(self) -> None:
        next_row = 0.0
        while not self._stop.wait(SAMPLE_SECONDS):
            self._sample()
            if time.monotonic() >= next_row:
                next_row = time.monotonic() + self._row_seconds
                self._print_memory()

    def _sample(self) -> None:
        for name, process in self._processes.items():
            if process.alive:
                process.sample()
                if not process.alive:
                    self._report.violation(Violation.PROCESS_EXITED, name, f"process {process.pid} is gone")
                if name.startswith("broker") and process.peak > MEMORY_CAP:
                    self._over_cap_at.setdefault(name, self._report.elapsed())

    def _print_memory(self) -> None:
        sizes = [process.current for process in self._processes.values()] + [disk_usage(self._servers.data_dir)]
        self._print_row(f"{self._report.elapsed():.0f}", [f"{size / MIB:.1f}" for size in sizes])

    @staticmethod
    def _print_row(label: str, cells: list[str]) -> None:
        print("".join(f"{cell:>10}" for cell in [label, *cells]))


def disk_usage(folder: Path) -> int:
    total = 0
    for parent, _, files in os.walk(folder):
        for file in files:
            with suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, file)).st_blocks * 512
    return total


class PoolWatch:
    """Follows the brokers' pools, and compares them with their levels at the time of its creation."""

    def __init__(self, servers: Servers, report: Report) -> None:
        self._brokers = brokers = servers.brokers
        self._processes = {broker.name: Process(servers.pids[broker.name]) for broker in brokers}
        # By broker: the most anonymous memory at any scrape, and its pools at that time.
        self._fullest: dict[str, tuple[int, dict[str, int]]] = {}
        self._report = report
        self._capacity: dict[str, int] = {}
        self._peak: defaultdict[str, int] = defaultdict(int)
        # Brokers connect to each other when they first need to, and stay connected. These connections take their place.
        with ExitStack() as peers:
            for broker in brokers * (CONNECTIONS_PER_PEER * (len(brokers) - 1)):
                peers.enter_context(connected_channel(broker.grpc))
            used = self.scrape()
        self._idle = totals(used)
        self._idle[TRANSACTIONS_POOL] = KEPT_IDS * MAX_ID_BYTES
        for broker in brokers:
            if not any(name == broker.name for name, _ in used):
                report.violation(Violation.NO_POOL_METRICS, broker.name, "no tidemill_broker_memory_used_bytes")

    def scrape(self) -> dict[tuple[str, str], int]:
        """Return the bytes in use by broker and pool. A broker that does not respond has no entries."""
        used: dict[tuple[str, str], int] = {}
        for broker in self._brokers:
            try:
                text = broker.metrics()
            except OSError as error:
                self._report.violation(Violation.NO_POOL_METRICS, broker.name, f"cannot read /metrics: {error}")
                continue
            for measure, pool, value in POOL_SERIES.findall(text):
                size = int(float(value))
                if measure == "capacity":
                    self._capacity[pool] = size
                else:
                    used[broker.name, pool] = size
                    self._peak[pool] = max(self._peak[pool], size)
            process = self._processes[broker.name]
            process.sample()
            if process.current > self._fullest.get(broker.name, (0, {}))[0]:
                pools = {pool: size for (name, pool), size in used.items() if name == broker.name}
                self._fullest[broker.name] = process.current, pools
        return used

    def include_internal_topics(self) -> None:
        """Add the topics that exist now to the idle level. Brokers update that charge periodically."""
        levels: deque[int] = deque(maxlen=STABLE_SCRAPES)

        def are_owned() -> bool:
            owned = sum(int(count) for broker in self._brokers for count in OWNED_SERIES.findall(broker.metrics()))
            return owned == INTERNAL_TOPICS * INTERNAL_PARTITIONS

        def is_stable() -> bool:
            levels.append(totals(self.scrape())[OBJECTS_POOL])
            return levels.count(levels[0]) == STABLE_SCRAPES

        wait_until("the partitions of the internal topics to have owners", are_owned)
        wait_until("the charge for internal topics to settle", is_stable)
        self._idle[OBJECTS_POOL] = levels[0]

    def wait_until_idle(self) -> None:
        deadline = time.monotonic() + WAIT_LIMIT_SECONDS
        while (above := self._above_idle()) and time.monotonic() < deadline:
            time.sleep(1)
        for pool, sizes in above.items():
            text = f"the brokers use {' + '.join(map(str, sizes))} bytes; the idle level is {self._idle[pool]}"
            self._report.violation(Violation.POOL_NOT_IDLE, pool, text)

    def print_peaks(self) -> None:
        if not self._peak:
            return

        def print_row(label: str, sizes: list[int | None]) -> None:
            print(f"{label:<20}" + "".join(" " * 10 if size is None else f"{size / MIB:>10.1f}" for size in sizes))

        fullest = self._fullest.values()
        print("\nPools in MiB. A broker's column is from the scrape at which it had the most anonymous memory.")
        print(f"{'pool':<20}" + "".join(f"{title:>10}" for title in ["capacity", "highest", *self._fullest]))
        for pool, peak in sorted(self._peak.items()):
            print_row(pool, [self._capacity.get(pool), peak, *(pools.get(pool) for _, pools in fullest)])
        print_row("all pools", [None, None, *(sum(pools.values()) for _, pools in fullest)])
        print_row("anonymous memory", [None, None, *(memory for memory, _ in fullest)])

    def _above_idle(self) -> dict[str, list[int]]:
        used = self.scrape()
        return {
            pool: [used.get((broker.name, pool), 0) for broker in self._brokers]
            for pool, total in totals(used).items()
            if total > self._idle[pool] and not pool.endswith("_cache")
        }


def totals(used: dict[tuple[str, str], int]) -> Counter[str]:
    """Add up each pool over all brokers, because the partitions of internal topics move between them."""
    sums: Counter[str] = Counter()
    for (_, pool), size in used.items():
        sums[pool] += size
    return sums
