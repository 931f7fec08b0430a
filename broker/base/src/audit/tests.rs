use tidemill_types::{
    TopicConfig, TopicId, TopicName, TopicRecord, Version,
    user::{Grant, Quotas, ScramHash, ScramKeys, Secret, UserCredentials, UserName, UserRecord},
};

use super::{Change, Fields, text, topics, users};
use crate::config::BrokerConfig;

#[test]
fn urls_and_generated_names_lose_their_secrets() {
    let random = "5".repeat(32);
    for (given, logged) in [
        ("amqp://app:p/w?d@x@mq:5672/shop", "amqp://***@mq:5672/shop"),
        ("https://hook/a?sig=1 and s3://bucket/b", "https://hook/a?*** and s3://bucket/b"),
        (&format!("queue amq.gen-@7.x{random}: gone"), "queue amq.gen-@7.***: gone"),
        (&format!("a@b,t@1.s{random},t@2.r{random}."), "a@b,t@1.***,t@2.***."),
        ("ann@example.com", "ann@example.com"),
    ] {
        assert_eq!(text::cleaned(given), logged);
    }
}

#[test]
fn a_value_is_hidden_if_its_key_suggests_a_secret() {
    for (key, given, logged) in [
        ("declared.argument.x-Api-Key", "hunter2", "***"),
        ("sqs.tags", r#"{"db_password": "hunter2"}"#, "***"),
        ("connection", "host=db Password = hunter2", "***"),
        ("queue.topics", "password-resets,tokens", "password-resets,tokens"),
        ("description", "a; b: \"c\"\n", r#""a; b: \"c\"\n""#),
    ] {
        assert_eq!(text::value(key, given), logged);
    }
    assert!(text::cleaned(&"é".repeat(5_000)).ends_with("é... (10000 bytes)"));
}

#[test]
fn a_changed_secret_shows_as_a_change() {
    let fields = |value| Fields::default().with("x-secret", value).with("same", 1);
    let change = Change::cluster("test").with_fields(Some(&fields("a")), &fields("b").with("new", 2));
    assert_eq!(change.0.details, ["new: (none) -> 2", "x-secret: *** -> ***"]);
}

#[test]
fn a_topic_shows_the_default_that_a_setting_replaces() {
    let broker = BrokerConfig { retention_ms: 9_000_000_000, ..BrokerConfig::default() };
    let old = TopicRecord {
        id: TopicId(1),
        version: Version(1),
        name: TopicName::new("orders").unwrap(),
        partitions: 1,
        config: TopicConfig::default(),
        created_ms: 0,
        deleting: false,
    };
    let altered = |partitions, retention_ms| {
        topics::altered(&old, (partitions, &TopicConfig { retention_ms, ..old.config.clone() }), &broker).0
    };
    assert_eq!(
        altered(4, Some(8_000_000_000)).details,
        ["partitions: 1 -> 4", "retention.ms: 9000000000 -> 8000000000", "roll.ms: 281250000 -> 250000000"]
    );
    assert!(altered(1, Some(9_000_000_000)).is_expected && !altered(1, None).is_expected);
}

#[test]
fn a_user_shows_its_grants_and_only_the_fate_of_its_password() {
    let user = |grant: &str, key: u8| {
        let keys =
            ScramKeys { iterations: 4_096, salt: vec![key], stored_key: vec![key], server_key: vec![key] };
        let mut credential = UserCredentials::None;
        credential.set_scram(ScramHash::Sha256, Some(keys));
        UserRecord {
            name: UserName::new("app").unwrap(),
            version: 1,
            identities: Vec::new(),
            grants: Grant::parse(grant).unwrap(),
            quotas: Quotas { connections: key.into(), ..Quotas::default() },
            credential,
            signing_key: Secret([key; 32]),
            claim: None,
        }
    };
    let (old, new) = (user("read:topic:a", 1), user("write:topic:b", 2));
    let expected = [
        "grant added: write:topic:b",
        "grant removed: read:topic:a",
        "quota connections: 1 -> 2",
        "SCRAM-SHA-256 password: replaced",
    ];
    assert_eq!(users::user(&old.name, Some(&old), Some(&new)).0.details, expected);
}
