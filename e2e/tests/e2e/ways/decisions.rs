//! What each setting that deletes, drops or deduplicates must do.

use anyhow::{Result, ensure};
use tidemill_types::{GroupConfig, setting::Setting};

use super::protocols::Protocol::{
    self, Amqp, AmqpExchange, Atomic, Kafka, Management, Produce, PublishBatch, Send, Sequenced, ShortSend,
    Sns, Sqs,
};

/// What a worker does with the messages that it receives.
#[derive(Clone, Copy)]
pub(super) enum Worker {
    Acknowledges,
    Releases,
    Rejects,
}

/// A queue, what each protocol writes to it, and what must become of that.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    /// The queue's settings as `KEY=VALUE`, without the prefix `queue.`.
    pub(super) settings: &'static str,
    /// Those of its topic.
    pub(super) topic: &'static str,
    /// Whether the topic exists before the queue. It must then keep every record for its other readers.
    pub(super) is_shared: bool,
    /// Each letter is a message of three bytes, in a request of its own.
    pub(super) sent: &'static str,
    /// Whether the requests with the same message have the same idempotency key.
    pub(super) has_key: bool,
    pub(super) delivered: &'static str,
    pub(super) worker: Worker,
    /// The queue's count of the messages that are accepted and never acknowledged.
    pub(super) counter: Option<&'static str>,
    /// The protocols that may refuse the messages instead.
    pub(super) refused_by: &'static [Protocol],
    /// The protocols on which the setting has no effect. They must deliver everything.
    pub(super) ignored_by: &'static [Protocol],
}

