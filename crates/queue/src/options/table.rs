//! The table of a queue's settings. Validation, the command line, manifests, policies, the console and the reference read it.

use tidemill_types::give_up;
use tidemill_types::setting::{
    Deletes::{self, If, Never},
    Flag, Setting,
    Values::{self, Any, Boolean, List, Number, OneOf},
};

use super::{
    MAX_DEDUP_WINDOW_MS, MAX_DELAY_MS, MAX_DELIVERIES, MAX_LEASE_MS, OptionError, Options, deletions, keys,
    parse::Given,
};

/// One setting of a queue.
#[derive(Debug)]
pub struct Row {
    /// What users see of it.
    pub setting: Setting,
    /// Which of its changes remove messages sooner.
    pub deletes: Deletes<Options>,
    /// Stores a value that the setting allows.
    pub(super) store: fn(&mut Options, &Given<'_>) -> Result<(), OptionError>,
}

impl Row {
    /// The row of `key`.
    #[must_use]
    pub fn find(key: &str) -> Option<&'static Self> {
        TABLE.iter().find(|row| row.setting.has_key(key))
    }
}

const DELAY: Values = Number(0, MAX_DELAY_MS.cast_signed());
const TIMEOUT: Values = Number(1, MAX_DELAY_MS.cast_signed());
const LENGTH: Values = Number(0, i64::MAX);
const FILTERING: &str = "../guides/consuming.md#filtering";

