"""An exactly-once Streams application needs no more than the ACLs that Kafka's documentation lists."""

from confluent_kafka.admin import ResourcePatternType, ResourceType
from helpers import start_secure
from programs import background, kafka, properties
from test_acls import acl, topics
from test_admin import succeed
from test_declarative import CLUSTER
from test_streams import MAIN, TOPICS

APPLICATION = "SmokeTest"
LITERAL, PREFIXED = ResourcePatternType.LITERAL, ResourcePatternType.PREFIXED


def test_streams_counts_with_its_usual_acls(tmp_path):
    source, *results = TOPICS.split()
    acls = [
        # The application reads some of its results again.
        *(acl("ALLOW READ", "app", (ResourceType.TOPIC, topic, LITERAL)) for topic in TOPICS.split()),
        *(acl("ALLOW WRITE", "app", (ResourceType.TOPIC, topic, LITERAL)) for topic in results),
        acl("ALLOW ALL", "app", topics(APPLICATION)),
        acl("ALLOW READ", "app", (ResourceType.GROUP, APPLICATION, LITERAL)),
        acl("ALLOW WRITE", "app", (ResourceType.TRANSACTIONAL_ID, APPLICATION, PREFIXED)),
        acl("DENY ALL", "*", CLUSTER),
    ]
    with start_secure(tmp_path / "data") as cluster:
        for topic in TOPICS.split():
            cluster.create(topic)
        module = "org.apache.kafka.common.security.scram.ScramLoginModule"
        config = {
            "bootstrap.servers": cluster.kafka,
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": cluster.ca,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{module} required username="app" password="{cluster.user("app")}";',
            "processing.guarantee": "exactly_once_v2",
            "transaction.timeout.ms": 60_000,
            "state.dir": tmp_path / "state",
        }
        succeed(cluster.admin.create_acls(acls))
        producer = cluster.producer()
        for value in range(10):
            producer.produce(source, value.to_bytes(4), b"0-9")
        assert producer.flush() == 0
        command = kafka(MAIN, properties(tmp_path / "streams.properties", config), "process")
        with background(tmp_path / "streams", command) as streams, cluster.consumer("observer") as observer:
            # This topic has the number of keys with each count. It comes after a repartition topic and a changelog.
            observer.subscribe(["tagg"])
            expected = (b"10", (1).to_bytes(8))
            streams.wait_until(
                "the count", lambda: expected in [(m.key(), m.value()) for m in observer.consume(9, 0.5)]
            )
