"""Fetch sessions, and the session that a client gets without asking for one."""

import select

import pytest
from cluster import wait_until
from confluent_kafka import TopicPartition
from wire import Flexible, describe_topic, encode

PARTITIONS = 40
NOT_FOUND, INVALID_EPOCH, OUT_OF_RANGE = 70, 71, 1


def api(version):
    topic = "id" if version >= 13 else "str"
    partition = ("i", "i", "q", "i", "q", "i")
    request = ("i", "i", "i", "i", "b", "i", "i", [(topic, [partition])], [(topic, ["i"])], "str")
    fetched = ("i", "h", "q", "q", "q", [("q", "q")], "i", "bytes")
    return 1, version, request, ("i", "h", "i", [(topic, [fetched])])


class Fetcher(Flexible):
    """Reads the partitions of a topic that one broker leads."""

    def __init__(self, cluster, name, version):
        def led():
            metadata = cluster.admin.list_topics(name, timeout=60)
            leaders = {index: p.leader for index, p in metadata.topics[name].partitions.items()}
            if len(leaders) < 3 * PARTITIONS or min(leaders.values()) < 0:
                return False
            busiest = max(metadata.brokers, key=list(leaders.values()).count)
            self.broker = metadata.brokers[busiest]
            self.partitions = sorted(index for index, leader in leaders.items() if leader == busiest)
            return True

        wait_until("leaders", led)
        super().__init__(f"{self.broker.host}:{self.broker.port}")
        self.api, self.topic = api(version), describe_topic(cluster, name)[2] if version >= 13 else name
        self.start = dict.fromkeys(self.partitions, 0)
        wait_until("the partitions to open", lambda: not any(p[0] for p in self.fetch(0, -1, self.start)[2].values()))

    def fields(self, session, epoch, offsets=None, forget=(), wait_ms=0):
        listed = [(index, -1, offset, -1, -1, 1 << 20) for index, offset in (offsets or {}).items()]
        topics = [(self.topic, listed)] if listed else []
        forgotten = [(self.topic, list(forget))] if forget else []
        return -1, wait_ms, 1, 1 << 20, 0, session, epoch, topics, forgotten, ""

    def fetch(self, *args, **options):
        """Return the error, the session, and for each partition its error, end, start and whether it has records."""
        _, error, session, topics = self.request(self.api, *self.fields(*args, **options))
        assert all(topic == self.topic for topic, _ in topics)
        return error, session, {p[0]: (p[1], p[2], p[4], bool(p[7])) for _, found in topics for p in found}


@pytest.fixture(params=[12, 13])
def fetcher(request, cluster, name):
    cluster.create(name, 3 * PARTITIONS)
    fetcher = Fetcher(cluster, name, request.param)
    yield fetcher
    fetcher.socket.close()
    if name in cluster.admin.list_topics(timeout=60).topics:
        cluster.admin.delete_topics([name])[name].result()


def test_a_session_returns_only_what_has_changed(cluster, name, fetcher):
    a, b = fetcher.partitions[:2]
    error, session, found = fetcher.fetch(0, 0, fetcher.start)
    assert (error, found) == (0, dict.fromkeys(fetcher.partitions, (0, 0, 0, False)))
    assert session > 0
    assert fetcher.fetch(session, 1) == (0, session, {})
    cluster.write(name, [b"v"], a)
    assert fetcher.fetch(session, 2)[2] == {a: (0, 1, 0, True)}
    assert fetcher.fetch(session, 3)[2] == {a: (0, 1, 0, True)}, "the position has not changed"
    assert fetcher.fetch(session, 4, {a: 1})[2] == {}
    assert fetcher.fetch(session, 5, {a: 0})[2] == {a: (0, 1, 0, True)}, "a seek ends idleness"
    assert fetcher.fetch(session, 6, {b: 7}, forget=[a])[2] == {b: (OUT_OF_RANGE, -1, -1, False)}
    assert fetcher.fetch(session, 7, {b: 0})[2] == {b: (0, 0, 0, False)}
    assert fetcher.fetch(session, 7) == (INVALID_EPOCH, 0, {})
    assert fetcher.fetch(session + 1, 8) == (NOT_FOUND, 0, {})

    fetcher.send(*fetcher.api[:2], b"\0" + encode(fetcher.api[2], fetcher.fields(session, 8, wait_ms=300_000)))
    cluster.write(name, [b"forgotten"], a)
    assert not select.select([fetcher.socket], [], [], 0)[0]
    cluster.write(name, [b"awaited"], b)
    assert b"awaited" in fetcher.receive()[1]

    assert fetcher.fetch(session, -1, {a: 2}) == (0, 0, {a: (0, 2, 0, False)})
    assert fetcher.fetch(session, 9) == (NOT_FOUND, 0, {})


def test_a_session_reports_a_deleted_topic_and_forgets_it(cluster, name, fetcher):
    _, session, _ = fetcher.fetch(0, 0, fetcher.start)
    cluster.admin.delete_topics([name])[name].result()
    epochs = iter(range(1, 1 << 20))

    def all_fail():
        found = fetcher.fetch(session, next(epochs))[2]
        return [index for index, result in sorted(found.items()) if result[0]] == fetcher.partitions

    wait_until("an error for every partition", all_fail)
    assert fetcher.fetch(session, next(epochs), forget=fetcher.partitions) == (0, session, {})


def test_a_client_without_sessions_gets_every_partition_that_it_lists(cluster, name, fetcher):
    a, b = fetcher.partitions[:2]
    idle = dict.fromkeys(fetcher.partitions, (0, 0, 0, False))
    assert fetcher.fetch(0, -1, fetcher.start) == (0, 0, idle)
    cluster.write(name, [b"v"], a)
    assert fetcher.fetch(0, -1, fetcher.start)[2] == {**idle, a: (0, 1, 0, True)}
    for _ in range(2):
        assert fetcher.fetch(0, -1, {**fetcher.start, a: 1})[2] == {**idle, a: (0, 1, 0, False)}
    cluster.write(name, [b"v"], b)
    others = {**fetcher.start, a: 1}
    del others[b], idle[b]
    assert fetcher.fetch(0, -1, others)[2] == {**idle, a: (0, 1, 0, False)}
    next(iter(cluster.admin.delete_records([TopicPartition(name, a, 1)]).values())).result()
    wait_until("the new log start", lambda: fetcher.fetch(0, -1, others)[2][a] == (0, 1, 1, False))