/// Every setting, in the order of the reference. A setting that is valid only together with another comes after it.
pub static TABLE: &[Row] = &[
    Row {
        setting: Setting::new(
            keys::TOPICS,
            List,
            "the topic with the queue's name",
            "The topics that the queue reads, which `queue create --topic` sets. Sends go to the first.",
        )
        .field("topics"),
        deletes: If { change: "removing a topic", reason: deletions::topics },
        store: |options, given| given.topics().map(|topics| options.topics = topics),
    },
    Row {
        setting: Setting::new(
            keys::LEASE,
            Number(0, MAX_LEASE_MS.cast_signed()),
            "30s",
            "How long a worker holds a message before it is delivered again, up to 12h.",
        )
        .flag(Flag::new("lease"))
        .field("delivery.leaseDuration"),
        deletes: Never,
        store: |options, given| given.store(&mut options.lease_ms),
    },
    Row {
        setting: Setting::new(
            keys::MAX_DELIVERIES,
            Number(1, MAX_DELIVERIES as i64),
            "no limit",
            "Give a message up when it has had this many deliveries, from 1 to 1000, instead of by time.",
        )
        .flag(Flag::new("max-deliveries"))
        .field("delivery.maxDeliveries")
        .policy("delivery-limit"),
        deletes: If {
            change: "a lower limit in a queue that drops what it gives up",
            reason: deletions::max_deliveries,
        },
        store: |options, given| given.store_some(&mut options.max_deliveries),
    },
    Row {
        setting: Setting::new(keys::BACKOFF, DELAY, "100ms if the queue gives up by time, otherwise 0", "How long a released message stays invisible.")
            .flag(Flag::new("backoff"))
            .field("delivery.backoff"),
        deletes: Never,
        store: |options, given| given.store(&mut options.backoff_ms),
    },
    Row {
        setting: Setting::new(
            keys::MAX_BACKOFF,
            DELAY,
            "30s with the default of 100ms, otherwise it does not grow",
            "Double the backoff with each delivery, up to this limit.",
        )
        .flag(Flag::new("max-backoff"))
        .field("delivery.maxBackoff"),
        deletes: Never,
        store: |options, given| given.store(&mut options.max_backoff_ms),
    },
    Row {
        setting: Setting::new(
            keys::DELAY,
            DELAY,
            "0",
            "Delay of messages that have none of their own, up to 366 days.",
        )
        .flag(Flag::new("delay"))
        .field("delivery.delay"),
        deletes: Never,
        store: |options, given| given.store(&mut options.delay_ms),
    },
    Row {
        setting: Setting::new(
            keys::TTL,
            DELAY,
            "never",
            "Age at which every message expires, up to 366 days. With 0, only a consumer that is waiting gets it.",
        )
        .flag(Flag::new("ttl"))
        .field("delivery.ttl")
        .policy("message-ttl"),
        deletes: If { change: "a shorter time", reason: deletions::ttl },
        store: |options, given| given.store_some(&mut options.ttl_ms),
    },
    Row {
        setting: Setting::new(
            keys::TTL_EXACT,
            Boolean,
            "false",
            "Expire each message at its exact time instead of up to a second late.",
        )
        .field("delivery.exactTtl"),
        deletes: Never,
        store: |options, given| given.store(&mut options.exact_ttl),
    },
    Row {
        setting: Setting::new(
            keys::DEAD_LETTER_TOPIC,
            Any,
            "the queue keeps them itself",
            "Move rejected messages, and those that keep failing, to this topic. `queue create` makes it a new \
             queue if it does not exist.",
        )
        .flag(Flag::new("dead-letter").value_name("TOPIC"))
        .field("delivery.deadLetterTopic"),
        deletes: If { change: "removing it, if messages are then dropped", reason: deletions::dead_letter_topic },
        store: |options, given| given.topic(given.value).map(|topic| options.dead_letter_topic = Some(topic)),
    },
    Row {
        setting: Setting::new(
            keys::DEAD_LETTER_EXCHANGE,
            Any,
            "none",
            "Instead of a dead-letter topic, route the messages that are given up through this exchange. That includes \
             expired ones.",
        )
        .flag(Flag::new("dead-letter-exchange").value_name("EXCHANGE").conflict("dead-letter").not_empty())
        .field("delivery.deadLetterExchange")
        .policy("dead-letter-exchange"),
        deletes: If { change: "removing it, if messages are then dropped", reason: deletions::dead_letter_exchange },
        store: |options, given| given.exchange().map(|name| options.dead_letter_exchange = Some(name)),
    },
    Row {
        setting: Setting::new(
            keys::DEAD_LETTER_KEY,
            Any,
            "their own keys",
            "Routing key of the messages for the dead-letter exchange.",
        )
        .flag(Flag::new("dead-letter-routing-key").value_name("KEY"))
        .field("delivery.deadLetterRoutingKey")
        .policy("dead-letter-routing-key"),
        deletes: Never,
        store: |options, given| given.short_text().map(|key| options.dead_letter_key = Some(key)),
    },
    Row {
        setting: Setting::new(
            keys::DEAD_LETTER_NAMESPACE,
            Any,
            "none",
            "The virtual host in which the default exchange looks for the queue that a dead letter's key names.",
        )
        .field("delivery.deadLetterVirtualHost"),
        deletes: Never,
        store: |options, given| given.short_text().map(|name| options.dead_letter_namespace = Some(name)),
    },
    Row {
        setting: Setting::new(
            keys::DEAD_LETTER_EXPIRED,
            Boolean,
            "true only with a dead-letter exchange",
            "Make expired messages dead letters instead of dropping them.",
        )
        .field("delivery.deadLetterExpired"),
        deletes: If { change: "turning it off", reason: deletions::dead_letter_expired },
        store: |options, given| given.store(&mut options.dead_letter_expired),
    },
    Row {
        setting: Setting::new(
            keys::GIVE_UP_AFTER,
            Number(give_up::AFTER_MS.start().cast_signed(), give_up::AFTER_MS.end().cast_signed()),
            "1h",
            "With a dead-letter topic or exchange, give a message up at a failure that is at least its fifth and this long \
             after its first, 1s to 366 days.",
        )
        .guide("../guides/failures.md#when-a-message-is-given-up")
        .flag(Flag::new("give-up-after"))
        .field("delivery.giveUpAfter"),
        deletes: Never,
        store: |options, given| given.store_some(&mut options.give_up_after_ms),
    },
    Row {
        setting: Setting::new(
            keys::GIVEN_UP,
            OneOf(&["keep", "drop"]),
            "keep, but drop if AMQP or a share group created the queue",
            "Whether the queue will `keep` or `drop` a message that is given up and reaches no dead-letter topic or exchange. A protected queue always keeps it.",
        )
        .flag(Flag::new("given-up").value_name("ACTION"))
        .field("delivery.givenUp")
        .spellings(&[("keep", "Keep"), ("drop", "Drop")]),
        deletes: If { change: "`drop` without a dead-letter topic", reason: deletions::given_up },
        store: |options, given| {
            options.drops_given_up = given.value == "drop";
            Ok(())
        },
    },
    Row {
        setting: Setting::new(keys::MAX_LENGTH, LENGTH, "no limit", "Maximum number of waiting messages.")
            .flag(Flag::new("max-length"))
            .field("delivery.maxLength")
            .policy("max-length"),
        deletes: If { change: "a lower limit with `drop-head`", reason: deletions::max_length },
        store: |options, given| given.store_some(&mut options.max_length),
    },
    Row {
        setting: Setting::new(
            keys::MAX_LENGTH_BYTES,
            LENGTH,
            "no limit",
            "Maximum size of the bodies of the waiting messages.",
        )
        .flag(Flag::new("max-length-bytes"))
        .field("delivery.maxLengthBytes")
        .policy("max-length-bytes"),
        deletes: If { change: "a lower limit with `drop-head`", reason: deletions::max_length_bytes },
        store: |options, given| given.store_some(&mut options.max_length_bytes),
    },
    Row {
        setting: Setting::new(
            keys::OVERFLOW,
            OneOf(&["drop-head", "reject-publish", "reject-publish-dlx"]),
            "reject-publish for a new queue with its own topic, otherwise drop-head",
            "What happens at a length limit: remove the oldest messages, refuse new ones, or make new ones dead letters.",
        )
        .guide("../guides/queues.md#length-limits")
        .flag(
            Flag::new("overflow")
                .value_name("POLICY"),
        )
        .field("delivery.overflow")
        .spellings(&[
            ("drop-head", "DropHead"),
            ("reject-publish", "RejectPublish"),
            ("reject-publish-dlx", "RejectPublishDeadLetter"),
        ])
        .policy("overflow"),
        deletes: If { change: "`drop-head` with a length limit", reason: deletions::overflow },
        store: |options, given| given.overflow().map(|overflow| options.overflow = overflow),
    },
    Row {
        setting: Setting::new(
            keys::MAX_IN_FLIGHT,
            Number(1, 1_000_000),
            "120,000",
            "Maximum number of leased messages in each partition, up to 1,000,000.",
        )
        .field("delivery.maxInFlight"),
        deletes: Never,
        store: |options, given| given.store(&mut options.max_in_flight),
    },
    Row {
        setting: Setting::new(
            keys::MAX_PRIORITY,
            Number(0, 255),
            "9",
            "Highest priority of a message, up to 255. Higher ones count as this, so 0 disables priorities.",
        )
        .flag(Flag::new("max-priority"))
        .field("delivery.maxPriority"),
        deletes: Never,
        store: |options, given| given.store(&mut options.max_priority),
    },
    Row {
        setting: Setting::new(
            keys::DEDUP_WINDOW,
            Number(1_000, MAX_DEDUP_WINDOW_MS.cast_signed()),
            "the topic's, otherwise 5m for a FIFO queue or with deduplication by content",
            "How long a deduplication id is remembered, 1s to 24h.",
        )
        .flag(Flag::new("dedup-window"))
        .field("delivery.dedupWindow"),
        deletes: Never,
        store: |options, given| given.store_some(&mut options.dedup_window_ms),
    },
    Row {
        setting: Setting::new(
            keys::DEDUP_CONTENT,
            Boolean,
            "false",
            "Use a hash of the body for messages without a deduplication id.",
        )
        .flag(Flag::new("dedup-content"))
        .field("delivery.dedupByContent"),
        deletes: Never,
        store: |options, given| given.store(&mut options.dedup_content),
    },
    Row {
        setting: Setting::new(
            keys::DEDUP_SCOPE,
            OneOf(&["queue", "group"]),
            "queue",
            "Whether deduplication ids are compared in the whole `queue`, or within each message `group`.",
        )
        .field("delivery.dedupScope")
        .spellings(&[("queue", "Queue"), ("group", "MessageGroup")]),
        deletes: Never,
        store: |options, given| {
            options.dedup_per_group = given.value == "group";
            Ok(())
        },
    },
    Row {
        setting: Setting::new(
            keys::FILTER_KEY,
            List,
            "all records",
            "Take only records whose key matches a pattern, such as `orders.*.eu`. `*` is one word, `#` any number of words.",
        )
        .guide(FILTERING)
        .flag(Flag::new("filter-key").value_name("PATTERN"))
        .field("filter.keys"),
        deletes: If { change: "patterns that match fewer keys", reason: deletions::filter_key },
        store: |options, given| options.filter.add_keys(given.value).map_err(|e| given.invalid(e.to_string())),
    },
    Row {
        setting: Setting::new(
            "queue.filter.header.NAME",
            Any,
            "all records",
            "Take only records with this header value.",
        )
        .flag(Flag::new("filter-header").value_name("KEY=VALUE"))
        .field("filter.headers"),
        deletes: If { change: "conditions that fewer records meet", reason: deletions::filter_header },
        store: |options, given| {
            let name = given.key.strip_prefix(keys::FILTER_HEADER).unwrap_or_default();
            options.filter.add_header(name, given.value).map_err(|e| given.invalid(e.to_string()))
        },
    },
    Row {
        setting: Setting::new(
            keys::FILTER_MATCH,
            OneOf(&["all", "any"]),
            "all",
            "Whether a record needs `all` of the header values, or `any` of them.",
        )
        .field("filter.match")
        .spellings(&[("all", "All"), ("any", "Any")]),
        deletes: If { change: "`all` with several headers", reason: deletions::filter_match },
        store: |options, given| {
            options.filter.set_any_header(given.value == "any");
            Ok(())
        },
    },
    Row {
        setting: Setting::new(
            keys::SINGLE_ACTIVE_CONSUMER,
            Boolean,
            "false",
            "Deliver to one AMQP consumer at a time. Another takes over when it leaves.",
        )
        .flag(Flag::new("single-active-consumer"))
        .field("delivery.singleActiveConsumer"),
        deletes: Never,
        store: |options, given| given.store(&mut options.single_active_consumer),
    },
    Row {
        setting: Setting::new(
            keys::CONSUMER_TIMEOUT,
            TIMEOUT,
            "no limit",
            "Close the channel of an AMQP consumer that holds a message for longer.",
        )
        .flag(Flag::new("consumer-timeout"))
        .field("delivery.consumerTimeout")
        .policy("consumer-timeout"),
        deletes: Never,
        store: |options, given| given.store_some(&mut options.consumer_timeout_ms),
    },
    Row {
        setting: Setting::new(
            keys::AUTO_DELETE,
            Boolean,
            "false",
            "Delete the queue when its last consumer leaves.",
        ),
        deletes: If { change: "turning it on", reason: deletions::auto_delete },
        store: |options, given| given.store(&mut options.auto_delete),
    },
    Row {
        setting: Setting::new(
            keys::EXPIRES,
            TIMEOUT,
            "never",
            "Delete the queue when it has had no consumer and no receive for this long.",
        )
        .policy("expires"),
        deletes: If { change: "a shorter time", reason: deletions::expires },
        store: |options, given| given.store_some(&mut options.expires_ms),
    },
    Row {
        setting: Setting::new(
            keys::ALLOW_COMPACTED,
            Boolean,
            "false",
            "Allow compacted topics, although compaction deletes waiting messages that share a key.",
        )
        .flag(Flag::new("allow-compacted"))
        .field("delivery.allowCompacted"),
        deletes: If { change: "turning it on", reason: deletions::allow_compacted },
        store: |options, given| given.store(&mut options.allow_compacted),
    },
    Row {
        setting: Setting::new(
            keys::DELETION_PROTECTION,
            Boolean,
            "false",
            "Refuse to delete or purge the queue, and refuse every change of its settings that removes messages sooner.",
        )
        .flag(Flag::new("deletion-protection").value_name("BOOL"))
        .field("deletionProtection"),
        deletes: Never,
        store: |options, given| given.store(&mut options.deletion_protection),
    },
];
