"""Runs about 200 clients of all protocols against three brokers with little memory, and reports every violation."""

import argparse
import logging
import os
import random
import re
import resource
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, wait_until
from crowd import grpc_clients, kafka_clients
from crowd.admin import Admin, connected_channel
from crowd.client import Client, Crowd, Role
from crowd.faults import inject_faults
from crowd.flow import Load
from crowd.memory import SCRAPE_SECONDS, PoolWatch, ProcessWatch
from crowd.population import LISTING, ROLES
from crowd.report import Report, Violation
from crowd.servers import Servers, start_servers

WARNINGS_PER_SERVER = 8
IDLE_TOPIC_PARTITIONS = 4
# Only turns a hang into a violation. A client may need one wait limit to find that messages are lost.
PHASE_LIMIT_SECONDS = 3 * WAIT_LIMIT_SECONDS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="e2e/crowd/run.sh", description=__doc__)
    parser.add_argument("--tidemill", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--duration", type=float, default=60, metavar="SECONDS", help="length of the load (default 60)")
    parser.add_argument("--bookies", type=int, default=1, metavar="N", help="number of bookies (default 1)")
    parser.add_argument("--topics", type=int, default=0, metavar="N", help="add N topics and clients that list them")
    parser.add_argument("--faults", action="store_true", help="freeze the quorum and a bookie for 20 s of each minute")
    parser.add_argument("--only", nargs="+", default=[""], metavar="TEXT", help="run the roles with TEXT in their name")
    parser.add_argument("--seed", type=int, default=1, help="seed of the clients' start times (default 1)")
    parser.add_argument("--logs", type=Path, metavar="DIR", help="copy the servers' logs to this folder")
    arguments = parser.parse_args()
    roles = ROLES + LISTING if arguments.topics else ROLES
    arguments.roles = [role for role in roles if any(text in role.name for text in arguments.only)]
    if not arguments.roles:
        parser.error(f"--only matches none of the roles: {', '.join(role.name for role in roles)}")
    return arguments


def prepare_process() -> None:
    """Keep the clients from finding other servers or credentials, and let them open enough sockets."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "TIDEMILL_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(
        AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull
    )
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    # py-amqp warns about each method that arrives while it closes a connection.
    logging.getLogger("amqp").setLevel(logging.ERROR)
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def create_internal_topics(crowd: Crowd) -> None:
    """Use groups, queues and transactions once. Their internal topics are created then, and are never deleted."""

    def use(client: Client) -> None:
        kafka_clients.churn(client)
        grpc_clients.churn(client)
        kafka_clients.open_transaction(client, Load(1, 1), hold_seconds=0)

    wait_until("the first client to succeed", Client(crowd, Role("first", use, 1), 0, first_broker=0).run_round)


def create_idle_topics(crowd: Crowd, count: int) -> None:
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda n: crowd.admin.create_topic(f"idle-{n}", IDLE_TOPIC_PARTITIONS), range(count)))


def start_clients(crowd: Crowd, roles: list[Role], seed: int) -> list[Client]:
    starts = random.Random(seed)
    clients: list[Client] = []
    for role in roles:
        for index in range(role.count):
            clients.append(Client(crowd, role, index, first_broker=len(clients)))
            clients[-1].start(starts.uniform(*role.start))
    return clients


def watch_pools_while(pools: PoolWatch, condition: Callable[[], bool], limit: float) -> None:
    deadline = time.monotonic() + limit
    next_scrape = 0.0
    while condition() and time.monotonic() < deadline:
        if time.monotonic() >= next_scrape:
            pools.scrape()
            next_scrape = time.monotonic() + SCRAPE_SECONDS
        time.sleep(0.2)


def run_crowd(servers: Servers, crowd: Crowd, pools: PoolWatch, arguments: argparse.Namespace) -> None:
    report = crowd.report
    create_internal_topics(crowd)
    pools.include_internal_topics()
    create_idle_topics(crowd, arguments.topics)
    clients = start_clients(crowd, arguments.roles, arguments.seed)

    with inject_faults(servers, crowd) if arguments.faults else nullcontext():
        watch_pools_while(pools, lambda: True, arguments.duration)
    # On a slow machine the load continues until every client has taken part.
    watch_pools_while(pools, lambda: not all(client.took_part for client in clients), PHASE_LIMIT_SECONDS)
    for client in clients:
        if not client.took_part:
            client.violation(Violation.STALLED, f"has done nothing; it is in {client.position()}")

    crowd.stopping.set()
    print(f"The clients finish their work at {report.elapsed():.0f} s.")
    watch_pools_while(pools, lambda: any(client.is_running() for client in clients), PHASE_LIMIT_SECONDS)
    for client in clients:
        if client.is_running():
            client.violation(Violation.STALLED, f"does not finish; it is in {client.position()}")
    if problem := crowd.admin.delete_all(""):
        report.violation(Violation.NOT_DELETED, "cluster", problem)

    print(f"The clients have gone at {report.elapsed():.0f} s.")
    pools.wait_until_idle()


def print_warnings(logs: Path) -> None:
    print("\nThe most frequent warnings of the servers:")
    for log in sorted(logs.glob("*.log")):
        with log.open(errors="replace") as lines:
            found = (re.search(r"(WARN|ERROR|panicked).*?(?= \w+=|$)", line) for line in lines)
            counts = Counter(match[0][:200] for match in found if match)
        for text, count in counts.most_common(WARNINGS_PER_SERVER):
            print(f"  {log.stem}, {count} times: {text}")


def main() -> bool:
    arguments = parse_arguments()
    prepare_process()
    with (
        tempfile.TemporaryDirectory(prefix="tidemill-crowd-") as folder,
        start_servers(arguments.tidemill, Path(folder), arguments.bookies) as servers,
    ):
        print(f"{sum(role.count * role.size for role in arguments.roles)} clients for {arguments.duration:.0f} s")
        report = Report()
        crowd = Crowd(servers.brokers, Admin(connected_channel(servers.brokers[0].grpc)), report)
        pools = PoolWatch(servers, report)
        processes = ProcessWatch(servers, report, row_seconds=min(max(arguments.duration / 30, 10), 60))
        processes.start()
        try:
            run_crowd(servers, crowd, pools, arguments)
        except KeyboardInterrupt:
            report.violation(Violation.INTERRUPTED, "test", "the last checks did not run")
        processes.finish()
        pools.print_peaks()
        if report.has_violations():
            print_warnings(servers.data_dir / "logs")
        if arguments.logs:
            shutil.copytree(servers.data_dir / "logs", arguments.logs, dirs_exist_ok=True)
        report.close()
        return not report.has_violations()


if __name__ == "__main__":
    try:
        passed = main()
    except (Exception, KeyboardInterrupt):
        traceback.print_exc()
        passed = False
    sys.stdout.flush()
    # The threads of a stalled client would block a normal exit.
    os._exit(0 if passed else 1)
