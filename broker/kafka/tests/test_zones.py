"""Three brokers in three zones: the lists of replicas, and confluent-kafka's consumers with `client.rack`."""

import os
import signal
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest
from cluster import wait_until
from confluent_kafka import ConsumerGroupState
from confluent_kafka.admin import AdminClient, NewTopic
from helpers import WAIT, poll_until, retried, start
from test_groups import KINDS, assigned
from test_placement import PAGE
from wire import Flexible, describe_topic

# Broker N is the only one in zone N.
ZONES = ["a", "b", "c"]
PARTITIONS = 6
ONLY_PAGE = (75, 0, ([("str",)], "i", "b"), ("i", PAGE, "b"))
# A member that joins causes two rebalances. A group that needs this many will never settle.
MAX_REBALANCES = 30


@contextmanager
def start_zoned(data_dir):
    settings = [f"--set=broker-{n}.zone={zone}" for n, zone in enumerate(ZONES)]
    settings.append("--set=broker.group-zone-settle-ms=1s")
    with start(data_dir, "--processes", "--brokers=3", *settings, bookies=3) as cluster:
        wait_until("all brokers", lambda: len(cluster.admin.list_topics(timeout=WAIT).brokers) == len(ZONES))
        yield cluster


@contextmanager
def stopped(cluster, *members):
    """Stop members cleanly. `up` is paused meanwhile, and starts them again after the block."""
    cluster.supervisor.send_signal(signal.SIGSTOP)
    try:
        for member in members:
            os.kill(int((cluster.data_dir / "pids" / f"{member}.pid").read_text()), signal.SIGTERM)
        yield
    finally:
        cluster.supervisor.send_signal(signal.SIGCONT)


def create_spread(cluster, name, count=PARTITIONS):
    """Create a topic, and return the partitions of each zone once every zone leads its share."""
    cluster.cli("topic", "create", name, f"--partitions={count}")

    def is_spread():
        partitions = cluster.admin.list_topics(name, timeout=WAIT).topics[name].partitions
        leaders = {index: p.leader for index, p in partitions.items()}
        return all(leaders.get(index) == index % len(ZONES) for index in range(count - count % len(ZONES)))

    wait_until("leaders in the home zones", is_spread)
    return {zone: set(range(n, count, len(ZONES))) for n, zone in enumerate(ZONES)}


def is_settled(brokers, group, members, partitions):
    """Return whether the group's current assignment gives every member a share and every partition a reader.

    A cooperative assignor leaves out the partitions that it wants to move, so it starts no rebalance after this one.
    """

    def describe():
        # A client remembers the group's coordinator, which may have moved since.
        admin = AdminClient({"bootstrap.servers": brokers})
        return admin.describe_consumer_groups([group])[group].result()

    found = retried(describe)
    shares = [len(member.assignment.topic_partitions) for member in found.members]
    is_complete = len(shares) == members and all(shares) and sum(shares) == partitions
    return found.state == ConsumerGroupState.STABLE and is_complete


def await_lists(addresses, name, replicas, in_sync, offline):
    """Wait until both requests return the same lists at every broker, with this many brokers in sync."""

    def lists():
        for address in addresses:
            yield [(p[2], *p[4:]) for p in describe_topic(SimpleNamespace(kafka=address), name)[3]]
            _, (topic,), _ = Flexible(address).request(ONLY_PAGE, [(name,)], PARTITIONS, -1)
            yield [(p[2], p[4], p[5], p[8]) for p in topic[4]]

    def is_right(leader, listed, synced, down):
        online = [broker for broker in listed if broker not in offline]
        return (leader, sorted(listed), synced, down) == (listed[0], replicas, online[:in_sync], offline)

    def agree():
        first, *others = lists()
        return len(first) == PARTITIONS and all(is_right(*p) for p in first) and all(o == first for o in others)

    wait_until(f"{in_sync} replicas in sync and {offline} offline", agree)


@pytest.fixture(scope="module")
def zoned(tmp_path_factory):
    with start_zoned(tmp_path_factory.mktemp("zoned")) as cluster:
        yield cluster


@pytest.mark.parametrize("assignor", ["uniform", "range"])
def test_members_of_the_consumer_protocol_read_in_their_own_zones(zoned, name, assignor):
    expected = create_spread(zoned, name)
    with ExitStack() as stack:
        members = {}
        for zone in reversed(ZONES):
            members[zone] = stack.enter_context(zoned.consumer(name, client_rack=zone, **KINDS[assignor]))
            members[zone].subscribe([name])
        poll_until(members.values(), lambda _: {zone: assigned(m) for zone, m in members.items()} == expected)


@pytest.mark.parametrize(("partitions", "racks"), [(24, "ab"), (30, "aab")])
def test_a_lopsided_classic_group_settles(zoned, name, partitions, racks):
    create_spread(zoned, name, partitions)
    members, assignments = [], []

    def has_settled(_):
        assert len(assignments) < MAX_REBALANCES * len(members)
        return is_settled(zoned.kafka, name, len(members), partitions)

    with ExitStack() as stack:
        for rack in racks:
            members.append(stack.enter_context(zoned.consumer(name, client_rack=rack, **KINDS["cooperative"])))
            members[-1].subscribe([name], on_assign=lambda _, added: assignments.append(added))
            poll_until(members, has_settled)


def test_the_lists_show_a_stopped_zone_and_missing_bookies(zoned, name):
    create_spread(zoned, name)
    brokers = zoned.admin.list_topics(timeout=WAIT).brokers
    addresses = [f"{brokers[n].host}:{brokers[n].port}" for n in range(len(ZONES))]
    await_lists(addresses, name, [0, 1, 2], 3, [])
    with stopped(zoned, "broker-2"):
        await_lists(addresses[:2], name, [0, 1, 2], 2, [2])
    await_lists(addresses[:2], name, [0, 1, 2], 3, [])
    with stopped(zoned, "bookie-1", "bookie-2"):
        await_lists(addresses, name, [0, 1, 2], 1, [])
    await_lists(addresses, name, [0, 1, 2], 3, [])


def test_a_small_cluster_shows_the_requested_factor_and_nothing_under_replicated(cluster, name):
    cluster.admin.create_topics([NewTopic(name, PARTITIONS, 3)])[name].result()

    def lists():
        return [(len(p[4]), set(p[4]), p[5] == p[4]) for p in describe_topic(cluster, name)[3]]

    wait_until("three replicas in sync on two brokers", lambda: lists() == [(3, {0, 1}, True)] * PARTITIONS)
