"""Runs the README's first command and its quickstart as they are written, with the default ports.

The other checks start a binary directly, so they cannot see whether the command that builds and starts it works.
"""

import os
import signal
import socket
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from blocks import missing_line, parse
from cluster import WAIT_LIMIT_SECONDS, CheckError, wait_until

ROOT = Path(__file__).resolve().parents[2]
PORTS = (7450, 7451)
MAX_DATA_BYTES = 100_000_000


def require_free_ports() -> None:
    """Raise an error if a default port is in use. The quickstart would otherwise write to somebody's cluster."""
    for port in PORTS:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                raise CheckError(f"the README's commands need port {port}: {error}") from None


def check(folder: Path) -> None:
    """Run the commands in `folder`, which is inside the checkout and has a link to its target folder."""
    blocks = parse((ROOT / "README.md").read_text(encoding="utf-8"))
    first, quickstart, expected = (
        next(block for block in blocks if block.marker == marker) for marker in ("run: background", "run", "output")
    )
    env = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMILL_")}
    env["XDG_CONFIG_HOME"] = str(folder)
    log = folder / "up.log"
    with log.open("wb") as output:
        up = subprocess.Popen(
            ["bash", "-c", f"exec {first.text}"],
            cwd=folder,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        wait_until("the cluster to start", lambda: up.poll() is not None or "console: " in log.read_text())
        if up.poll() is not None:
            raise CheckError(f"{first.text.strip()} exited with {up.returncode}")
        printed = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", quickstart.text],
            cwd=folder,
            env=env,
            stdout=subprocess.PIPE,
            text=True,
            timeout=WAIT_LIMIT_SECONDS,
            check=True,
        ).stdout
        if (line := missing_line(expected.text, printed)) is not None:
            raise CheckError(f"expected the line {line!r}, but the output was:\n{printed}")
        du = subprocess.run(["du", "-sk", "tidemill-data"], cwd=folder, stdout=subprocess.PIPE, check=True)
        if (size := int(du.stdout.split()[0]) * 1024) > MAX_DATA_BYTES:
            raise CheckError(f"the quickstart takes {size} bytes on disk: expected at most {MAX_DATA_BYTES}")
        up.terminate()
        if up.wait(WAIT_LIMIT_SECONDS) != 0:
            raise CheckError(f"after SIGTERM, the cluster exited with {up.returncode}")
        messages = log.read_text()
        if "Compiling tidemill-broker" in messages:
            raise CheckError("the command compiled the product again, although the tests had built it")
        if "for trying" not in messages or " audit: " in messages:
            raise CheckError("expected a line that says what the build is for, and no audit line")
        print(f"README.md: {first.text.strip()} and the quickstart work, in {size // 1_000_000} MB")
    except (CheckError, subprocess.SubprocessError) as error:
        raise CheckError(f"{error}\n{log.read_text()[-4000:]}") from None
    finally:
        with suppress(ProcessLookupError):
            os.killpg(up.pid, signal.SIGKILL)


def main() -> None:
    # Cargo finds the checkout from any folder in it. A hidden one is no part of the sources.
    with tempfile.TemporaryDirectory(prefix=".first-command-", dir=ROOT) as name:
        (Path(name) / "target").symlink_to(ROOT / os.environ.get("CARGO_TARGET_DIR", "target"))
        try:
            require_free_ports()
            check(Path(name))
        except CheckError as error:
            raise SystemExit(f"error: {error}") from None


if __name__ == "__main__":
    main()
