"""A temporary Tidemill cluster on free loopback ports, for checking the examples."""

import json
import os
import random
import signal
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# Every wait ends as soon as its condition holds. The limit only turns a hang into an error.
WAIT_LIMIT_SECONDS = 180


class CheckError(Exception):
    """An example or a documentation page does not do what it claims."""


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    """Poll `condition` until it returns true, or raise CheckError after the wait limit."""
    deadline = time.monotonic() + WAIT_LIMIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise CheckError(f"timed out after {WAIT_LIMIT_SECONDS} s waiting for {what}")
        time.sleep(0.1)


def free_addresses(count: int) -> list[str]:
    """Return unused loopback addresses below the ephemeral range, which outgoing connections could take."""
    ports: set[int] = set()
    while len(ports) < count:
        port = random.randrange(10_000, 20_000)
        claim = socket.socket(type=socket.SOCK_DGRAM)
        with socket.socket() as probe:
            try:
                claim.bind(("127.0.0.1", port))
                probe.bind(("127.0.0.1", port))
            except OSError:
                claim.close()
                continue
        # As in the e2e tests, the UDP port with the same number locks the TCP port until this process exits.
        claim.detach()
        ports.add(port)
    return [f"127.0.0.1:{port}" for port in ports]


def is_ready(http_address: str, ca_file: Path | None = None) -> bool:
    """Return whether /readyz at this address reports success. With a CA file, the request uses HTTPS."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        if ca_file is not None:
            https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file))
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        with opener.open(f"{'https' if ca_file else 'http'}://{http_address}/readyz", timeout=5):
            return True
    except OSError:
        return False


@dataclass
class Cluster:
    """A running `tidemill up --processes`."""

    binary: Path
    data_dir: Path
    servers: list[str]

    def cli(self, *args: str) -> str:
        """Run a `tidemill` command against the cluster and return its standard output."""
        command = [str(self.binary), "--server", ",".join(self.servers), *args]
        result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_LIMIT_SECONDS, check=False)
        if result.returncode != 0:
            raise CheckError(f"tidemill {' '.join(args)} failed: {result.stderr}")
        return result.stdout

    def cli_json(self, *args: str) -> Any:
        """Run a `tidemill` command with JSON output and return the parsed document."""
        return json.loads(self.cli(*args, "-o", "json"))

    def brokers(self) -> dict[str, str]:
        """Return the address of each live broker by name."""
        members = self.cli_json("cluster", "members")
        return {m["name"]: m["address"] for m in members if m["role"] == "broker" and m["live"]}

    def kill(self, member: str) -> None:
        """Send SIGKILL to one member. It is not restarted."""
        os.kill(int((self.data_dir / "pids" / f"{member}.pid").read_text()), signal.SIGKILL)


@contextmanager
def start_cluster(binary: Path, data_dir: Path, brokers: int, *flags: str) -> Iterator[Cluster]:
    """Run a cluster for the duration of the block. If the block fails, print the end of the brokers' logs."""
    grpc, http = free_addresses(2)
    command = [str(binary), "up", "--processes", "--restart=never", f"--brokers={brokers}"]
    command += [f"--data-dir={data_dir}", f"--listen={grpc}", f"--http={http}", *flags]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            wait_until("the cluster to start", lambda: process.poll() is not None or is_ready(http))
            if process.returncode is not None:
                raise CheckError(f"tidemill up exited with code {process.returncode}")
            cluster = Cluster(binary, data_dir, [grpc])
            wait_until("all brokers", lambda: len(cluster.brokers()) == brokers)
            cluster.servers = list(cluster.brokers().values())
            yield cluster
        except Exception:
            for log in sorted(data_dir.glob("logs/broker-*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-20:], sep="\n", file=sys.stderr)
            raise
        finally:
            process.terminate()
