"""Sends the same requests, valid and slightly wrong, to Kafka and to Tidemill, and compares error codes and results.

Every version that Tidemill advertises is compared with Kafka 4.4, or with Kafka 3.9 if 4.4 has dropped it.
`-rP` shows both responses of each accepted difference.
"""

import re
from fnmatch import fnmatchcase
from importlib import import_module
from pathlib import Path

import pytest
from cluster import free_addresses
from helpers import start_secure
from peer import CLOSED, SCENARIOS, Peer
from programs import kafka_broker, kafka_jar
from schemas import Schemas
from test_protocol import PRODUCE, Connection
from test_security import Secure

for module in ("scenarios_admin", "scenarios_groups", "scenarios_log"):
    import_module(module)

GUIDE = Path(__file__).parents[4] / "docs/reference/kafka.md"
RELEASES = ("4.4", "3.9")
# Both advertise Produce from version 0 for librdkafka's sake, and serve it from this one.
FIRST_PRODUCE = 3

# The accepted differences, by the row or section of the guide that describes them. Each has an API, a pattern of
# its cases, and the errors that Tidemill may return there, where 0 is none.
ACCEPTED = {
    "ACLs": [("CreateAcls", "Host=*", {42})],
    "Topic configuration": [("DescribeConfigs", "the default flag", {0})],
    "Quotas": [("AlterClientQuotas", "EntityType='client-id'", {42})],
    "Assignment": [("ShareGroupHeartbeat", "an unknown member", {0})],
    "Batches": [("Produce", "a negative timestamp", {87}), ("Produce", "append time", {87})],
    "Classic rebalances": [("JoinGroup", "a short session", {0, 79})],
    "Error codes": [
        ("Produce", "Name='a b'", {17}),
        ("DeleteTopics", "an invalid name", {17}),
        ("AddPartitionsToTxn", "V3AndBelowProducerId=*", {47, 90}),
        ("AddOffsetsToTxn", "ProducerId=*", {47, 90}),
        ("EndTxn", "ProducerId=*", {47, 90}),
        ("ConsumerGroupHeartbeat", "GroupId=''", {24}),
        ("ShareGroupHeartbeat", "GroupId=''", {24}),
    ],
    "Fetch sessions": [("Fetch", "SessionEpoch=1", {0})],
    "Group ids": [("FindCoordinator", "long", {24})],
    "Idempotence": [("Produce", "the time of its retry", {0})],
    "Internal topics": [("CreateTopics", "Name=reserved", {17})],
    "Leader epochs": [("OffsetForLeaderEpoch", "LeaderEpoch=a later one", {0})],
    "Leniency": [
        ("ApiVersions", "ClientSoftwareName=*", {0}),
        ("CreateTopics", "a null value", {0}),
        ("CreateTopics", "a key without effect*", {0}),
        ("ListOffsets", "Timestamp=-3", {0}),
        ("Produce", "two batches", {0}),
    ],
    "Offsets": [("OffsetCommit", "read offset -[29]* back", {0}), ("TxnOffsetCommit", "CommittedOffset=-1", {28})],
    "Transactions": [("InitProducerId", "TransactionalId=long", {42}), ("TxnOffsetCommit", "MemberId='unknown'", {25})],
}


class Kafka:
    password = "password"

    def __init__(self, release, address):
        self.name, self.address, self.schemas = f"Kafka {release}", address, Schemas(kafka_jar(release))

    def connect(self):
        return Connection(self.address)


class Tidemill:
    name = "Tidemill"

    def __init__(self, cluster):
        self.cluster, self.password = cluster, cluster.token

    def connect(self):
        return Secure(self.cluster)


