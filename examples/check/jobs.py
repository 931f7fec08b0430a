"""Runs one language's queue worker. It must finish the good jobs, and the bad one must become a dead letter."""

import argparse
import subprocess
import tempfile
from pathlib import Path

from cluster import CheckError, Cluster, start_cluster, wait_until

JOBS = [f"job-{n}" for n in range(20)]


def run(cluster: Cluster, worker: list[str], folder: Path) -> None:
    """Send the jobs, run the worker until the queue is empty, and check the result."""
    cluster.cli("queue", "create", "jobs", "--max-deliveries=2", "--dead-letter=dead")
    (folder / "jobs").write_bytes("\n".join(JOBS).encode() + b"\nbad \xff\n")
    cluster.cli("queue", "send", "jobs", "--raw", f"--file={folder / 'jobs'}")

    def finished() -> bool:
        counts = cluster.cli_json("queue", "describe", "jobs")
        return (counts["acknowledged"], counts["deadLettered"]) == (len(JOBS), 1)

    with subprocess.Popen([*worker, cluster.servers[0], "jobs"], stdout=subprocess.PIPE, text=True) as process:
        try:
            wait_until("the worker to finish", lambda: process.poll() is not None or finished())
        finally:
            process.terminate()
        printed = process.communicate()[0].split()
    if set(printed) != set(JOBS):
        raise CheckError(f"the worker printed {printed}")
    dead = cluster.cli_json("queue", "receive", "dead", "--wait=60s")["deadLetter"]
    if dead["deliveries"] != 2 or "utf-8" not in dead["error"]:
        raise CheckError(f"unexpected dead letter: {dead}")


def main() -> None:
    """Check the worker that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tidemill", type=Path)
    parser.add_argument("worker", nargs="+")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, start_cluster(args.tidemill, Path(name) / "data", 1) as cluster:
        run(cluster, args.worker, Path(name))


if __name__ == "__main__":
    main()
