"""A broker, three bookies and a metadata node in separate processes, and what they have used so far."""

import http.client
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, CheckError, free_addresses, wait_until

BOOKIES = ("bookie-0", "bookie-1", "bookie-2")
BROKER = "broker-0"
MEMBERS = ("meta-0", BROKER, *BOOKIES)
# `up` gives a broker less than its default memory, with which it would not read ahead. Scrubs and audits would count
# as the work of an operation.
SETTINGS = "broker.memory-bytes=1GiB,bookie.scrub-interval-ms=365d,meta.compare-every-ms=365d"
SERIES = re.compile(r"^tidemill_(\w+)(?:\{.*\})? (\S+)$", re.MULTILINE)
# The servers count as quiet once they use less than a tenth of a core for this many seconds.
QUIET_SECONDS = 0.01
# A bookie looks for segments to sort every 10 s, and starts in the third round at the latest.
SORT_DELAY_SECONDS = 35


def cpu_seconds(pid: int) -> float:
    """Read the CPU clock of a process. Unlike the times in /proc, it has nanoseconds."""
    # This is how clock_getcpuclockid(3), which Python lacks, derives the clock on Linux.
    return time.clock_gettime(~pid << 3 | 2)


def clean_environment() -> dict[str, str]:
    """Return the environment without the variables that would configure a server or a client."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("TIDEMILL_", "AWS_"))}


@dataclass
class Servers:
    """A running cluster. The addresses have the form HOST:PORT."""

    binary: Path
    data_dir: Path
    grpc: str
    kafka: str
    sqs: str
    amqp: str
    pids: dict[str, int]
    metrics_ports: dict[str, int]

    def cpu(self, *members: str) -> float:
        """Return the CPU seconds of these members."""
        return sum(cpu_seconds(self.pids[member]) for member in members)

    def page_faults(self) -> int:
        """Return the minor page faults of all members."""
        stats = (Path(f"/proc/{pid}/stat").read_text() for pid in self.pids.values())
        return sum(int(stat.rpartition(") ")[2].split()[7]) for stat in stats)

    def metrics(self) -> Counter[str]:
        """Return each metric without its prefix, summed over all labels and members and rounded."""
        sums: Counter[str] = Counter()
        for port in self.metrics_ports.values():
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_LIMIT_SECONDS)
            connection.request("GET", "/metrics")
            page = connection.getresponse().read().decode()
            connection.close()
            for name, value in SERIES.findall(page):
                if value.replace(".", "", 1).isdecimal():
                    sums[name] += round(float(value))
        return sums

    def settle(self) -> None:
        """Let work that outlasts a response finish, such as the third replica's write. Gives up after a second."""
        for _ in range(round(1 / QUIET_SECONDS)):
            before = self.cpu(*MEMBERS)
            time.sleep(QUIET_SECONDS)
            if self.cpu(*MEMBERS) - before < QUIET_SECONDS / 10:
                return

    def empty_page_cache(self) -> None:
        """Drop the bookies' files from the page cache. Bookies write past it, so a first replay finds none there."""
        for path in self.data_dir.rglob("*.seg"):
            with path.open("rb") as file:
                os.fdatasync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def wait_for_sorting(self) -> None:
        """Return when the bookies have sorted what they found at their start, or what they think is worth it."""
        rewritten, changed_at = 0, time.monotonic()
        while True:
            time.sleep(1)
            metrics = self.metrics()
            if metrics["bookie_rewritten_bytes_total"] != rewritten:
                rewritten, changed_at = metrics["bookie_rewritten_bytes_total"], time.monotonic()
            # The rewritten bytes include indexes, so they overstate the sorted share a little.
            share = min(1, rewritten / metrics["bookie_live_bytes"])
            if share == 1 and not metrics["bookie_unsorted_segments"]:
                return
            if time.monotonic() - changed_at > SORT_DELAY_SECONDS:
                print(f"note: {self.binary} has sorted only {share:.0%} of the stored data", file=sys.stderr)
                return


@contextmanager
def start(binary: Path, data_dir: Path, *, sorts: bool = False) -> Iterator[Servers]:
    """Run a cluster on a new or a stored directory, and stop it cleanly after the block."""
    grpc, http_address, kafka, sqs, amqp = free_addresses(5)
    command = [str(binary), "up", "--processes", "--restart=never", f"--data-dir={data_dir}", f"--listen={grpc}"]
    command += [f"--http={http_address}", f"--kafka={kafka}", f"--sqs={sqs}", f"--amqp={amqp}"]
    command += ["--amqp-management=off", "--schema-registry=off"]
    command += [f"--set={SETTINGS},bookie.sort-segments={str(sorts).lower()}"]
    log, environment = data_dir.with_suffix(".log"), clean_environment()
    with (
        log.open("wb") as output,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment) as up,
    ):
        try:
            wait_until("the cluster to start", lambda: up.poll() is not None or "serves on" in log.read_text())
            if up.returncode is not None:
                raise CheckError(f"{binary} up exited with code {up.returncode}:\n{log.read_text()}")
            pids = {name: int((data_dir / f"pids/{name}.pid").read_text().split()[0]) for name in MEMBERS}
            ports = json.loads((data_dir / "up.json").read_text())["ports"]
            metrics_ports = {name: ports[f"{name}-http"] for name in MEMBERS}
            servers = Servers(binary, data_dir, grpc, kafka, sqs, amqp, pids, metrics_ports)

            def owns_all_partitions() -> bool:
                metrics = servers.metrics()
                is_opening = metrics["broker_partitions_opening"] > 0
                return metrics["broker_partitions_owned"] >= metrics["meta_partitions"] and not is_opening

            wait_until("the broker to open its partitions", owns_all_partitions)
            yield servers
        finally:
            up.terminate()
