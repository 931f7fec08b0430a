"""Gives Kafka's StandardAuthorizer and Tidemill the same generated ACLs, and compares what they let each user do.

`-rP` shows how often each accepted difference occurred.
"""

import random
from collections import Counter, defaultdict
from contextlib import closing
from types import SimpleNamespace
from typing import NamedTuple

import acl_probes as p
import pytest
from cluster import free_addresses
from helpers import start_secure
from peer import CLOSED, Peer, errors, find
from programs import kafka_broker, kafka_jar
from schemas import Schemas
from test_acls import issue
from test_security import Secure

SEEDS = range(30)
DENY, ALLOW, LITERAL, PREFIXED = 2, 3, 3, 4
NOT_AUTHORIZED = {29, 30, 31, 53}
# The subject of each certificate as OpenSSL takes it, and its principal in Kafka.
ADMIN = ("/CN=root", "User:CN=root")
USERS = [
    ("/CN=app", "User:CN=app"),
    (
        "/DC=test/O=Größe, Inc./OU=a=b#c/CN=app+UID=7/emailAddress=a@b",
        r"User:1.2.840.113549.1.9.1=#1603614062,CN=app+UID=7,OU=a\=b\#c,O=Größe\, Inc.,DC=test",
    ),
]
CONFIGS = [p.DESCRIBE_CONFIGS, p.ALTER_CONFIGS]
OPERATIONS = {
    p.TOPIC: [p.READ, p.WRITE, p.CREATE, p.DELETE, p.ALTER, *CONFIGS],
    p.GROUP: [p.READ, p.DELETE, *CONFIGS],
    p.TRANSACTION: [p.WRITE],
    p.CLUSTER: [p.CREATE, p.ALTER, p.CLUSTER_ACTION, p.IDEMPOTENT_WRITE, *CONFIGS],
}


class Acl(NamedTuple):
    ResourceType: int
    ResourceName: str
    ResourcePatternType: int
    Principal: str
    Host: str
    Operation: int
    PermissionType: int

    def is_on(self, kind, name):
        is_prefix = self.ResourcePatternType == PREFIXED and name.startswith(self.ResourceName)
        return self.ResourceType == kind and (is_prefix or self.ResourceName in (name, "*"))


def generate(seed):
    rng = random.Random(seed)
    patterns = [("*", LITERAL), *((name, pattern) for name in p.NAMES for pattern in (LITERAL, PREFIXED))]
    # This makes each user exist.
    acls = {Acl(p.GROUP, "other", LITERAL, principal, "*", p.READ, ALLOW) for _, principal in USERS}
    for _ in range(rng.randrange(5, 50)):
        kind = rng.choice([p.TOPIC, p.TOPIC, *OPERATIONS])
        pattern = (p.THE_CLUSTER, LITERAL) if kind == p.CLUSTER else rng.choice(patterns)
        principal = rng.choice(["User:*", *(principal for _, principal in USERS)])
        operation = rng.choice([p.ALL, p.DESCRIBE, *OPERATIONS[kind]])
        acls.add(Acl(kind, *pattern, principal, "*", operation, rng.choice([ALLOW, ALLOW, DENY])))
    return sorted(acls)


def accepted_difference(probe, acls, allowed_here):
    """Return the difference in the guide that explains Tidemill's decision, given the ACLs of the caller."""

    def has(effect, *operations, on=(probe.kind, probe.name)):
        return any(a.is_on(*on) and a.PermissionType == effect and a.Operation in (p.ALL, *operations) for a in acls)

    cluster = (p.CLUSTER, p.THE_CLUSTER)
    if not allowed_here:
        needs_describe = probe.operation in (*CONFIGS, p.ALTER) or probe.api in ("DeleteTopics", "DeleteGroups")
        differences = {
            "administration needs DESCRIBE": needs_describe and probe.kind != p.CLUSTER and has(DENY, p.DESCRIBE),
            "a denial wins over CREATE on the cluster": probe.api == "CreateTopics" and has(DENY, p.CREATE),
            "the cluster's ACLs delete no topics": probe.api == "DeleteTopics" and has(ALLOW, on=cluster),
            "the cluster's ACLs list no groups": probe.api == "ListGroups"
            and has(ALLOW, p.DESCRIBE, p.ALTER, on=cluster),
        }
    elif has(DENY, probe.operation):
        differences = {}
    elif probe.kind == p.CLUSTER:
        differences = {
            "DESCRIBE on the cluster shows its configuration": probe.operation == p.DESCRIBE_CONFIGS
            and has(ALLOW, p.DESCRIBE, p.ALTER),
            "ALTER on the cluster resets throttles": probe.api == "IncrementalAlterConfigs" and has(ALLOW, p.ALTER),
        }
    else:
        describes = probe.operation in (p.DESCRIBE, p.DESCRIBE_CONFIGS)
        differences = {"any ACL shows a resource": describes and has(ALLOW, p.DESCRIBE, *OPERATIONS[probe.kind])}
    return next((difference for difference, applies in differences.items() if applies), None)


