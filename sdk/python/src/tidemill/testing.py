"""A real, temporary cluster for an application's tests."""

import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from ._blocking import Client
from ._durations import Duration, seconds
from ._options import ConnectOptions

__all__ = ["Cluster", "cluster"]

_READY = re.compile(r"tidemill serves on (\S+) .*Kafka bootstrap server: (\S+)\n", re.DOTALL)


@dataclass(frozen=True)
class Cluster:
    """A running `tidemill up`."""

    server: str
    """The gRPC address."""
    kafka: str
    """The bootstrap address for Kafka clients."""
    data_dir: Path
    options: ConnectOptions
    """Options for `connect` that override the environment. With `--secure`, they are the administrator's."""

    def connect(self) -> Client:
        """Return a blocking client. For asyncio, call `tidemill.aio.connect(cluster.server, **cluster.options)`."""
        return Client(self.server, **self.options)


@contextmanager
def cluster(*flags: str, timeout: Duration = 120.0) -> Iterator[Cluster]:
    """Run `tidemill up` with one bookie on free loopback ports, and delete its data at the end of the block.

    The binary is TIDEMILL_BIN, or `tidemill` on the PATH. `flags` are further arguments, such as "--secure" or
    "--brokers=2". Raises RuntimeError with the cluster's log if it is not ready within `timeout` seconds.
    """
    timeout = seconds(timeout)
    defaults = dict.fromkeys(["--listen", "--http", "--kafka"], "127.0.0.1:0")
    defaults |= {"--bookies": "1", "--sqs": "off", "--amqp": "off", "--schema-registry": "off"}
    given = {flag.partition("=")[0] for flag in flags}
    # Variables such as TIDEMILL_OFFLOAD would connect the test to the developer's real data.
    env = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMILL_")}
    with tempfile.TemporaryDirectory(prefix="tidemill-") as folder, Path(folder, "log").open("wb") as output:
        data, log = Path(folder, "data"), Path(output.name)
        command = [os.environ.get("TIDEMILL_BIN") or "tidemill", "up", f"--data-dir={data}", *flags]
        command += [f"{flag}={value}" for flag, value in defaults.items() if flag not in given]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=env) as process:
            try:
                deadline = time.monotonic() + timeout
                while not (ready := _READY.search(log.read_text(errors="replace"))):
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError(f"tidemill up did not start:\n{log.read_text(errors='replace')}")
                    time.sleep(0.05)
                options = ConnectOptions(ca_file="", token_file="", cert_file="", key_file="", tls_server_name="")
                if "--secure" in given:
                    options["ca_file"], options["token_file"] = data / "tls/ca.crt", data / "admin.token"
                yield Cluster(ready[1], ready[2], data, options)
            finally:
                process.terminate()
                try:
                    process.wait(timeout)
                except subprocess.TimeoutExpired:
                    process.kill()
                    raise
