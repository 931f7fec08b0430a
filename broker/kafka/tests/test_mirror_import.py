"""`tidemill mirror check` and `tidemill mirror import`, with a real Kafka and with Strimzi's manifests."""

import json
import time
from pathlib import Path

import pytest
from cluster import CheckError, wait_until
from confluent_kafka import TopicPartition
from helpers import WAIT, retried, start_secure
from mirroring import partitions
from programs import TOOLS, kafka, run
from registries import avro, start_registries
from secured_kafka import add_acls, as_user, login_flags, secured_kafka, without_cluster, write_error

STRIMZI = Path(__file__).with_name("strimzi.yaml")
DENIED = "TOPIC_AUTHORIZATION_FAILED"
RULES = [
    "ALLOW App_1 WRITE TOPIC *",
    "DENY * WRITE TOPIC payroll",
    "ALLOW CN=app,O=shop READ TOPIC shop*",
    "ALLOW office WRITE TOPIC orders",
]


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    config = {"transaction.max.timeout.ms": 7_200_000}
    with secured_kafka(tmp_path_factory.mktemp("kafka"), ["App_1", "office"], RULES, config) as source:
        topics = {"orders": {"segment_ms": "600000000"}, "payroll": {}, "__connect": {}}
        for topic, config in {**topics, "large": {"max_message_bytes": "20000000"}}.items():
            source.create(topic, **config)
            wait_until(topic, lambda topic=topic: partitions(source, topic))
        producer = source.producer()
        producer.produce("orders", "old", timestamp=int(time.time() - 86_000) * 1000)
        assert producer.flush(WAIT) == 0
        # The batch that is too large is outside a sample of both ends.
        for values in (["x" * 900_000] * 2, ["x" * 9_000_000], ["x"] * 200):
            source.write("large", values, message_max_bytes=20_000_000)
        with source.consumer("billing") as consumer:
            offsets = [TopicPartition(topic, 0, 0) for topic in ("orders", "payroll")]
            retried(lambda: consumer.commit(offsets=offsets, asynchronous=False))
        for entity, quotas in [
            ("--user=App_1", "producer_byte_rate=500000,request_percentage=900"),
            ("--user-defaults", "producer_byte_rate=700000,consumer_byte_rate=900000000"),
        ]:
            arguments = [f"--bootstrap-server={source.kafka}", "--alter", entity, f"--add-config={quotas}"]
            run(kafka(f"{TOOLS}.ConfigCommand", *arguments))
        add_acls(source, ["DENY office WRITE TOPIC orders 127.0.0.1"])
        yield source


@pytest.fixture
def target(tmp_path):
    with start_secure(tmp_path / "data", "--amqp=off", "--passwords-without-tls=kafka") as target:
        yield target


def check(source, *flags, user="mover"):
    result = without_cluster("check", f"--from={source.sasl}", *login_flags(source, user), "-o", "json", *flags)
    assert result.returncode == 4, result.stderr
    return {(f["severity"], f["reason"], f["subject"]): f["message"] for f in json.loads(result.stdout)["findings"]}


def users(target):
    found = target.cli_json("user", "list")
    return {user["name"]: (sorted(user["grants"]), user["identities"], user["quotas"]) for user in found}


def test_check_lists_what_will_differ(source):
    found = check(source, "--exclude-topics=payroll", "--groups=billing,biling")
    assert found.keys() >= {
        ("blocker", "TopicSkipped", "__connect"),
        ("warning", "SettingsSkipped", "orders"),
        ("warning", "SettingsChanged", "large"),
        ("warning", "GroupSplit", "billing"),
        ("warning", "GroupNotFound", "biling"),
        ("warning", "QuotaSkipped", "user=App_1"),
        ("warning", "BrokerSetting", "super.users"),
        ("note", "PasswordNeeded", "App_1"),
        ("note", "RecordsSampled", "large"),
    }
    assert "24h longer" in found["warning", "RetentionRestarts", "orders"]
    assert [subject.split()[0] for _, reason, subject in found if reason == "AclRefused"] == ["ALLOW", "DENY"]
    assert "offset 2 of partition 0" in check(source, "--all-records")["blocker", "UnsupportedBatch", "large"]


