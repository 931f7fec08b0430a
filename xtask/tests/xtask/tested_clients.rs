//! The page of tested clients has the versions that the test suites pin.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::generated::root;

const PAGE: &str = "docs/reference/clients.md";
/// The files that pin versions. Each entry has the first cell of a row of the page, and the text before its version in the file.
const PINS: &[(&str, &[(&str, &str)])] = &[
    ("broker/kafka/tests/requirements.txt", &[("confluent-kafka (Python)", "confluent-kafka[")]),
    ("broker/kafka/tests/node/package.json", &[("KafkaJS", "\"kafkajs\"")]),
    ("broker/kafka/tests/ecosystem/test_franz_go.py", &[("franz-go", "franz-go@")]),
    ("broker/kafka/tests/ecosystem/java/kafka-3.6.xml", &[("Kafka's Java client", "kafka-clients<")]),
    ("broker/kafka/tests/ecosystem/java/kafka-3.9.xml", &[("Kafka's command-line tools", "kafka-tools<")]),
    (
        "broker/kafka/tests/ecosystem/java/kafka-4.4.xml",
        &[
            ("Kafka's command-line tools", "kafka-tools<"),
            ("Kafka's Java client", "kafka-clients<"),
            ("Kafka Streams", "kafka-streams<"),
        ],
    ),
    ("broker/kafka/tests/ecosystem/java/flink.xml", &[("Apache Flink", "flink-clients<")]),
    (
        "broker/kafka/tests/ecosystem/java/avro-serializer.xml",
        &[("Flink's Avro serializer, with Confluent's Java client", "confluent-registry<")],
    ),
    ("broker/kafka/tests/ecosystem/java/mirror-maker.xml", &[("MirrorMaker 2", "connect-mirror<")]),
    ("broker/kafka/tests/ecosystem/confluent-go/go.mod", &[("confluent-kafka-go", "confluent-kafka-go/v2")]),
    ("broker/kafka/tests/ecosystem/sr/go.mod", &[("franz-go's `sr`", "pkg/sr")]),
    (
        "broker/kafka/tests/ecosystem/serializers/package.json",
        &[("@confluentinc/schemaregistry", "@confluentinc/schemaregistry")],
    ),
    (
        "examples/cdc/pom.xml",
        &[("Kafka Connect", "connect-runtime<"), ("Debezium for Postgres", "debezium-connector-postgres<")],
    ),
    ("broker/amqp/tests/run.sh", &[("amqp091-go", "amqp091-go@")]),
    (
        "broker/amqp/tests/requirements.txt",
        &[("py-amqp", "amqp=="), ("Celery", "celery=="), ("Flower", "flower=="), ("kombu", "kombu==")],
    ),
    ("broker/amqp/tests/ecosystem/requirements.txt", &[("Dramatiq", "dramatiq=="), ("pika", "pika==")]),
    ("broker/amqp/tests/apps/pom.xml", &[("Spring AMQP", "spring-rabbit<")]),
    ("broker/amqp/tests/apps/package.json", &[("NestJS", "@nestjs/core"), ("amqplib", "\"amqplib\"")]),
    ("broker/amqp/tests/ecosystem/rabbit-hole/go.mod", &[("rabbit-hole", "rabbit-hole/v3")]),
    (
        "broker/sqs/tests/requirements.txt",
        &[("boto3", "boto3=="), ("Celery on SQS", "celery["), ("kombu on SQS", "kombu==")],
    ),
    ("broker/sqs/tests/java/pom.xml", &[("AWS SDK for Java", "<sdk.version>")]),
    ("broker/sqs/tests/node/package.json", &[("AWS SDK for JavaScript", "client-sqs")]),
    ("examples/python/requirements.txt", &[("grpcio (Python)", "grpcio==")]),
    ("examples/go/go.mod", &[("grpc-go", "google.golang.org/grpc ")]),
    ("sdk/java/pom.xml", &[("grpc-java", "<grpc.version>")]),
    ("sdk/typescript/package.json", &[("@grpc/grpc-js", "@grpc/grpc-js")]),
    ("sdk/java/hosts/spring-boot/pom.xml", &[("Spring Boot", "spring-boot-starter-parent<")]),
    (
        "sdk/python/hosts/requirements.txt",
        &[("gunicorn", "gunicorn=="), ("Celery's prefork pool", "celery=="), ("FastAPI", "fastapi==")],
    ),
];

/// The numbers and dots that first follow `prefix`.
fn version_after<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(prefix)?;
    let rest = &rest[rest.find(|c: char| c.is_ascii_digit())?..];
    Some(rest.split(|c: char| !c.is_ascii_digit() && c != '.').next()?.trim_end_matches('.'))
}

#[test]
fn the_page_has_the_pinned_versions() -> Result<()> {
    let page = fs::read_to_string(root().join(PAGE))?;
    for &(file, clients) in PINS {
        let pins = fs::read_to_string(root().join(file)).with_context(|| file.to_owned())?;
        for &(client, prefix) in clients {
            let pinned = version_after(&pins, prefix).with_context(|| format!("{file} lacks {prefix}"))?;
            let start = format!("| {client} | ");
            let cell = page.lines().find_map(|line| line.strip_prefix(&start)?.split(" |").next());
            let listed = cell.with_context(|| format!("{PAGE} has no row for {client}"))?;
            ensure!(
                listed.split(", ").any(|version| version == pinned),
                "{PAGE} lists {client} {listed}, but {file} pins {pinned}"
            );
        }
    }
    Ok(())
}
