"""Share groups, with confluent-kafka and with requests that are encoded here."""

import time
from contextlib import ExitStack, closing

import pytest
from cluster import wait_until
from confluent_kafka import AcknowledgeType, KafkaError, ShareConsumer, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from helpers import WAIT, error_of, read, start
from test_protocol import Partition
from wire import Flexible, coordinator, describe_topic

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND, INVALID_REQUEST = 68, 69, 42
INVALID_RECORD_STATE, SESSION_NOT_FOUND, INVALID_SESSION_EPOCH, SESSION_LIMIT_REACHED = 121, 122, 123, 133

TOPICS = [("id", [("i", [("q", "q", ["b"])])])]
ACQUIRED = [("id", [("i", "h", "str", "h", "str", ("i", "i"), "bytes", [("q", "q", "h")])])]
OFFSETS = [("str", [("str", "id", [("i", "q", "i", "q", "h", "str")])], "h", "str")]
MEMBER = ("str", "str", "i", "str", "str", ["str"], ([("id", "str", ["i"])],))
FETCH = (78, 2, ("str", "str", *"iiiiiib?", TOPICS, ["id"]), ("i", "h", "str", "i", ACQUIRED, ["i"]))
DESCRIBE = (77, 1, (["str"], "?"), ("i", [("h", "str", "str", "str", "i", "i", "str", [MEMBER], "i")]))
LIST = (16, 5, (["str"], ["str"]), ("i", "h", [("str", "str", "str", "str")]))
DESCRIBE_OFFSETS = (90, 1, ([("str", ["str"])],), ("i", OFFSETS))
ALTER_OFFSETS = (91, 0, ("str", [("str", [("i", "q")])]), ("i", "h", "str", [("str", "id", [("i", "h", "str")])]))
DELETE_OFFSETS = (92, 0, ("str", [("str",)]), ("i", "h", "str", [("str", "id", "h", "str")]))


def configure(cluster, group, **config):
    entries = [
        ConfigEntry(key.replace("_", "."), str(value), incremental_operation=AlterConfigOpType.SET)
        for key, value in config.items()
    ]
    return cluster.admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=entries)])


def from_earliest(cluster, group, **config):
    (future,) = configure(cluster, group, share_auto_offset_reset="earliest", **config).values()
    future.result()


def consumer(cluster, name, **config):
    config = {"group_id": name, "share_acknowledgement_mode": "explicit", "fetch_wait_max_ms": 100, **config}
    member = ShareConsumer(cluster.config(config))
    member.subscribe([name])
    return closing(member)


def work(members, decide, done):
    """Acknowledge each message as `decide` says until `done` holds for the deliveries, and return those."""
    deliveries, deadline = [], time.monotonic() + WAIT
    while not done(deliveries):
        assert time.monotonic() < deadline, f"timed out after {len(deliveries)} deliveries"
        for n, member in enumerate(members):
            for message in member.poll(0.05):
                assert message.error() is None, message.error()
                deliveries.append((message.value().decode(), message.delivery_count(), n))
                member.acknowledge(message, decide(message))
            member.commit_sync(WAIT)
    return deliveries


def accept(_):
    return AcknowledgeType.ACCEPT


def offsets(cluster, group):
    """Return the start offset and the lag of each partition."""
    ((_, topics, error, _),) = coordinator(cluster, group).request(DESCRIBE_OFFSETS, [(group, None)])[1]
    assert error == 0
    return [(p[1], p[3]) for _, _, partitions in topics for p in partitions]


def queue_coordinator(cluster):
    """Return the name of the broker that coordinates the cluster's only queue."""
    partitions = cluster.cli_json("topic", "describe", "__queue_state")["partitions"]
    return max(partitions, key=lambda partition: partition["logEnd"])["ownerName"]


def reset(cluster, name, offset):
    return coordinator(cluster, name).request(ALTER_OFFSETS, name, [(name, [(0, offset)])])[1]


class Session(Flexible):
    """A share session on partition 0 of the topic with the group's name."""

    wait_ms = 10_000

    def __init__(self, cluster, name, member):
        super().__init__(cluster.kafka)
        self.group, self.member, self.epoch, self.topic = name, member, 0, describe_topic(cluster, name)[2]

    def send_fetch(self, epoch, records=0, acknowledgements=()):
        topics = [(self.topic, [(0, acknowledgements)])]
        limits = (self.wait_ms, 1, 1 << 20, records, 1)
        return self.request(FETCH, self.group, self.member, epoch, *limits, 1, False, topics, [])

    def fetch(self, records=0, acknowledgements=()):
        """Return the error of the acknowledgements, and the acquired ranges with their delivery counts."""
        _, error, _, _, ((_, (partition,)),), _ = self.send_fetch(self.epoch, records, acknowledgements)
        assert (error, partition[1]) == (0, 0)
        self.epoch += 1
        return partition[3], partition[7]

    def acquire(self, records):
        ranges = []
        wait_until("records", lambda: ranges.extend(self.fetch(records)[1]) or bool(ranges))
        return ranges

    def acknowledge(self, first, last, *kinds):
        return self.fetch(0, [(first, last, kinds)])[0]