def test_check_lists_what_applications_will_meet(source):
    source.producer(transactional_id="nightly", transaction_timeout_ms=7_200_000).init_transactions(WAIT)
    found = check(source)
    assert "User:App_1 loses WRITE" in found["blocker", "AccessLost", "__connect"]
    assert {subject for _, reason, subject in found if reason == "AccessLost"} == {"__connect", "orders"}
    assert "User:office loses WRITE" in found["blocker", "AccessLost", "orders"]
    assert "--transaction-max-timeout-ms to at least 7200000" in found["warning", "TransactionTimeout", "nightly"]
    assert ("note", "TransactionNotCopied", "nightly") in found
    assert "--passwords-without-tls" in found["warning", "LoginMechanism", "SASL_PLAINTEXT"]
    assert "do not log in" in found["warning", "LoginMechanism", "PLAINTEXT"]


def test_check_names_the_subjects_that_an_import_does_not_grant(source, tmp_path):
    with start_registries(tmp_path / "data") as cluster:
        (registry,) = cluster.registries
        for subject in ("orders-value", "later-key", "orders-shop.Order", "shop.Order", "shop-types.proto"):
            registry.register(subject, avro("a"))
        flag = f"--mirror-registry=http://{registry.address}"
        named = {subject for _, reason, subject in check(source, flag) if reason == "SubjectsNotGranted"}
        assert named == {"shop.Order", "shop-types.proto"}
        open_source = without_cluster("check", f"--from={cluster.kafka}", flag).stdout
        assert "checked schema versions: 5" in open_source and "SubjectsNotGranted" not in open_source


def test_a_check_that_cannot_log_in_names_the_flag(source, target):
    login = login_flags(source)
    for address, flags, flag in [
        (source.sasl, [], "--mirror-username"),
        (source.sasl, login_flags(source, "nobody"), "--mirror-password-file"),
        (source.sasl, ["--mirror-sasl=SCRAM-SHA-256", *login[1:]], "choose one with --mirror-sasl"),
        (source.sasl, ["--mirror-tls", *login], "remove --mirror-tls"),
        (source.kafka, login, "remove --mirror-username"),
        (target.kafka, ["--mirror-tls"], "--mirror-ca-file"),
        (target.kafka, [f"--mirror-ca-file={target.ca}"], "--mirror-username"),
    ]:
        result = without_cluster("check", f"--from={address}", *flags)
        assert result.returncode == 1 and flag in result.stderr, result


def test_check_says_what_its_user_may_not_read_and_creates_nothing(source):
    assert check(source, "--topics=payroll,typo", user="App_1").keys() >= {
        ("blocker", "NotChecked", "ACLs"),
        ("blocker", "SettingsUnusable", "payroll"),
        ("blocker", "RecordsUnreadable", "payroll"),
        ("blocker", "TopicNotFound", "typo"),
    }
    refused = without_cluster("check", f"--from={source.sasl}", *login_flags(source, "nobody"))
    assert (refused.returncode, refused.stdout) == (1, "")
    assert not partitions(source, "typo")


def test_check_passes_a_source_without_blockers(cluster, name):
    cluster.create(name)
    cluster.write(name, ["a", "b"])
    flags = ["check", f"--from={cluster.kafka}", f"--topics={name}", f"--groups={name}", "--exclude-groups=*"]
    result = without_cluster(*flags)
    assert result.returncode == 0 and "records: 2" in result.stdout, result
    assert without_cluster(*flags, "--strict").returncode == 4


def test_an_import_never_widens_access_and_equals_its_manifests(source, target, tmp_path):
    flags = [f"--from={source.sasl}", *login_flags(source)]
    command = ["mirror", "import", *flags, f"--passwords={source.passwords}"]
    with pytest.raises(CheckError, match="AclRefused"):
        target.cli(*command)
    target.cli(*command, "--skip-unsupported", "--dry-run")
    assert not users(target)
    for result in ("created", "unchanged"):
        assert {user["result"] for user in target.cli_json(*command, "--skip-unsupported")} == {result}
    imported = users(target)
    assert sorted(filter(None, imported["App_1"][2].values())) == [500_000, 900_000_000]
    assert "write:subject:@topics" in imported["App_1"][0]
    for topic in ("orders", "payroll"):
        target.create(topic)
    for address in (source.sasl, target.kafka):
        writes = [("App_1", "orders"), ("App_1", "payroll"), ("office", "orders")]
        assert [write_error(as_user(address, user), topic) for user, topic in writes] == [None, DENIED, DENIED]

    for user in imported:
        target.cli("user", "delete", user)
    file = tmp_path / "users.yaml"
    file.write_text(without_cluster("import", *flags, "--manifests=main", "--skip-unsupported").stdout)
    target.cli("apply", "-f", str(file))
    assert users(target) == imported