class Client(Peer):
    """It authenticates with its certificate."""

    def connect(self):
        super().connect(login=False)

    def is_authorized(self, probe):
        response = self.final(probe.api, probe.version, probe.request)
        assert CLOSED not in errors(response), f"{self.broker.name}: {probe}"
        if probe.lists:
            return probe.name in find(response, probe.lists)
        return not NOT_AUTHORIZED.intersection(errors(response))

    def replace_acls(self, acls):
        """Replace all ACLs except the administrator's, and wait until they read back as they were written."""

        def listed(response):
            found = (Acl(*list(r.values())[:3], **acl) for r in response["Resources"] for acl in r["Acls"])
            return sorted(acl for acl in found if acl.Principal != ADMIN[1])

        principals = ["User:*", *(principal for _, principal in USERS)]
        self.call("DeleteAcls", 3, {"Filters": [{**p.EVERY_ACL, "PrincipalFilter": who} for who in principals]})
        # A denial for everybody ends the administrator's connection too.
        self.close()
        creations = {"Creations": [acl._asdict() for acl in acls]}
        self.until("CreateAcls", 3, creations, lambda response: not errors(response))
        self.close()
        self.until("DescribeAcls", 3, p.EVERY_ACL, lambda response: listed(response) == acls)


@pytest.fixture
def connect(tmp_path):
    """Start both sides. Return a function that connects to one of them with a subject's certificate."""
    with start_secure(tmp_path / "data", "--set=broker.kafka-auto-create-topics=false") as cluster:
        cluster.user("root", "--certificate=subject:CN=root", "--allow=manage:cluster")
        files = {subject: issue(cluster, tmp_path / str(n), subject) for n, (subject, _) in enumerate([ADMIN, *USERS])}
        keystore = tmp_path / "keystore.pem"
        keystore.write_text("".join(path.read_text() for path in files[ADMIN[0]]))
        config = {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": cluster.ca,
            "ssl.client.auth": "required",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"{ADMIN[1]};User:ANONYMOUS",
            "auto.create.topics.enable": "false",
            "log.retention.ms": -1,
        }
        (address,), schemas = free_addresses(1), Schemas(kafka_jar("4.4"))
        sides = {"Kafka": SimpleNamespace(kafka=address, ca=cluster.ca), "Tidemill": cluster}

        def client(side, subject):
            broker = SimpleNamespace(name=side, connect=lambda: Secure(sides[side], *files[subject]))
            return closing(Client(broker, schemas, "acls", 0))

        with kafka_broker(tmp_path, "4.4", config, f"SSL://{address}"):
            yield client


def spares(seed):
    """Return a topic for each user to delete."""
    return f"ab-{seed}", f"b-{seed}"


def create_resources(admin):
    for name in (name for seed in SEEDS for name in spares(seed)):
        admin.call("CreateTopics", 7, p.creation(name))
    for name in p.NAMES:
        admin.name = name
        admin.create_topic()
        admin.find_coordinator(0)
        admin.find_coordinator(1)
        admin.call("OffsetCommit", 8, p.commit(name, name))
        admin.call("InitProducerId", 4, {"TransactionalId": name, "TransactionTimeoutMs": 60_000})


def test_generated_acls_give_the_same_decisions(connect):
    counts, unexplained, agreed = Counter(), [], defaultdict(set)
    for seed in SEEDS:
        acls = generate(seed)
        for side in ("Kafka", "Tidemill"):
            with connect(side, ADMIN[0]) as admin:
                if seed == SEEDS[0]:
                    create_resources(admin)
                admin.replace_acls(acls)
        for (subject, principal), spare in zip(USERS, spares(seed), strict=True):
            own = [acl for acl in acls if acl.Principal in (principal, "User:*")]
            with connect("Kafka", subject) as kafka, connect("Tidemill", subject) as tidemill:
                for probe in p.probes(spare):
                    there, here = kafka.is_authorized(probe), tidemill.is_authorized(probe)
                    agreed[probe.kind, probe.api, probe.lists] |= {here} & {there}
                    outcome = "the same" if here == there else accepted_difference(probe, own, here)
                    counts[outcome] += 1
                    if not outcome:
                        rules = [(a.PermissionType, a.Operation) for a in own if a.is_on(probe.kind, probe.name)]
                        unexplained.append(f"{probe.api} {probe.kind} {here=}: {seed=} {probe.name} {rules}")
    print(counts, *unexplained, sep="\n")
    assert not unexplained
    # Each request was both allowed and denied, so it does show the decision.
    assert [request for request, decisions in agreed.items() if len(decisions) < 2] == []