pub(super) enum Effect {
    /// Each of these is tried through every protocol.
    Probed(&'static [Probe]),
    /// It acts on what is stored, or on the whole object, and cannot tell which protocol has written a record.
    OnStored,
}

pub(super) struct Decision {
    pub(super) key: &'static str,
    /// A value that every way to create or alter the object must store.
    pub(super) sample: &'static str,
    pub(super) effect: Effect,
}

const PLAIN: Probe = Probe {
    settings: "",
    topic: "",
    is_shared: false,
    sent: "a",
    has_key: false,
    delivered: "a",
    worker: Worker::Acknowledges,
    counter: None,
    refused_by: &[],
    ignored_by: &[],
};

const BY_KEY: Probe = Probe {
    sent: "aab",
    has_key: true,
    delivered: "ab",
    refused_by: &[Atomic],
    // These have no idempotency key, or a publisher that takes precedence.
    ignored_by: &[Sequenced, PublishBatch, Amqp, AmqpExchange, Management, Sqs, Sns, Kafka, Produce],
    ..PLAIN
};

const BY_CONTENT: Probe = Probe {
    settings: "dedup.content=true",
    sent: "aab",
    delivered: "ab",
    // A batch or a transaction is stored whole.
    ignored_by: &[Atomic, Kafka, Produce],
    ..PLAIN
};

const fn removes(settings: &'static str, counter: &'static str) -> Probe {
    Probe { settings, delivered: "", counter: Some(counter), ..PLAIN }
}

/// A protocol that names the queue refuses what the filter would skip.
const fn filters(settings: &'static str) -> Probe {
    Probe { refused_by: &[Send, ShortSend, Amqp, Management, Sqs], ..removes(settings, "filtered") }
}

const fn keeps_two(settings: &'static str) -> Probe {
    Probe { sent: "abc", delivered: "bc", ..removes(settings, "droppedOverflow") }
}

const fn gives_up(settings: &'static str, worker: Worker, counter: &'static str) -> Probe {
    Probe { settings, worker, counter: Some(counter), ..PLAIN }
}

const fn probed(key: &'static str, sample: &'static str, probes: &'static [Probe]) -> Decision {
    Decision { key, sample, effect: Effect::Probed(probes) }
}

const fn on_stored(key: &'static str, sample: &'static str) -> Decision {
    Decision { key, sample, effect: Effect::OnStored }
}

pub(super) const TOPIC: &[Decision] = &[
    on_stored("retention.ms", "7200000"),
    on_stored("retention.bytes", "104857600"),
    on_stored("retention.overflow", "reject"),
    on_stored("cleanup.policy", "compact,delete"),
    on_stored("min.cleanable.dirty.ratio", "0.25"),
    on_stored("min.compaction.lag.ms", "1000"),
    on_stored("max.compaction.lag.ms", "60000"),
    on_stored("delete.retention.ms", "5000"),
    on_stored("delete.on.ack", "true"),
    probed("dedup.window.ms", "60000", &[BY_KEY, Probe { topic: "dedup.window.ms=600000", ..BY_KEY }]),
];

pub(super) const QUEUE: &[Decision] = &[
    on_stored("queue.topics", "source"),
    probed(
        "queue.max.deliveries",
        "3",
        &[gives_up("max.deliveries=1 given.up=drop", Worker::Releases, "droppedDeliveryLimit")],
    ),
    probed("queue.ttl.ms", "60000", &[removes("ttl.ms=1 ttl.exact=true", "droppedExpired")]),
    probed(
        "queue.dead.letter.topic",
        "letters",
        &[gives_up("dead.letter.topic=letters", Worker::Rejects, "deadLettered")],
    ),
    probed(
        "queue.dead.letter.exchange",
        "dead",
        &[gives_up("dead.letter.exchange=dead", Worker::Rejects, "deadLettered")],
    ),
    probed(
        "queue.dead.letter.expired",
        "true",
        &[removes(
            "ttl.ms=1 ttl.exact=true dead.letter.topic=letters dead.letter.expired=true",
            "deadLettered",
        )],
    ),
    probed("queue.given.up", "drop", &[gives_up("given.up=drop", Worker::Rejects, "droppedRejected")]),
    probed("queue.max.length", "100", &[keeps_two("max.length=2 overflow=drop-head")]),
    probed("queue.max.length.bytes", "100000", &[keeps_two("max.length.bytes=6 overflow=drop-head")]),
    probed(
        "queue.overflow",
        "reject-publish",
        &[Probe {
            settings: "max.length=0 overflow=reject-publish",
            delivered: "",
            refused_by: &Protocol::ALL,
            ..PLAIN
        }],
    ),
    probed("queue.dedup.window.ms", "60000", &[Probe { settings: "dedup.window.ms=600000", ..BY_KEY }]),
    probed("queue.dedup.content", "true", &[BY_CONTENT, Probe { is_shared: true, ..BY_CONTENT }]),
    probed(
        "queue.dedup.scope",
        "group",
        &[Probe { settings: "dedup.content=true dedup.scope=group", ..BY_CONTENT }],
    ),
    probed("queue.filter.key", "orders.*", &[filters("filter.key=never")]),
    probed("queue.filter.header.kind", "order", &[filters("filter.header.kind=never")]),
    probed("queue.filter.match", "any", &[filters("filter.header.a=1 filter.header.b=2 filter.match=any")]),
    on_stored("queue.auto.delete", "true"),
    on_stored("queue.expires.ms", "3600000"),
    on_stored("queue.allow.compacted", "true"),
];

/// The settings of a consumer group that make it skip records or forget offsets. No protocol writes to a group.
const GROUP: [&str; 3] = ["start_at", "offsets_retention_ms", "last_reset"];
/// Its other ones. `settings` has those of a queue.
const GROUP_REMOVES_NOTHING: [&str; 6] =
    ["mode", "assignor", "static_assignment", "session_ms", "rebalance_ms", "settings"];

pub(super) fn check_complete() -> Result<()> {
    let check = |setting: &Setting, deletes: bool, decisions: &[Decision]| {
        let deduplicates = setting.key.contains("dedup") || setting.description.contains("duplicat");
        let is_decided = decisions.iter().any(|decision| setting.has_key(decision.key));
        ensure!(
            is_decided || !(deletes || deduplicates),
            "add a decision for {} to {}",
            setting.key,
            file!()
        );
        Ok(())
    };
    for row in tidemill_topic_config::TABLE {
        check(&row.setting, row.deletes.change().is_some(), TOPIC)?;
    }
    for row in tidemill_queue::TABLE {
        check(&row.setting, row.deletes.change().is_some(), QUEUE)?;
    }
    // Its stored form has no names.
    let group = format!("{:#?}", GroupConfig::default());
    let names = group.lines().filter_map(|line| Some(line.strip_prefix("    ")?.split_once(": ")?.0));
    let fields: Vec<&str> = names.filter(|name| !name.starts_with(' ')).collect();
    ensure!(!fields.is_empty(), "a group's configuration has no fields");
    for field in fields {
        let is_decided = GROUP.iter().chain(&GROUP_REMOVES_NOTHING).any(|known| *known == field);
        ensure!(is_decided, "add a decision for a group's {field} to {}", file!());
    }
    Ok(())
}