def start_kafka(folder, release):
    """Run a Kafka whose clients authenticate with PLAIN, and which has ACLs."""
    (address,) = free_addresses(1)
    login = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="{Kafka.password}";'
    config = {
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin;User:ANONYMOUS",
        "auto.create.topics.enable": "false",
        "group.initial.rebalance.delay.ms": 0,
        # The records have timestamps in 1970.
        "log.retention.ms": -1,
        "share.coordinator.state.topic.num.partitions": 1,
        "share.coordinator.state.topic.replication.factor": 1,
        "share.coordinator.state.topic.min.isr": 1,
    }
    with kafka_broker(folder, release, config, f"SASL_PLAINTEXT://{address}"):
        yield Kafka(release, address)


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    yield from start_kafka(tmp_path_factory.mktemp("kafka"), RELEASES[0])


@pytest.fixture(scope="module")
def older(tmp_path_factory):
    yield from start_kafka(tmp_path_factory.mktemp("kafka"), RELEASES[1])


@pytest.fixture(scope="module")
def tidemill(tmp_path_factory):
    with start_secure(tmp_path_factory.mktemp("data"), "--set=broker.kafka-auto-create-topics=false") as cluster:
        yield Tidemill(cluster)


@pytest.fixture(scope="module")
def advertised(tidemill, current):
    """The versions of each API that Tidemill advertises."""
    peer = Peer(tidemill, current.schemas, "ApiVersions", 0)
    apis = peer.call("ApiVersions", 0, {})["ApiKeys"]
    peer.close()
    return {current.schemas.apis[api["ApiKey"]]: range(api["MinVersion"], api["MaxVersion"] + 1) for api in apis}


def outcomes(broker, schemas, api, version):
    peer = Peer(broker, schemas, api, version)
    try:
        SCENARIOS[api][0](peer)
    finally:
        peer.close()
    return peer.outcomes


def accepted_for(api):
    """Return the errors that Tidemill may return, by the pattern of the cases."""
    return {cases: codes for entries in ACCEPTED.values() for name, cases, codes in entries if name == api}


def matching(accepted, case, ours):
    """Return the patterns that accept Tidemill's outcome of a case."""
    return {c for c, codes in accepted.items() if ours and fnmatchcase(case, c) and set(ours.errors or [0]) <= codes}


def test_every_accepted_difference_is_in_the_guide():
    titles = re.findall(r"(?m)^(?:#+ (.+)|\| ([^|]+) \|.*)$", GUIDE.read_text())
    assert ACCEPTED.keys() <= {heading or row for heading, row in titles}


def test_every_advertised_api_has_a_scenario(advertised):
    assert advertised.keys() == SCENARIOS.keys()


@pytest.mark.parametrize("api", sorted(SCENARIOS))
def test_tidemill_responds_as_kafka_does(api, advertised, tidemill, current, older):
    accepted, used, differences = accepted_for(api), set(), []
    for version in advertised[api]:
        if api == "Produce" and version < FIRST_PRODUCE:
            continue
        kafka = current if current.schemas.has(api, version) else older
        theirs, ours = (outcomes(broker, kafka.schemas, api, version) for broker in (kafka, tidemill))
        assert theirs and all(outcome.errors != [CLOSED] for outcome in ours.values()), ours
        for case in {**theirs, **ours}:
            if theirs.get(case) == ours.get(case):
                continue
            difference = f"version {version}, {case}: {kafka.name} {theirs.get(case)}, Tidemill {ours.get(case)}"
            if patterns := matching(accepted, case, ours.get(case)):
                used |= patterns
                print("accepted:", api, difference)
            else:
                differences.append(difference)
    assert not differences, "\n".join(differences)
    assert used == accepted.keys(), "an accepted difference does not occur"


@pytest.mark.parametrize("version", range(FIRST_PRODUCE))
def test_both_close_the_connection_at_an_old_produce_request(version, tidemill, current):
    for broker in (current, tidemill):
        peer = Peer(broker, current.schemas, "Produce", version)
        peer.connect()
        peer.connection.send(PRODUCE, version, bytes(10))
        assert peer.connection.is_closed(), broker.name
        peer.close()
