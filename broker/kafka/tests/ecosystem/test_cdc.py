"""examples/cdc: Debezium on distributed Connect copies the changes of a Postgres table, exactly once."""

import json
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest
from cluster import free_addresses
from helpers import WAIT, start
from programs import EXAMPLES, background, committed_records, java, properties, run

EXAMPLE = EXAMPLES / "cdc"
TOPIC = "shop.public.customers"


def postgres_programs():
    # Debian keeps the server's programs out of the PATH.
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    assert found, "Postgres is not installed: sudo apt-get install postgresql"
    return Path(found).resolve().parent


@pytest.fixture
def postgres(tmp_path):
    """Return the port of a new server, and a function that runs SQL on it."""
    programs, port = postgres_programs(), free_addresses(1)[0].split(":")[1]
    with tempfile.TemporaryDirectory() as data:
        options = {"cwd": data}
        if os.geteuid() == 0:
            # Postgres refuses to run as root.
            nobody = pwd.getpwnam("nobody")
            os.chown(data, nobody.pw_uid, nobody.pw_gid)
            options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        initdb = [programs / "initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", data]
        subprocess.run(initdb, check=True, **options)
        server = [programs / "postgres", "-D", data, "-h", "127.0.0.1", "-p", port, "-k", "", "--wal_level=logical"]
        address = ["-h", "127.0.0.1", "-p", port, "-U", "postgres", "-d", "postgres"]
        with background(tmp_path / "postgres", server, **options) as running:
            running.wait_until("Postgres", lambda: subprocess.call([programs / "pg_isready", "-q", *address]) == 0)
            yield port, lambda sql: run([programs / "psql", "-X", "-v", "ON_ERROR_STOP=1", *address], sql)
            # An immediate shutdown, which does not wait for replication.
            running.process.send_signal(signal.SIGQUIT)
            running.process.wait(WAIT)


def rest(address, path, body=None):
    """Send a request to a worker, with PUT if it has a body. Return None while the worker is not ready for it."""
    data, headers = body and json.dumps(body).encode(), {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{address}{path}", data, headers, method="PUT" if body else "GET")
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        assert error.code != 400, error.read()
        print(path, error.code, error.read())
    except urllib.error.URLError as error:
        if not isinstance(error.reason, ConnectionRefusedError):
            raise
    return None


@contextmanager
def worker(cluster, log):
    (address,) = free_addresses(1)
    overrides = {
        "bootstrap.servers": cluster.kafka,
        "listeners": f"http://{address}",
        # By default the tasks of a lost worker wait five minutes for its return.
        "scheduled.rebalance.max.delay.ms": 0,
    }
    file = properties(log.with_suffix(".properties"), overrides, EXAMPLE / "worker.properties")
    with background(log, java(EXAMPLE / "pom.xml", "org.apache.kafka.connect.cli.ConnectDistributed", file)) as running:
        running.wait_until("the worker", lambda: rest(address, "/health") is not None)
        yield address, running


def changes(cluster):
    """Return the operations and new names of each row. A tombstone is None."""
    found = {}
    if TOPIC in cluster.admin.list_topics(timeout=WAIT).topics:
        for line in committed_records(cluster.kafka, TOPIC, "%k\t%s"):
            key, value = line.split("\t")
            event = json.loads(value or "null")
            change = event and (event["op"], event["after"] and event["after"]["name"])
            found.setdefault(json.loads(key)["id"], []).append(change)
    return found


def test_every_change_arrives_once_although_a_worker_is_killed(postgres, tmp_path):
    port, sql = postgres
    sql((EXAMPLE / "customers.sql").read_text())
    connector = json.loads((EXAMPLE / "connector.json").read_text()) | {"database.port": port}
    expected = {1: [("r", "Alice")], 2: [("r", "Bob")]}

    def check(running):
        total = sum(map(len, expected.values()))
        running.wait_until(f"{total} changes", lambda: sum(map(len, changes(cluster).values())) >= total)
        assert changes(cluster) == expected

    def insert(ids):
        sql("".join(f"INSERT INTO customers VALUES ({n}, 'name {n}');" for n in ids))
        expected.update({n: [("c", f"name {n}")] for n in ids})

    with start(tmp_path / "data", "--brokers=2") as cluster, worker(cluster, tmp_path / "first") as (address, first):
        first.wait_until("the connector", lambda: rest(address, "/connectors/shop/config", connector) is not None)
        check(first)
        sql("UPDATE customers SET name = 'Alicia' WHERE id = 1; DELETE FROM customers WHERE id = 2;")
        expected[1] += [("u", "Alicia")]
        expected[2] += [("d", None), None]
        check(first)
        with worker(cluster, tmp_path / "second") as (_, second):
            insert(range(100, 300))
            first.process.kill()
            insert(range(300, 400))
            check(second)
