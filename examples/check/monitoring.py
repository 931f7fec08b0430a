"""Lets Prometheus scrape real clusters. Every query must return data, and twelve alerts must fire when provoked.

The rules are loaded without their `for` durations, so that the check does not take a quarter of an hour.
"""

import json
import re
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from cluster import CheckError, Cluster, free_addresses, start_cluster, wait_until

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "charts/tidemill-operator"
RULES = (CHART / "alerts/cluster.yaml").read_text()
LAG = 100_001
GRPC_ONLY = ("--kafka=off", "--sqs=off", "--amqp=off")


@contextmanager
def running(command: list[str], log: Path) -> Iterator[None]:
    """Run a server for the duration of the block."""
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield
        except CheckError:
            print(*log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            process.terminate()


def query(prometheus: str, expression: str) -> list[Any]:
    """Return the series of an instant query, or nothing while Prometheus is starting."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    url = f"http://{prometheus}/api/v1/query?" + urllib.parse.urlencode({"query": expression})
    try:
        with opener.open(url, timeout=30) as response:
            return list(json.load(response)["data"]["result"])
    except OSError:
        return []


def expressions() -> list[str]:
    """Return the queries of the dashboard, the KEDA example and the manual, and every metric that an alert uses."""
    panels = json.loads((CHART / "dashboards/cluster.json").read_text())["panels"]
    found = [re.sub(r"\$\w+", ".*", target["expr"]) for panel in panels for target in panel.get("targets", [])]
    found += re.findall(r"query: (.*)", (ROOT / "examples/keda/scaledobjects.yaml").read_text())
    manual = "".join(page.read_text() for page in sorted((ROOT / "docs").rglob("*.md")))
    for block in re.findall(r"```promql\n(.*?)\n```", manual, re.DOTALL):
        # The steps of a subquery are longer than this check.
        found += re.split(r"\n(?=sum)", block.replace("[30d:5m]", "[1m:1s]"))
    in_alerts = set(re.findall(r"tidemill_(?:broker|bookie|meta)_\w+(?:\{.*?\})?", RULES))
    # Only a library writes a group's dead letter. The broker's tests check this series, and alert_tests.yml its alert.
    return found + sorted(in_alerts - {"tidemill_broker_group_dead_letters_total"})


def configure(folder: Path, targets: dict[str, list[str]]) -> Path:
    """Write the configuration of Prometheus, with the labels that the PodMonitor adds."""
    (folder / "rules.yaml").write_text(re.sub(r" +for: \w+\n", "", RULES))
    labels = {"namespace": "default"}
    groups = [{"targets": t, "labels": labels | {"tidemill_dev_cluster": n}} for n, t in targets.items()]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(folder / "rules.yaml")],
        "scrape_configs": [{"job_name": "tidemill", "static_configs": groups}],
    }
    (folder / "prometheus.yaml").write_text(json.dumps(config))
    return folder / "prometheus.yaml"


def provoke(cluster: Cluster, source: Cluster, prometheus: str, folder: Path) -> None:
    """Check the queries on a busy cluster, and then the alerts."""

    def fires(alert: str, name: str) -> bool:
        return bool(query(prometheus, f'ALERTS{{alertname="{alert}", tidemill_dev_cluster="{name}"}}'))

    def has_data(expression: str) -> bool:
        return bool(query(prometheus, expression))

    def is_quiet(alert: str) -> bool:
        return not fires(alert, "demo")

    (folder / "records").write_text("x\n" * LAG)
    cluster.cli("topic", "create", "orders")
    cluster.cli("group", "reset", "billing", "--topic=orders", "--to=earliest", "--execute")
    cluster.cli("topic", "create", "clicks", "--partitions=1")
    cluster.cli("group", "reset", "analytics", "--topic=clicks", "--to=earliest", "--execute")
    (folder / "click").write_text("x\n")
    cluster.cli("produce", "clicks", f"--file={folder / 'click'}")
    cluster.cli("topic", "truncate", "clicks", "--before=latest", "--yes")
    cluster.cli("group", "reset", "archive", "--topic=clicks", "--to=latest", "--execute")
    cluster.cli("group", "pause", "archive")
    cluster.cli("tenant", "set", "shop", "--names=shop-*", "--max-stored-bytes=0")
    cluster.cli("tenant", "set", "sales", "--names=orders")
    cluster.cli("queue", "create", "jobs")
    cluster.cli("queue", "send", "jobs", "one")
    cluster.cli("queue", "create", "mail")
    cluster.cli("queue", "send", "mail", "one")
    receipt = cluster.cli("queue", "receive", "mail", "--wait=60s", "-o", "receipt").strip()
    cluster.cli("queue", "reject", "mail", receipt)
    cluster.cli("produce", "orders", f"--file={folder / 'records'}")
    for expression in expressions():
        wait_until(f"data for {expression}", partial(has_data, expression))
    for label, name in (("tenant", "sales"), ("topic", "orders")):
        written = f'sum(tidemill_broker_{label}_written_records_total{{{label}="{name}"}}) == {LAG}'
        wait_until(f"the records of {label} {name}", partial(has_data, written))
    wait_until("the lag alert", lambda: fires("TidemillGroupLagHigh", "demo"))
    wait_until("the alert for the lost record", lambda: fires("TidemillGroupLostRecords", "demo"))
    wait_until("the alert for the paused group", lambda: fires("TidemillConsumptionPaused", "demo"))
    wait_until("the alert for the rejected message", lambda: fires("TidemillQueueKeepsDeadLetters", "demo"))
    wait_until("the alert for the full tenant", lambda: fires("TidemillTenantFull", "demo"))
    wait_until("the alert for the bucket's expired CA", lambda: fires("TidemillCertificateExpiresSoon", "demo"))
    mirror_alerts = ("TidemillMirrorIsBehind", "TidemillMirrorSourceUnreachable")
    cluster_alerts = ("TidemillUnderReplicated", "TidemillPartitionsUnavailable", "TidemillQuorumHasNoLeader")
    spread_alerts = ("TidemillNodeHoldsQuorum", "TidemillZoneHoldsQuorum")
    for alert in spread_alerts:
        wait_until(f"{alert} for a single bookie", partial(fires, alert, "full"))
    clock_alerts = ("TidemillClockSkew", "TidemillStoredTimeAhead")
    for alert in (*cluster_alerts, *mirror_alerts, *spread_alerts, *clock_alerts):
        wait_until(f"{alert} to be quiet on a healthy cluster", partial(is_quiet, alert))
    if fires("TidemillQueueLostMessages", "demo"):
        raise CheckError("TidemillQueueLostMessages fires although the queue has lost nothing")
    cluster.cli("topic", "truncate", "jobs", "--before=latest", "--yes")
    wait_until("the alert for the truncated queue", lambda: fires("TidemillQueueLostMessages", "demo"))
    cluster.cli("consume", "mirrored", "--max=1")
    cluster.cli("mirror", "alter", "default", "--max-lag=1s")
    source.kill("broker-0")
    for alert in mirror_alerts:
        wait_until(f"{alert} without a source", partial(fires, alert, "demo"))
    cluster.kill("bookie-2")
    cluster.cli("produce", "orders", f"--file={folder / 'records'}")
    wait_until("the under-replication alert", lambda: fires("TidemillUnderReplicated", "demo"))
    wait_until("the full disk alert", lambda: fires("TidemillDiskFull", "full"))
    wait_until("the alert for the killed bookie", lambda: fires("TidemillMemberDown", "demo"))
    # Without any broker, no series counts the partitions that have an owner.
    cluster.kill("broker-0")
    wait_until("the alert for partitions without an owner", lambda: fires("TidemillPartitionsUnavailable", "demo"))


def main() -> None:
    """Check with the binary that the command line names."""
    subprocess.run(["promtool", "test", "rules", str(ROOT / "examples/check/alert_tests.yml")], check=True)
    binary = Path(sys.argv[1])
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (kafka,) = free_addresses(1)
        source_flags = ["--bookies=1", "--set=broker.internal-partitions=2", f"--kafka={kafka}", *GRPC_ONLY[1:]]
        flags = [f"--offload={folder / 'bucket'}", f"--mirror-from={kafka}", *GRPC_ONLY]
        flags.append(f"--offload-ca-file={Path(__file__).with_name('expired.crt')}")
        with (
            start_cluster(binary, folder / "source", 1, *source_flags) as source,
            start_cluster(binary, folder / "data", 1, *flags) as cluster,
        ):
            (folder / "record").write_text("x\n")
            source.cli("topic", "create", "mirrored", "--partitions=1")
            source.cli("produce", "mirrored", f"--file={folder / 'record'}")
            prometheus, grpc, http = free_addresses(3)
            ports = json.loads((folder / "data/up.json").read_text())["ports"]
            members = [f"127.0.0.1:{port}" for member, port in ports.items() if member.endswith("-http")]
            config = configure(folder, {"demo": members, "full": [http]})
            # A bookie whose disk is above its limit.
            full = [str(binary), "up", "--bookies=1", f"--data-dir={folder / 'full'}", f"--listen={grpc}"]
            full += [f"--http={http}", "--set=bookie.disk-read-only-percent=2"]
            full += ["--set=bookie.disk-read-write-percent=1", "--set=bookie.node=a", "--set=bookie.zone=a", *GRPC_ONLY]
            server = ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={folder / 'tsdb'}"]
            server += [f"--web.listen-address={prometheus}"]
            with running(full, folder / "full.log"), running(server, folder / "prometheus.log"):
                provoke(cluster, source, prometheus, folder)
    print(f"{len(expressions())} queries returned data, and twelve alerts fired")


if __name__ == "__main__":
    main()
