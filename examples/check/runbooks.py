"""Runs the blocks of the runbooks that are marked `cure: NAME`, on a cluster of its own, which they may break.

Each cure gets the situation that its page describes, and must leave the cluster healthy with all its records.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from blocks import CURES, parse
from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, start_cluster, wait_until

ROOT = Path(__file__).resolve().parents[2]
RECORDS = [str(number) for number in range(100)]


def shell(cluster: Cluster, script: str) -> subprocess.CompletedProcess[str]:
    """Run a script in which `tidemill` uses the cluster."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMILL_")}
    env |= {"TIDEMILL_SERVER": cluster.servers[0], "BINARY": str(cluster.binary)}
    command = ["bash", "-eu", "-o", "pipefail", "-c", f'tidemill() {{ "$BINARY" "$@"; }}\n{script}']
    return subprocess.run(
        command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_LIMIT_SECONDS
    )


def run(cluster: Cluster, script: str) -> str:
    """Return the output of a script that must succeed."""
    done = shell(cluster, script)
    if done.returncode != 0:
        raise CheckError(f"this failed:\n{script}\n{done.stdout}{done.stderr}")
    return done.stdout


def bookie(cluster: Cluster, name: str) -> Any:
    """Return a bookie as `cluster members` lists it."""
    return next(member for member in cluster.cli_json("cluster", "members") if member["name"] == name)


def lose_bookie(cluster: Cluster) -> str | None:
    """Kill a bookie, and return its name."""
    cluster.kill("bookie-2")
    wait_until("the bookie to be down", lambda: not bookie(cluster, "bookie-2")["live"])
    return "bookie-2"


# What happens before each cure. It returns the bookie that the cure must retire, and for which `UUID` stands.
# The e2e tests inject slow disks and wrong keys; the commands that cure them do not depend on the fault.
FAULTS: dict[str, Callable[[Cluster], str | None]] = {
    "slow-bookie": lambda _: "bookie-1",
    "lost-bookie": lose_bookie,
    "bucket": lambda _: None,
}


def check_cure(cluster: Cluster, name: str, scripts: list[str]) -> None:
    """Cause a fault, run the blocks that cure it, and check the result."""
    if not scripts:
        raise CheckError(f"no block is marked `cure: {name}`")
    wait_until("a healthy cluster", lambda: shell(cluster, "tidemill cluster health").returncode == 0)
    replaced = FAULTS[name](cluster)
    uuid = str(bookie(cluster, replaced)["id"]) if replaced else ""
    for script in scripts:
        # The pause between two attempts is for people.
        run(cluster, script.replace("UUID", uuid).replace("sleep 5", "sleep 0.2"))
    if replaced and bookie(cluster, replaced)["state"] != "retired":
        raise CheckError(f"{name}: {replaced} is not retired")
    wait_until(f"health after {name}", lambda: shell(cluster, "tidemill cluster health").returncode == 0)
    if sorted(run(cluster, "tidemill consume orders --from earliest --until-end").split(), key=int) != RECORDS:
        raise CheckError(f"{name}: the topic's records have changed")


def main() -> None:
    blocks = [block for page in sorted((ROOT / "docs").rglob("*.md")) for block in parse(page.read_text("utf-8"))]
    with tempfile.TemporaryDirectory(prefix="tidemill-runbooks-") as directory:
        flags = ["--bookies=5", f"--offload={directory}/bucket", "--set=broker.internal-partitions=2"]
        flags += [f"--{front}=off" for front in ("kafka", "sqs", "amqp", "schema-registry")]
        with start_cluster(Path(sys.argv[1]).resolve(), Path(directory) / "data", 1, *flags) as cluster:
            run(cluster, "tidemill topic create orders --partitions 5")
            run(cluster, f"seq 0 {RECORDS[-1]} | sed 's/.*/&:&/' | tidemill produce orders --key-separator :")
            for name in CURES:
                check_cure(cluster, name, [block.text for block in blocks if block.marker == f"cure: {name}"])
                print(f"the runbook cures {name}", flush=True)


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        raise SystemExit(f"error: {error}") from None
