//! The queues and topics of the scenario.

use anyhow::Result;
use tidemill_client::{Client, ClientError, v1};

use crate::plan::Plan;

/// Keeps everything. Two queues, a consumer group and the re-created queues read it, and transactions write to it too.
pub(super) const ORDERS: &str = "orders";
/// Has size retention, and is truncated, deleted and re-created.
pub(super) const EVENTS: &str = "events";
/// Is compacted. Only transactions write to it.
pub(super) const PRICES: &str = "prices";

pub(super) const LEASE_MS: u64 = 2_000;
pub(super) const DEAD_LETTER_TOPIC: &str = "queue.dead.letter.topic";
pub(super) const FILTER_KEY: &str = "queue.filter.key";
/// The first words of the keys. The filter of [`Queue::Routed`] matches one of them, and at first the first.
pub(super) const REGIONS: [&str; 2] = ["eu", "us"];

/// A queue that exists for the whole run. Each has few legitimate ways to lose a message, so that its checks can be strict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Queue {
    /// Reads [`ORDERS`], and has a dead-letter queue.
    Mail,
    /// That dead-letter queue. It is redriven, deleted and re-created.
    MailDead,
    /// Reads [`ORDERS`], and is purged.
    Audit,
    /// Is FIFO, deduplicates, and is purged.
    Payments,
    /// Its filter, delay and time to live change.
    Routed,
    /// Reads [`EVENTS`].
    Alerts,
    /// Reads [`PRICES`].
    Quotes,
}

impl Queue {
    pub(super) const ALL: [Self; 7] =
        [Self::MailDead, Self::Mail, Self::Audit, Self::Payments, Self::Routed, Self::Alerts, Self::Quotes];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Mail => "mail",
            Self::MailDead => "mail-dead",
            Self::Audit => "audit",
            Self::Payments => "payments",
            Self::Routed => "routed",
            Self::Alerts => "alerts",
            Self::Quotes => "quotes",
        }
    }

    pub(super) fn topic(self) -> &'static str {
        match self {
            Self::Mail | Self::Audit => ORDERS,
            Self::Alerts => EVENTS,
            Self::Quotes => PRICES,
            Self::MailDead | Self::Payments | Self::Routed => self.name(),
        }
    }

    /// The queue that this one gets its dead letters from, or else itself.
    pub(super) fn origin(self) -> Self {
        if self == Self::MailDead { Self::Mail } else { self }
    }

    pub(super) fn request(self) -> v1::CreateQueueRequest {
        let mut settings = vec![setting("queue.lease.ms", LEASE_MS)];
        if self.topic() != self.name() {
            settings.push(setting("queue.topics", self.topic()));
        }
        settings.extend(match self {
            Self::Mail => Some(setting(DEAD_LETTER_TOPIC, Self::MailDead.name())),
            // Longer than all jumps of a clock together.
            Self::Payments => Some(setting("queue.dedup.window.ms", 86_400_000)),
            Self::Routed => Some(filter(REGIONS[0])),
            _ => None,
        });
        v1::CreateQueueRequest {
            name: self.name().to_owned(),
            fifo: self == Self::Payments,
            settings: settings.into_iter().collect(),
            if_not_exists: true,
            allow_compacted: self == Self::Quotes,
            ..Default::default()
        }
    }
}

pub(super) fn setting(key: &str, value: impl std::fmt::Display) -> (String, String) {
    (key.to_owned(), value.to_string())
}

pub(super) fn filter(region: &str) -> (String, String) {
    setting(FILTER_KEY, format_args!("{region}.*"))
}

/// Creates a topic with one partition. Records never expire, because clocks jump.
pub(super) async fn create_topic(client: &Client, name: &str) -> Result<(), ClientError> {
    let mut config = vec![setting("retention.ms", -1)];
    match name {
        EVENTS => config.push(setting("retention.bytes", 3_000)),
        PRICES => {
            config.extend([setting("cleanup.policy", "compact"), setting("min.cleanable.dirty.ratio", 0.1)]);
        }
        _ => {}
    }
    client.admin().create_topic(name, 1, config, true).await.map(drop)
}

/// Creates the topics, the queues and the exchanges, before the faults begin.
pub(crate) async fn create(client: &Client, plan: &Plan) -> Result<()> {
    for topic in [ORDERS, EVENTS, PRICES] {
        create_topic(client, topic).await?;
    }
    let queues = client.queues();
    for queue in Queue::ALL {
        queues.create(queue.request()).await?;
    }
    if plan.routing {
        Box::pin(super::routing::create(client, plan.seed)).await?;
    }
    if plan.progress {
        Box::pin(super::progress::create(client, plan)).await?;
    }
    Ok(())
}
