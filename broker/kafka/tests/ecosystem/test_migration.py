"""An exactly-once Streams application moves from a secured Kafka to Tidemill and back. Only its address changes."""

from collections import Counter, defaultdict

from cluster import wait_until
from helpers import start_secure
from mirroring import MIRROR, promote, records
from programs import POMS, background, kafka, properties
from secured_kafka import SCRAM_MODULE, as_user, login_flags, password, secured_kafka, without_cluster, write_error

RULES = [
    "ALLOW counter READ TOPIC words",
    "ALLOW counter WRITE TOPIC counts",
    "ALLOW counter ALL TOPIC counter-*",
    "ALLOW counter READ GROUP counter",
    "ALLOW counter WRITE TRANSACTIONAL_ID counter-*",
    "ALLOW shop WRITE TOPIC *",
    "DENY shop WRITE TOPIC counts",
    "DENY * WRITE TOPIC payroll",
]
TOPICS = ["words", "counts", "payroll"]


def application(address, folder, name):
    """Every run has the same state directory, as a pod with a volume has."""
    config = {
        "bootstrap.servers": address,
        "application.id": "counter",
        "processing.guarantee": "exactly_once_v2",
        "state.dir": folder / "state",
        "statestore.cache.max.bytes": 0,
        "repartition.purge.interval.ms": 500,
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 500,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f'{SCRAM_MODULE} required username="counter" password="{password("counter")}";',
    }
    file = properties(folder / f"{name}.properties", config)
    return background(folder / name, kafka(str(POMS / "CountValues.java"), file))


def test_streams_moves_in_and_back_with_exact_counts(tmp_path):
    sent = Counter()

    def send(address):
        for partition in range(2):
            words = [f"word-{n * n % 17}" for n in range(100)]
            as_user(address, "shop").write("words", words, partition)
            sent.update(words)

    def process(app, cluster, address):
        for _ in range(3):
            send(address)
            app.wait_until("the counts", lambda: len(records(cluster, "counts")) >= sent.total())
        counts = defaultdict(list)
        for record in records(cluster, "counts"):
            counts[record.key.decode()].append(int(record.value))
        assert counts == {word: list(range(1, count + 1)) for word, count in sent.items()}
        for topic in ("counts", "payroll"):
            assert write_error(as_user(address, "shop"), topic) == "TOPIC_AUTHORIZATION_FAILED"

    def stop_with_a_backlog(app, address):
        send(address)
        app.stop()
        send(address)

    with secured_kafka(tmp_path, ["counter", "shop"], RULES) as source:
        for topic in TOPICS:
            source.create(topic, 2)
        login = login_flags(source)
        with application(source.sasl, tmp_path, "first") as first:
            process(first, source, source.sasl)
            checked = without_cluster("check", f"--from={source.sasl}", *login, "--all-records")
            print(checked.stdout, checked.stderr)
            assert checked.returncode == 0
            flags = ["--amqp=off", "--passwords-without-tls=kafka", f"--mirror-from={source.sasl}", *login]
            with start_secure(tmp_path / "data", *flags) as target:
                target.cli("mirror", "import", f"--from={source.sasl}", *login, f"--passwords={source.passwords}")
                process(first, source, source.sasl)
                wait_until("the copy", lambda: len(records(target, "counts")) == sent.total())
                print(target.cli("mirror", "compare", MIRROR))
                stop_with_a_backlog(first, source.sasl)
                promote(target, TOPICS)

                with application(target.kafka, tmp_path, "second") as second:
                    process(second, target, target.kafka)
                    stop_with_a_backlog(second, target.kafka)
                print(target.cli("mirror", "revert", MIRROR, "--yes"))

        with application(source.sasl, tmp_path, "third") as third:
            process(third, source, source.sasl)