def test_an_import_verifies_its_passwords_at_the_source(source, target, tmp_path):
    file = tmp_path / "passwords"
    file.write_text(source.passwords.read_text().replace("office's", "a typo") + "plain=not a SCRAM user\n")
    command = ["mirror", "import", f"--from={source.sasl}", *login_flags(source), f"--passwords={file}"]
    with pytest.raises(CheckError, match="blocker: PasswordRejected: office"):
        target.cli(*command)
    assert not users(target)

    def verdicts(*flags):
        results = target.cli_json(*command, "--skip-unsupported", *flags)
        return {user["name"]: user["password"] for user in results if user["password"]}

    assert set(verdicts("--no-verify-passwords", "--dry-run").values()) == {"unverified"}
    assert verdicts() == {"App_1": "verified", "office": "rejected", "plain": "unverified"}
    assert target.cli_json("user", "describe", "office")["passwordId"] is None


def test_strimzis_users_keep_their_passwords_and_denials(target, tmp_path):
    (tmp_path / "passwords").write_text("admin=from Kafka")
    target.user("reports", "--allow=describe:cluster")
    results = target.cli_json("mirror", "import", "-f", str(STRIMZI), f"--passwords={tmp_path}/passwords")
    assert [user["result"] for user in results] == ["created", "created", "updated"]
    assert [user["password"] for user in results] == ["unverified", None, "unverified"]
    assert write_error(as_user(target.kafka, "admin", "from Kafka"), "shop-orders") == DENIED
    assert "describe:cluster" in users(target)["reports"][0]
    for topic, error in [("shop-orders", None), ("shop_Cards", DENIED)]:
        target.create(topic)
        assert write_error(as_user(target.kafka, "reports", "example"), topic) == error


def test_strimzis_objects_become_manifests(target, tmp_path):
    result = without_cluster("import", "-f", str(STRIMZI), "--manifests=main")
    assert "segment.bytes is not copied" in result.stderr
    assert "certificateSubject: CN=checkout" in result.stdout and "example" not in result.stdout
    file = tmp_path / "shop.yaml"
    file.write_text(result.stdout)
    target.cli("apply", "-f", str(file))
    config = target.cli_json("topic", "describe", "shop_Cards")["config"]
    expected = {"cleanup.policy": "compact,delete", "retention.ms": "172800000", "min.compaction.lag.ms": "60000"}
    assert config.items() >= expected.items()

    before = users(target)
    file.write_text(STRIMZI.read_text().replace("checkout", "another").replace("[Read, Write]", "[All]"))
    with pytest.raises(CheckError, match="reports is managed by"):
        target.cli("mirror", "import", "-f", str(file))
    assert users(target) == before


@pytest.mark.parametrize(
    ("old", "new", "code", "message"),
    [
        ("type: deny", "typ: deny", 2, "acls[1]: unknown field `typ`"),
        ("type: deny", "type: denied", 2, "expected allow, deny"),
        ("kind: KafkaUser", "kind: kafkauser", 2, "is not KafkaUser"),
        ("[All]", "[]", 2, "either operations or operation"),
        ("type: deny", "type: deny\n        host: 127.0.0.1", 4, "would allow too much"),
        ("ZXhhbXBsZQ==", "'*'", 2, "expected base64"),
        ("name: checkout", "name: reports", 2, "another KafkaUser"),
        ("cluster: old", "cluster: other", 2, "one cluster at a time"),
        ("172800000", "2 days or so", 2, "retention.ms"),
        ("partitions: 2", "partitions: 0", 2, "spec.partitions"),
    ],
)
def test_a_faulty_manifest_prints_nothing(old, new, code, message):
    result = without_cluster("import", "-f", "-", "--manifests=main", text=STRIMZI.read_text().replace(old, new, 1))
    assert (result.returncode, result.stdout) == (code, "")
    assert message in result.stderr