def test_accept_release_reject_and_the_delivery_limit(cluster, name):
    dead = f"{name}-dead"
    cluster.create(dead)
    cluster.write(name, [b"ACCEPT", b"REJECT", b"RELEASE"], compression_type="zstd")
    from_earliest(cluster, name, share_delivery_count_limit=3, errors_deadletterqueue_topic_name=dead)
    with consumer(cluster, name) as member:
        deliveries = work([member], lambda m: AcknowledgeType[m.value().decode()], lambda got: len(got) >= 5)
    assert [d[:2] for d in deliveries] == [("ACCEPT", 1), ("REJECT", 1), *(("RELEASE", n) for n in (1, 2, 3))]
    with cluster.consumer(dead) as reader:
        reader.assign([TopicPartition(dead, 0, 0)])
        assert read(reader, 2) == [b"REJECT", b"RELEASE"]
    wait_until("the group to pass them", lambda: offsets(cluster, name) == [(3, 0)])


def test_three_members_share_one_partition_from_its_end(cluster, name):
    cluster.write(name, [b"old"])
    connection = coordinator(cluster, name)

    def members():
        return connection.request(DESCRIBE, [name], False)[1][0][7]

    with ExitStack() as stack:
        three = [stack.enter_context(consumer(cluster, name, max_poll_records=1)) for _ in range(3)]
        assert work(three, accept, lambda _: len(members()) == 3) == []
        assert all([topic[1:] for topic in member[6][0]] == [(name, [0])] for member in members())
        assert (name, "share", "Stable", "share") in connection.request(LIST, [], ["share"])[2]
        assert reset(cluster, name, 0) == NON_EMPTY_GROUP
        assert error_of(cluster.admin.delete_consumer_groups([name])).code() == KafkaError.NON_EMPTY_GROUP
        deliveries = []
        while len({n for _, _, n in deliveries}) < 3:
            assert len(deliveries) < 600, "a member gets nothing"
            values = [str(len(deliveries) + n) for n in range(12)]
            cluster.write(name, values)
            more = work(three, accept, lambda got: len(got) >= 12)
            assert sorted(d[:2] for d in more) == sorted((value, 1) for value in values)
            deliveries += more
    wait_until("the members to leave", lambda: members() == [])
    cluster.admin.delete_consumer_groups([name])[name].result()
    assert connection.request(DESCRIBE, [name], False)[1][0][0] == GROUP_ID_NOT_FOUND


def test_a_record_belongs_to_one_member_until_its_session_ends(cluster, name):
    cluster.write(name, [b"0", b"1", b"2", b"3", b"4"])
    from_earliest(cluster, name, share_record_lock_duration_ms=3_600_000)
    assert reset(cluster, name, 1) == 0
    wait_until("the offsets", lambda: offsets(cluster, name) == [(1, 4)])
    first, second, third = (Session(cluster, name, member) for member in "abc")
    assert (first.acquire(2), second.acquire(2)) == ([(1, 2, 1)], [(3, 4, 1)])
    assert second.acknowledge(2, 3, ACCEPT) == INVALID_RECORD_STATE
    assert second.acknowledge(3, 4, ACCEPT, RENEW) == 0
    assert first.send_fetch(-1, 0, [(1, 1, [ACCEPT])])[1] == 0
    assert third.acquire(9) == [(2, 2, 2)]
    second.input.close()
    second.socket.close()
    assert third.acquire(9) == [(4, 4, 2)]
    wait_until("the offsets", lambda: offsets(cluster, name) == [(2, 2)])
    assert coordinator(cluster, name).request(DELETE_OFFSETS, name, [(name,)])[1] == 0
    assert offsets(cluster, name) == []


def test_a_paused_group_gives_out_no_record(cluster, name):
    cluster.write(name, [b"0"])
    from_earliest(cluster, name)
    assert reset(cluster, name, 0) == 0
    wait_until("the offsets", lambda: offsets(cluster, name) == [(0, 1)])
    cluster.cli("queue", "pause", name)
    session = Session(cluster, name, "a")
    session.wait_ms = 200
    assert session.fetch(1) == (0, [])
    cluster.cli("queue", "resume", name)
    assert session.acquire(1) == [(0, 0, 1)]


