"""Kafka's share consumer and its tool for share groups, on three brokers."""

from collections import defaultdict

from cluster import wait_until
from helpers import WAIT, start
from programs import POMS, TOOLS, background, kafka, run
from test_share_groups import from_earliest, offsets, queue_coordinator

RECORDS = 600


def counts(workers):
    found = defaultdict(list)
    for event in workers.events():
        found[event["value"]].append(event["count"])
    return found


def test_the_java_share_consumer_and_its_tool(tmp_path, name):
    with start(tmp_path / "data", "--processes", "--restart=never", "--brokers=3") as cluster:
        wait_until("all brokers", lambda: len(cluster.admin.list_topics(timeout=WAIT).brokers) == 3)
        brokers = {
            f"broker-{b.id}": f"{b.host}:{b.port}" for b in cluster.admin.list_topics(timeout=WAIT).brokers.values()
        }
        cluster.create(name, 3)
        from_earliest(cluster, name, share_record_lock_duration_ms=10_000)

        def tool(*args):
            main = f"{TOOLS}.consumer.group.ShareGroupCommand"
            return run(kafka(main, "--bootstrap-server", cluster.kafka, "--timeout", 120_000, *args))

        def lag():
            return sum(lag for _, lag in offsets(cluster, name))

        with background(
            tmp_path / "workers", kafka(str(POMS / "ShareWorkers.java"), cluster.kafka, name, 5)
        ) as workers:
            cluster.write(name, ["accept", "reject", "release", "renew"])
            workers.wait_until("the first records", lambda: len(counts(workers)) == 4 and lag() == 0)
            assert counts(workers) == {"accept": [1], "reject": [1], "release": [1, 2, 3, 4, 5], "renew": [1, 1, 1]}
            assert (
                len([row for row in tool("--describe", "--members", "--group", name).splitlines() if name in row]) == 5
            )

            cluster.write(name, ["stall"])
            workers.wait_until("the lease to end", lambda: counts(workers)["stall"] == [1, 2])

            values = [f"accept {n}" for n in range(RECORDS)]
            for partition in range(3):
                cluster.write(name, values[partition : RECORDS // 2 : 3], partition)
            victim = queue_coordinator(cluster)
            cluster.kill(victim)
            cluster.connect(next(address for broker, address in brokers.items() if broker != victim))
            for partition in range(3):
                cluster.write(name, values[RECORDS // 2 + partition :: 3], partition)
            workers.wait_until("all records", lambda: set(values) <= set(counts(workers)) and lag() == 0)
            assert len({event["worker"] for event in workers.events() if event["value"] in values}) > 3

        wait_until("the members to time out", lambda: "Empty" in tool("--describe", "--state", "--group", name))
        assert tool("--list").split() == [name]
        tool("--reset-offsets", "--to-earliest", "--group", name, "--topic", name, "--execute")
        assert lag() == RECORDS + 5
        assert len([row for row in tool("--describe", "--group", name).splitlines() if name in row]) == 3
        tool("--delete", "--group", name)
        assert tool("--list").split() == []
