//! Changes to queues and their topics while messages wait.

use std::collections::HashMap;

use tidemill_broker_core::api::{Header, Record};
use tidemill_types::{GroupName, StartAt};

use super::*;

fn config(pairs: &[(&str, &str)]) -> HashMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn invalid(field: &str) -> (ErrorCode, String) {
    (ErrorCode::InvalidArgument, field.to_owned())
}

impl Node {
    /// An empty value resets the key.
    async fn alter(&self, queue: &str, key: &str, value: &str) -> Result<(), RequestError> {
        let changes = [(key.to_owned(), (!value.is_empty()).then(|| value.to_owned()))];
        self.core.queues().admin().configure_queue(&ctx(), queue, &changes).await.map(drop)
    }

    async fn create_topic(&self, name: &str, pairs: &[(&str, &str)]) {
        self.core.admin().create_topic(&ctx(), name, 1, &config(pairs), false).await.unwrap();
    }

    async fn alter_topic(
        &self,
        name: &str,
        partitions: Option<u32>,
        pairs: &[(&str, &str)],
    ) -> Result<(), RequestError> {
        self.core.admin().alter_topic(&ctx(), name, partitions, &config(pairs)).await.map(drop)
    }

    /// Whether a message with the deduplication ID `x` is a duplicate.
    async fn repeats(&self, queue: &str, body: &str) -> bool {
        let message = OutgoingMessage { dedup_id: Some("x".into()), ..keyed("k", body) };
        self.send_all(queue, vec![message]).await[0].duplicate
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_settings_applies_to_later_sends() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    p.a.send_all("q", vec![keyed("eu", "plain")]).await;
    p.a.alter("q", keys::FILTER_KEY, "us").await.unwrap();
    p.a.send_all("q", vec![keyed("us", "undelayed")]).await;
    p.a.alter("q", keys::DELAY, "900000").await.unwrap();
    p.a.send_all("q", vec![keyed("us", "delayed")]).await;
    p.a.alter("q", keys::DELAY, "").await.unwrap();
    p.a.alter("q", keys::TTL, "1").await.unwrap();
    p.a.send_all("q", vec![keyed("us", "expired")]).await;
    let stats = p.b.stats_when("q", |s| s.dropped > 0).await;
    assert_eq!((stats.available, stats.delayed, stats.dropped), (2, 1, 1));
    assert_eq!(bodies(&p.b.receive("q", 10).await), ["plain", "undelayed"]);

    let info = p.b.core.queues().catalog().queue_info(&ctx(), "q").await.unwrap();
    let shown: Vec<&str> = info.settings.iter().map(|(key, _)| key).collect();
    assert_eq!(shown, [keys::FILTER_KEY, keys::LEASE, keys::TTL]);
    assert_eq!(refusal(p.a.alter("q", keys::ID, "1").await).0, ErrorCode::UnknownConfigKey);

    p.a.create_topic("other", &[]).await;
    assert_eq!(refusal(p.a.alter("q", keys::TOPICS, "other").await), invalid(keys::TOPICS));
    assert_eq!(p.a.core.queues().admin().purge_queue(&ctx(), "q").await.unwrap(), 3);
    p.a.alter("q", keys::TOPICS, "other").await.unwrap();
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_wait_for_a_missing_dead_letter_topic_are_kept_when_it_is_unset() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG, (keys::MAX_DELIVERIES, "1"), (keys::DEAD_LETTER_TOPIC, "dead")]).await;
    p.a.core.queues().admin().delete_queue(&ctx(), "dead").await.unwrap();
    p.a.send("q", &["job"]).await;
    p.a.settle("q", &p.a.next("q").await, RELEASE).await.unwrap();
    assert_eq!(p.a.stats("q").await.moving, 1);
    p.b.alter("q", keys::DEAD_LETTER_TOPIC, "").await.unwrap();
    p.b.stats_when("q", |stats| stats.dead_lettered == 1).await;
    assert_eq!(p.b.core.queues().admin().count_own_letters(&ctx(), "q").await, Ok(1));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_cannot_change_in_a_way_that_loses_or_reorders_messages() {
    const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
    let p = Pair::start().await;
    let fifo = QueueSpec { fifo: true, ..spec("fifo", &[(keys::DEAD_LETTER_TOPIC, "dead")]) };
    p.a.create_topic("dead", &[]).await;
    p.a.core.queues().admin().create_queue(&ctx(), fifo).await.unwrap();
    for (topic, partitions, pairs, field) in [
        ("fifo", Some(4), &[][..], "partitions"),
        ("fifo", None, &[COMPACT], "config.cleanup.policy"),
        ("dead", None, &[COMPACT], "config.cleanup.policy"),
        ("fifo", None, &[("retention.ms", "1000")], "config.retention.ms"),
        ("fifo", None, &[("retention.bytes", "1000")], "config.retention.bytes"),
    ] {
        assert_eq!(refusal(p.b.alter_topic(topic, partitions, pairs).await), invalid(field));
    }
    assert_eq!(refusal(p.b.core.admin().delete_topic(&ctx(), "fifo").await), invalid("topic"));
    p.b.alter_topic("dead", Some(2), &[("retention.ms", "1000")]).await.unwrap();

    p.a.create_topic("table", &[COMPACT]).await;
    for key in [keys::TOPICS, keys::DEAD_LETTER_TOPIC] {
        let created = p.b.core.queues().admin().create_queue(&ctx(), spec("q", &[(key, "table")])).await;
        assert_eq!(refusal(created), invalid(key));
    }
    assert_eq!(p.b.core.metadata().find_topic_id(&ctx(), "q"), None);
    p.b.create("q", &[(keys::TOPICS, "table"), (keys::ALLOW_COMPACTED, "true")]).await;
    assert_eq!(refusal(p.b.alter("q", keys::ALLOW_COMPACTED, "").await), invalid(keys::TOPICS));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_could_never_be_delivered_is_refused() {
    let p = Pair::start().await;
    p.a.create_topic("events", &[("retention.ms", "3600000"), ("dedup.window.ms", "1000")]).await;
    p.a.create("short", &[(keys::TTL, "60000")]).await;
    p.a.create("shared", &[(keys::TOPICS, "events")]).await;
    let after = |seconds| OutgoingMessage { delay: Some(Duration::from_secs(seconds)), ..message("m") };
    for (queue, seconds) in [("short", 60), ("shared", 3_600)] {
        let sent =
            p.a.core
                .queues()
                .sends()
                .send_messages(&ctx(), queue, vec![message("good"), after(seconds)])
                .await;
        assert_eq!(refusal(sent), invalid("messages[1].delay"));
        p.a.send_all(queue, vec![after(seconds - 1)]).await;
        let stats = p.a.stats(queue).await;
        assert_eq!((stats.available, stats.delayed), (0, 1));
    }
    let headers = vec![Header { key: "tidemill-delay-ms".into(), value: Some("3600000".into()) }];
    let records = vec![Record { headers, ..Record::default() }];
    let published =
        p.a.core.queues().sends().publish_once(&ctx(), "events", "key", records.clone(), None).await;
    assert_eq!(refusal(published), invalid("records[0]"));
    assert_eq!(refusal(p.a.core.messages().publish(&ctx(), "events", records).await), invalid("records[0]"));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_and_a_new_queue_forget_deduplication_ids_and_state() {
    let p = Pair::start().await;
    p.a.create_topic("events", &[]).await;
    let settings = [LONG, (keys::TOPICS, "events"), (keys::DEDUP_WINDOW, "3600000")];
    p.a.create("q", &settings).await;
    assert_eq!([p.a.repeats("q", "1").await, p.a.repeats("q", "1").await], [false, true]);
    assert_eq!(p.a.core.queues().admin().purge_queue(&ctx(), "q").await.unwrap(), 1);
    assert_eq!([p.a.repeats("q", "2").await, p.a.repeats("q", "2").await], [false, true]);
    let old = p.a.next("q").await;
    assert_eq!(old.body, "2");

    // Unlike the deletion of a queue, this does not tell the coordinator.
    p.a.core
        .queues()
        .configs()
        .configure_group(&ctx(), GroupName::new("q").unwrap(), None, None)
        .await
        .unwrap();
    p.a.core
        .queues()
        .admin()
        .create_queue(&ctx(), QueueSpec { fifo: true, ..spec("q", &settings) })
        .await
        .unwrap();
    assert!(!p.a.repeats("q", "3").await);
    let first = p.b.receive("q", 1).await;
    assert_eq!((bodies(&first), first[0].deliveries), (vec!["1"], 1));
    assert_eq!(p.b.receive("q", 1).await, []);
    assert_eq!(p.b.settle("q", &old, Settlement::Acknowledge).await, Err(ErrorCode::ReceiptExpired));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_starts_at_latest_gets_every_record_of_a_topic_that_is_created_again() {
    let p = Pair::start().await;
    let publish = async |body: &'static str| {
        let records = vec![Record { value: Some(body.into()), ..Record::default() }];
        assert!(p.a.core.messages().publish(&ctx(), "events", records).await.unwrap()[0].offset.is_ok());
    };
    p.a.create_topic("events", &[]).await;
    publish("before the queue").await;
    let latest =
        QueueSpec { start_at: Some(StartAt::Latest), ..spec("q", &[LONG, (keys::TOPICS, "events")]) };
    p.a.core.queues().admin().create_queue(&ctx(), latest).await.unwrap();
    assert_eq!(p.a.stats("q").await.available, 0);

    p.a.core.admin().delete_topic(&ctx(), "events").await.unwrap();
    p.a.create_topic("events", &[]).await;
    publish("first").await;
    p.a.alter("q", keys::LEASE, "1800000").await.unwrap();
    assert_eq!(bodies(&p.b.receive("q", 10).await), ["first"]);
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fifo_queue_keeps_its_first_topic_while_it_has_messages_there() {
    let p = Pair::start().await;
    p.a.core
        .queues()
        .admin()
        .create_queue(&ctx(), QueueSpec { fifo: true, ..spec("q", &[LONG]) })
        .await
        .unwrap();
    p.a.create_topic("other", &[]).await;
    p.a.send_all("q", vec![keyed("k", "first")]).await;
    let leased = p.a.next("q").await;
    assert_eq!(refusal(p.b.alter("q", keys::TOPICS, "other,q").await), invalid(keys::TOPICS));
    p.b.alter("q", keys::TOPICS, "q,other").await.unwrap();
    p.a.settle("q", &leased, Settlement::Acknowledge).await.unwrap();
    p.b.alter("q", keys::TOPICS, "other,q").await.unwrap();
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_leaves_messages_that_the_destination_could_never_deliver() {
    let p = Pair::start().await;
    p.a.create("dead", &[]).await;
    p.a.create("q", &[(keys::DELAY, "60000"), (keys::TTL, "60000")]).await;
    p.a.send("dead", &["job"]).await;
    assert_eq!(p.a.core.queues().admin().redrive_queue(&ctx(), "dead", Some("q"), None).await.unwrap(), 0);
    assert_eq!(p.a.stats("dead").await.available, 1);
    p.a.alter("q", keys::TTL, "120000").await.unwrap();
    assert_eq!(p.a.core.queues().admin().redrive_queue(&ctx(), "dead", Some("q"), None).await.unwrap(), 1);
    assert_eq!(p.a.stats("q").await.delayed, 1);
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_retention_of_the_topic_itself_limits_a_queue() {
    let p = Pair::start().await;
    p.a.create_topic("events", &[]).await;
    p.a.create("q", &[(keys::TOPICS, "events"), (keys::DELETION_PROTECTION, "true")]).await;
    let delay = Some(Duration::from_hours(10 * 24));
    p.a.send_all("q", vec![OutgoingMessage { delay, ..message("after the default retention") }]).await;
    let longer = p.b.alter_topic("events", None, &[("retention.ms", "2592000000")]).await.unwrap_err();
    assert!(longer.is_protected() && longer.to_string().contains("still wait in a queue"), "{longer}");
    p.b.alter_topic("events", None, &[("retention.ms", "-1")]).await.unwrap();
    p.stop().await;
}
