"""Lopsided classic groups with `client.rack` in a rolling restart, on Tidemill and on a Kafka with three racks."""

import sys
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from cluster import free_addresses, wait_until
from confluent_kafka.admin import AdminClient, NewTopic
from helpers import WAIT
from programs import POMS, background, format_kafka, kafka
from test_zones import MAX_REBALANCES, ZONES, is_settled, start_zoned, stopped

JAVA = "org.apache.kafka.clients.consumer."
ASSIGNORS = {
    "3.6": [f"{JAVA}StickyAssignor", f"{JAVA}CooperativeStickyAssignor", f"{JAVA}RangeAssignor"],
    "4.4": [f"{JAVA}CooperativeStickyAssignor"],
    "librdkafka": ["cooperative-sticky", "range"],
}
# For each number of partitions, the racks of a group's members.
SHAPES = {10: "ab", 24: "aab"}
GROUPS = {
    f"{client}-{assignor.removeprefix(JAVA)}-{partitions}": (client, assignor, partitions)
    for client, assignors in ASSIGNORS.items()
    for assignor in assignors
    for partitions in SHAPES
}


def consumers(client, brokers):
    """Return the command that runs a client's groups. They refresh their metadata often, to notice every step."""
    # Every member of librdkafka rejoins when it notices a change. All should do so before the next heartbeat.
    librdkafka = "topic.metadata.refresh.interval.ms=100,heartbeat.interval.ms=3000"
    timing = librdkafka if client == "librdkafka" else "metadata.max.age.ms=1000,heartbeat.interval.ms=500"
    members = [
        f"topic=orders-{partitions},group.id={group},client.id={group}.{n},client.rack={rack},{timing},"
        f"partition.assignment.strategy={assignor},enable.auto.commit=false"
        for group, (owner, assignor, partitions) in GROUPS.items()
        if owner == client
        for n, rack in enumerate(SHAPES[partitions])
    ]
    if client == "librdkafka":
        return [sys.executable, str(Path(__file__).with_name("rack_consumers.py")), brokers, *members]
    return kafka(str(POMS / "RackConsumers.java"), brokers, *members, version=client)


def settle(programs, addresses):
    """Wait until every group knows that only these brokers are live, and has settled. Return its rebalances."""
    brokers, counts = ",".join(addresses), {}

    def has_settled(group, program, partitions):
        latest = {event["member"]: event for event in program.events()}
        members = [latest.get(f"{group}.{n}") for n in range(len(SHAPES[partitions]))]
        if not all(member and member["brokers"] == len(addresses) for member in members):
            return False
        counts[group] = members[0]["rebalances"]
        assert counts[group] < MAX_REBALANCES, group
        owned = sorted(partition for member in members for partition in member["partitions"])
        return owned == list(range(partitions)) and is_settled(brokers, group, len(members), partitions)

    # The second round finds the rebalances that had not begun in the first.
    for group, (client, _, partitions) in 2 * list(GROUPS.items()):
        programs[client].wait_until(f"{group} to settle", partial(has_settled, group, programs[client], partitions))
    return counts


def await_in_sync(addresses):
    admin = AdminClient({"bootstrap.servers": ",".join(addresses)})

    def all_in_sync():
        topics = admin.list_topics(timeout=WAIT).topics.values()
        return all(len(p.isrs) == len(ZONES) for topic in topics for p in topic.partitions.values())

    wait_until("all replicas to be in sync", all_in_sync)


def rebalances_of_a_restart(folder, addresses, stop):
    """Return how often each group rebalances while `stop(n)` takes each broker down in turn."""
    admin = AdminClient({"bootstrap.servers": ",".join(addresses)})
    wait_until("all brokers", lambda: len(admin.list_topics(timeout=WAIT).brokers) == len(ZONES))
    for created in admin.create_topics([NewTopic(f"orders-{n}", n, len(ZONES)) for n in SHAPES]).values():
        created.result()
    with ExitStack() as stack:
        programs = {
            client: stack.enter_context(background(folder / f"{client}.log", consumers(client, ",".join(addresses))))
            for client in ASSIGNORS
        }
        before = after = settle(programs, addresses)
        for n, address in enumerate(addresses):
            with stop(n):
                settle(programs, [other for other in addresses if other != address])
            after = settle(programs, addresses)
            await_in_sync(addresses)
    return {group: after[group] - before[group] for group in GROUPS}


def on_tidemill(folder):
    with start_zoned(folder / "data") as cluster:
        brokers = cluster.admin.list_topics(timeout=WAIT).brokers
        addresses = [f"{brokers[n].host}:{brokers[n].port}" for n in range(len(ZONES))]
        return rebalances_of_a_restart(folder, addresses, lambda n: stopped(cluster, f"broker-{n}"))


def on_kafka(folder):
    addresses, controllers, commands = free_addresses(len(ZONES)), free_addresses(len(ZONES)), []
    for n, zone in enumerate(ZONES):
        config = {
            "node.id": n,
            "broker.rack": zone,
            "controller.quorum.voters": ",".join(f"{node}@{address}" for node, address in enumerate(controllers)),
            "offsets.topic.replication.factor": len(ZONES),
            "group.initial.rebalance.delay.ms": 0,
        }
        (folder / zone).mkdir()
        commands.append(format_kafka(folder / zone, "4.4", controllers[n], [f"PLAINTEXT://{addresses[n]}"], config))
    with ExitStack() as stack:

        def start_node(n):
            return stack.enter_context(background(folder / ZONES[n] / "kafka", commands[n]))

        nodes = [start_node(n) for n in range(len(ZONES))]

        @contextmanager
        def stop(n):
            nodes[n].stop()
            yield
            nodes[n] = start_node(n)

        return rebalances_of_a_restart(folder, addresses, stop)


def test_groups_settle_and_a_rolling_restart_rebalances_them_no_more_than_on_kafka(tmp_path_factory):
    ours, theirs = on_tidemill(tmp_path_factory.mktemp("tidemill")), on_kafka(tmp_path_factory.mktemp("kafka"))
    for group in GROUPS:
        print(f"{group}: {ours[group]} rebalances on Tidemill, {theirs[group]} on Kafka")
    assert [group for group in GROUPS if ours[group] > theirs[group] + 1] == []
