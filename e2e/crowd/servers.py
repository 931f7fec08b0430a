"""The cluster under test: three brokers, their bookies and one quorum member, each as a process."""

import json
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, free_addresses, start_cluster

MIB = 1 << 20
MEMORY_BYTES = 64 * MIB
MEMORY_CAP = MEMORY_BYTES * 3 // 2 + 64 * MIB
BROKERS = 3
INTERNAL_TOPICS = 3
INTERNAL_PARTITIONS = 6

SETTINGS = [
    f"broker.memory-bytes={MEMORY_BYTES}",
    f"broker.internal-partitions={INTERNAL_PARTITIONS}",
    # A busy machine must not cause a failover, which would disconnect clients.
    "meta.session-ttl-ms=600000",
    "broker.ensemble-change-delay-ms=600000",
    # Deleted data leaves the disks soon, so that a long run needs no more space than a short one.
    "bookie.segment-bytes=32MiB",
    "bookie.gc-pass-ms=20s",
]


@dataclass(frozen=True)
class Broker:
    """A broker's name and addresses."""

    name: str
    grpc: str
    kafka: str
    sqs: str
    amqp: str
    http: str

    def metrics(self) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.http}/metrics", timeout=WAIT_LIMIT_SECONDS) as response:
            return str(response.read().decode())


@dataclass(frozen=True)
class Servers:
    brokers: list[Broker]
    pids: dict[str, int]
    data_dir: Path


@contextmanager
def start_servers(binary: Path, data_dir: Path, bookies: int) -> Iterator[Servers]:
    listeners = {
        f"broker-{index}": dict(zip(("kafka", "sqs", "amqp"), free_addresses(3), strict=True))
        for index in range(BROKERS)
    }
    flags = [f"--bookies={bookies}", "--kafka=off", "--sqs=off", "--amqp=off"]
    flags += [f"--set={setting}" for setting in SETTINGS]
    for name, addresses in listeners.items():
        flags += [f"--set={name}.{protocol}-listen={address}" for protocol, address in addresses.items()]
    with start_cluster(binary, data_dir, BROKERS, *flags) as cluster:
        ports = json.loads((data_dir / "up.json").read_text())["ports"]
        brokers = [
            Broker(name, grpc=address, http=f"127.0.0.1:{ports[f'{name}-http']}", **listeners[name])
            for name, address in sorted(cluster.brokers().items())
        ]
        pids = {file.stem: int(file.read_text()) for file in sorted(data_dir.glob("pids/*.pid"))}
        yield Servers(brokers, pids, data_dir)
