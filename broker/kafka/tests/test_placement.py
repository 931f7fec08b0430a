"""Reassignments, elections and the other APIs that show where partitions are, on two brokers."""

from cluster import wait_until
from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic
from wire import Flexible, describe_topic

RESULTS, SELECTION = [("str", [("i", "h", "str")])], [("str", ["i"])]
ELECT = (43, 2, ("b", SELECTION, "i"), ("i", "h", RESULTS))
REASSIGN = (45, 0, ("i", [("str", [("i", ["i"])])]), ("i", "h", "str", RESULTS))
LIST_REASSIGNMENTS = (46, 0, ("i", SELECTION), ("i", "h", "str", [("str", [("i", ["i"], ["i"], ["i"])])]))
LIST_CONFIG_RESOURCES = (74, 1, (["b"],), ("i", "h", [("str", "b")]))
PAGE = [("h", "str", "id", "?", [("h", "i", "i", "i", ["i"], ["i"], ["i"], ["i"], ["i"])], "i")]
# A cursor is the byte 1 and a structure, or the byte -1.
FIRST_PAGE = (75, 0, ([("str",)], "i", "b"), ("i", PAGE, "b", ("str", "i")))
LAST_PAGE = (75, 0, ([("str",)], "i", "b", ("str", "i")), ("i", PAGE, "b"))
VOTERS = [("i", "id", "q", "q", "q")]
QUORUM = [("str", [("i", "h", "str", "i", "i", "q", VOTERS, VOTERS)])]
DESCRIBE_QUORUM = (55, 2, ([("str", [("i",)])],), ("h", "str", QUORUM, [("i", [("str", "str", "H")])]))
TIMEOUT_MS = 30_000


def placement(cluster, name):
    """Return the leader and the replicas of each partition."""
    return [(leader, replicas) for _, _, leader, _, replicas, _, _ in describe_topic(cluster, name)[3]]


def reassign(cluster, name, lists):
    _, error, _, ((_, results),) = Flexible(cluster.kafka).request(REASSIGN, TIMEOUT_MS, [(name, list(lists.items()))])
    assert error == 0
    return [error for _, error, _ in results]


def test_an_assignment_and_a_reassignment_choose_the_leaders(cluster, name):
    cluster.admin.create_topics([NewTopic(name, 2, replica_assignment=[[1, 0], [1, 0]])])[name].result()
    wait_until("the assigned leaders", lambda: placement(cluster, name) == [(1, [1, 0])] * 2)
    cluster.write(name, [b"before"])
    assert reassign(cluster, name, {0: [0, 1], 1: [7, 0], 2: [0, 1]}) == [
        0,
        KafkaError.INVALID_REPLICA_ASSIGNMENT,
        KafkaError.UNKNOWN_TOPIC_OR_PART,
    ]
    wait_until("the move", lambda: placement(cluster, name) == [(0, [0, 1]), (1, [1, 0])])
    connection = Flexible(cluster.kafka)
    assert connection.request(LIST_REASSIGNMENTS, TIMEOUT_MS, [(name, [0, 1])]) == (0, 0, None, [])
    assert reassign(cluster, name, {0: None}) == [KafkaError.NO_REASSIGNMENT_IN_PROGRESS]
    elected = connection.request(ELECT, 0, [(name, [0, 2])], TIMEOUT_MS)
    assert elected == (0, 0, [(name, [(0, KafkaError.ELECTION_NOT_NEEDED, None), (2, 3, None)])])


def test_the_replication_factor_changes_in_place_for_the_whole_topic(cluster, name):
    cluster.create(name, 2)
    wait_until("the leaders", lambda: [leader >= 0 for leader, _ in placement(cluster, name)] == [True] * 2)
    lists = {index: [leader, 1 - leader] for index, (leader, _) in enumerate(placement(cluster, name))}
    assert reassign(cluster, name, {0: lists[0]}) == [KafkaError.INVALID_REPLICA_ASSIGNMENT]
    assert reassign(cluster, name, lists) == [0, 0]
    assert [len(replicas) for _, replicas in placement(cluster, name)] == [2, 2]


def test_partitions_are_described_in_pages(cluster, name):
    cluster.create(name, 3)
    connection, topics = Flexible(cluster.kafka), [(name,), (f"{name}-missing",)]
    _, (first,), _, cursor = connection.request(FIRST_PAGE, topics, 2, -1)
    assert ([partition[1] for partition in first[4]], cursor) == ([0, 1], (name, 2))
    _, (rest, missing), more = connection.request(LAST_PAGE, topics, 2, 1, cursor)
    assert ([partition[1] for partition in rest[4]], missing[0], more) == ([2], KafkaError.UNKNOWN_TOPIC_OR_PART, -1)


def test_config_resources_and_the_quorum(cluster, name):
    cluster.create(name)
    wait_until("the topic", lambda: describe_topic(cluster, name)[0] == 0)
    connection = Flexible(cluster.kafka)
    assert connection.request(LIST_CONFIG_RESOURCES, [4]) == (0, 0, [("0", 4), ("1", 4)])
    assert (name, 2) in connection.request(LIST_CONFIG_RESOURCES, [])[2]
    error, _, ((_, (quorum,)),), nodes = connection.request(DESCRIBE_QUORUM, [("__cluster_metadata", [(0,)])])
    _, partition_error, _, leader, _, high_watermark, voters, _ = quorum
    assert (error, partition_error) == (0, 0) and 0 <= leader < len(voters) and high_watermark > 1
    assert [voter[0] for voter in voters] == [node[0] for node in nodes] == list(range(len(voters)))