def test_a_record_is_delivered_again_when_its_lease_ends(cluster, name):
    cluster.create(name)
    Partition(cluster, name).socket.close()
    from_earliest(cluster, name, share_record_lock_duration_ms=1000)
    assert reset(cluster, name, 0) == 0
    cluster.write(name, [b"slow"])
    first, second = Session(cluster, name, "a"), Session(cluster, name, "b")
    assert (first.acquire(1), second.acquire(1)) == ([(0, 0, 1)], [(0, 0, 2)])
    assert first.acknowledge(0, 0, ACCEPT) == INVALID_RECORD_STATE


def test_sessions_are_checked_and_limited(cluster, name):
    cluster.create(name)
    session = Session(cluster, name, "a")
    assert session.send_fetch(0, 0, [(0, 0, [ACCEPT])])[1] == INVALID_REQUEST
    errors = [session.send_fetch(epoch)[1] for epoch in (1, 0, 2, 1, -1, 2)]
    assert errors == [SESSION_NOT_FOUND, 0, INVALID_SESSION_EPOCH, 0, 0, SESSION_NOT_FOUND]
    errors = []
    for n in range(17):
        session.member = str(n)
        errors.append(session.send_fetch(0)[1])
    assert errors == [0] * 16 + [SESSION_LIMIT_REACHED]


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("share.auto.offset.reset", "none"),
        ("share.isolation.level", "read_uncommitted"),
        ("consumer.session.timeout.ms", "5"),
        ("errors.deadletterqueue.copy.record.enable", "yes"),
        ("no.such", "1"),
    ],
)
def test_a_refused_group_key_is_named(cluster, name, key, value):
    error = error_of(configure(cluster, name, **{key: value}))
    assert error.code() == KafkaError.INVALID_CONFIG
    assert key in error.str()


def test_a_consumer_group_takes_a_session_timeout_and_keeps_its_start(cluster, name):
    cluster.write(name, [b"0"])
    config = {"consumer_session_timeout_ms": 50_000, "errors_deadletterqueue_copy_record_enable": "false"}
    (future,) = configure(cluster, name, **config).values()
    future.result()
    (future,) = cluster.admin.describe_configs([ConfigResource("group", name)]).values()
    assert future.result()["consumer.session.timeout.ms"].value == "50000"
    protocol = {"group_protocol": "consumer", "heartbeat_interval_ms": None, "group_remote_assignor": "range"}
    with cluster.consumer(name, **protocol) as member:
        member.subscribe([name])
        assert read(member, 1) == [b"0"]
        (future,) = configure(cluster, name, consumer_session_timeout_ms=55_000).values()
        future.result()


def test_a_group_that_a_manifest_manages_refuses_a_session_timeout(cluster, name, tmp_path):
    cluster.create(name)
    manifest = tmp_path / "group.yaml"
    manifest.write_text(
        f"apiVersion: tidemill.dev/v1alpha1\nkind: ConsumerGroup\nmetadata:\n  name: {name}\n"
        f"spec:\n  clusterRef:\n    name: demo\n  topics: [{name}]\n"
    )
    cluster.cli("apply", "-f", str(manifest))
    error = error_of(configure(cluster, name, consumer_session_timeout_ms=50_000))
    assert error.code() == KafkaError.POLICY_VIOLATION
    assert "ConsumerGroup" in error.str()


def test_a_consumer_group_does_not_become_a_share_group(cluster, name):
    cluster.write(name, [b"0"])
    cluster.cli("consume", name, "--group", name, "--until-end")
    assert reset(cluster, name, 0) == GROUP_ID_NOT_FOUND


def test_a_share_consumer_reads_a_queue(cluster, name):
    cluster.cli("queue", "create", name)
    cluster.write(name, [b"job"])
    with consumer(cluster, name) as member:
        assert work([member], accept, bool) == [("job", 1, 0)]
    wait_until("the offsets", lambda: offsets(cluster, name) == [(1, 0)])


def test_nothing_is_lost_when_a_broker_is_killed(tmp_path, name):
    with start(tmp_path, "--processes", "--restart=never", "--brokers=3") as cluster:
        wait_until("all brokers", lambda: len(cluster.admin.list_topics(timeout=WAIT).brokers) == 3)
        cluster.create(name, 6)
        from_earliest(cluster, name, share_record_lock_duration_ms=2000, share_delivery_count_limit=1000)
        values, producer = {str(n) for n in range(600)}, cluster.producer()
        for value in values:
            producer.produce(name, value, partition=int(value) % 6)
        assert producer.flush(WAIT) == 0
        with consumer(cluster, name, max_poll_records=20) as member:
            seen = {d[0] for d in work([member], accept, lambda got: len(got) >= 100)}
            cluster.kill(queue_coordinator(cluster))
            work([member], accept, lambda got: seen | {d[0] for d in got} == values)
