"""What an operation runs on, and how it is measured."""

import random
import subprocess
import time
import uuid
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import tidemill

from cluster import WAIT_LIMIT_SECONDS, CheckError
from costs.kafka_wire import Connection
from costs.servers import BOOKIES, BROKER, MEMBERS, Servers, clean_environment, cpu_seconds

SIZES = (100, 10_000)

# The figures of one run for each record or request, by the keys of `COLUMNS`.
type Cost = dict[str, float]

COLUMNS = {
    "requests": "Requests",
    "quorum": "Quorum requests",
    "adds": "Adds",
    "syncs": "Syncs",
    "added_bytes": "Added bytes",
    "disk_bytes": "Disk bytes",
    "read_bytes": "Read bytes",
    "faults": "Page faults",
    "broker_us": "Broker µs",
    "servers_us": "Servers µs",
    "client_us": "Client µs",
}


@dataclass
class Meter:
    """What the block of `Session.measure` can correct."""

    # The records or requests by which the costs are divided.
    units: int
    # Requests that only checked whether the operation had ended.
    probes: int = 0
    # The client's CPU for each unit, if the client is neither this process nor one that outlives the block.
    client_us: float | None = None


@dataclass
class Session:
    """A cluster with the clients that prepare its operations."""

    servers: Servers
    client: tidemill.Client
    kafka: Connection
    # The folder with LANGUAGE/run.
    programs: Path
    # Multiplies the numbers of records, requests and topics.
    scale: float
    # The bytes of a value in the current operation.
    size: int = SIZES[0]
    # How many operations have run on this cluster since its start.
    turn: int = 0
    cost: Cost = field(default_factory=dict)

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def bulk(self) -> int:
        """Return the number of records of an operation that sends them in batches."""
        return self.scaled(min(100_000, 100_000_000 // self.size))

    def value(self) -> bytes:
        """Return a value whose text before the first space is `v`, which is how the conformance programs name it."""
        return b"v " + random.randbytes(self.size).hex().encode()[: self.size - 2]

    def cli(self, *words: str, lines: bytes = b"") -> bytes:
        """Run a command of the measured binary, and return its output."""
        command = [str(self.servers.binary), f"--server={self.servers.grpc}", *words]
        limit = WAIT_LIMIT_SECONDS * max(1, self.scale)
        done = subprocess.run(command, input=lines, capture_output=True, env=clean_environment(), timeout=limit)
        if done.returncode != 0:
            raise CheckError(f"tidemill {' '.join(words)} failed: {done.stderr.decode()}")
        return done.stdout

    def new_topic(self, partitions: int = 1) -> str:
        name = f"t-{uuid.uuid4().hex}"
        self.client.create_topic(name, partitions=partitions)
        return name

    def new_queue(self, settings: dict[str, str] | None = None) -> str:
        name = f"q-{uuid.uuid4().hex}"
        self.client.create_queue(name, settings=settings or {})
        return name

    def fill(self, topic: str, records: int) -> str:
        """Write records with distinct keys to a topic or to the topic of a queue, and return its name."""
        value = self.value()
        for result in [self.client.publish_async(topic, value, key=b"%d" % number) for number in range(records)]:
            result.result()
        return topic

    def wait_for_end(self, topic: str, offset: int, meter: Meter, check: Callable[[], None]) -> None:
        """Poll until the first partition is committed up to `offset`. `check` raises if that cannot happen."""
        while True:
            meter.probes += 1
            if self.kafka.committed_end(topic) >= offset:
                return
            check()
            time.sleep(0.02)

    @contextmanager
    def measure(self, units: int, client_pid: int = 0) -> Iterator[Meter]:
        """Set `cost` to that of the block. The client is this process unless `client_pid` names another."""
        servers, meter = self.servers, Meter(units)

        def read_clocks() -> Cost:
            clocks = {"broker_us": servers.cpu(BROKER) * 1e6, "servers_us": servers.cpu(*MEMBERS) * 1e6}
            return clocks | {"faults": servers.page_faults()}

        # The metrics are read outside the clocks, because they cost CPU too.
        servers.settle()
        before = self.read_counters() | read_clocks()
        started, client_before = time.monotonic(), cpu_seconds(client_pid)
        yield meter
        elapsed, client = time.monotonic() - started, cpu_seconds(client_pid) - client_before
        servers.settle()
        after = read_clocks() | self.read_counters()
        after["requests"] -= meter.probes
        self.cost = {name: (after[name] - before[name]) / meter.units for name in before}
        self.cost["elapsed_us"] = elapsed * 1e6 / meter.units
        self.cost["client_us"] = client * 1e6 / meter.units if meter.client_us is None else meter.client_us

    def read_counters(self) -> Cost:
        metrics = self.servers.metrics()

        def total(name: str) -> int:
            if f"{name}_total" not in metrics:
                raise CheckError(f"{self.servers.binary} lacks the metric tidemill_{name}_total")
            return metrics[f"{name}_total"]

        return {
            # A listener has no series before its first request.
            "requests": metrics["broker_listener_requests_total"],
            "quorum": total("meta_reads") + total("meta_proposals"),
            "adds": total("bookie_adds") / len(BOOKIES),
            # An idle disk writes a closing group, so their number depends on the pauses between writes.
            "syncs": (total("bookie_groups") - total("bookie_closing_groups")) / len(BOOKIES),
            "added_bytes": total("bookie_add_bytes") / len(BOOKIES),
            "disk_bytes": total("bookie_written_bytes") / len(BOOKIES),
            "read_bytes": total("bookie_read_bytes"),
        }


@contextmanager
def connect(servers: Servers, programs: Path, scale: float) -> Iterator[Session]:
    options = tidemill.ConnectOptions(ca_file="", token_file="", cert_file="", key_file="", tls_server_name="")
    with tidemill.connect(servers.grpc, **options) as client, Connection(servers.kafka) as kafka:
        yield Session(servers, client, kafka, programs, scale)


@dataclass(frozen=True)
class Operation:
    """A row of the table, and a load of a comparison."""

    # INTERFACE/OPERATION
    name: str
    # Calls `Session.measure` once.
    run: Callable[[Session], None]
    # Writes what `run` reads. The cluster restarts in between, which empties the broker's cache.
    store: Callable[[Session], None] | None = None
    sizes: tuple[int, ...] = SIZES
    # Whether the bookies sort the stored data first.
    is_sorted: bool = False

    def cost(self, session: Session, size: int) -> Cost:
        session.size = size
        self.run(session)
        session.turn += 1
        return session.cost


def keep_in_flight[T](items: Iterable[T], window: int, send: Callable[[T], None], wait: Callable[[T], None]) -> None:
    """Send each item and wait for it, with at most `window` outstanding."""
    pending: deque[T] = deque()
    for item in items:
        if len(pending) == window:
            wait(pending.popleft())
        send(item)
        pending.append(item)
    for item in pending:
        wait(item)
