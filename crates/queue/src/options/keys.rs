//! The keys of a queue's settings. Times are in milliseconds.

/// Comma-separated topics that the queue reads; `send` writes to the first. Default: the topic with the queue's name.
pub const TOPICS: &str = "queue.topics";
/// How long a worker holds a message: 0 to 12 hours. Default: 30 seconds.
pub const LEASE: &str = "queue.lease.ms";
/// Deliveries before a message is given up: 1 to 1000. Default: no limit.
pub const MAX_DELIVERIES: &str = "queue.max.deliveries";
/// With a destination for dead letters and no delivery limit: how long after its first failure a message is given up. Default: 1 hour.
pub const GIVE_UP_AFTER: &str = "queue.give.up.after.ms";
/// `keep` or `drop` a message that is given up and reaches no destination. Default: `keep`, unless another protocol made the queue.
pub const GIVEN_UP: &str = "queue.given.up";
/// Delay after the first release. Default: 100 ms if the queue gives up by time, otherwise none.
pub const BACKOFF: &str = "queue.backoff.ms";
/// The backoff doubles with each delivery up to this. Default: it does not grow.
pub const MAX_BACKOFF: &str = "queue.max.backoff.ms";
/// Where messages go that are given up. Default: the queue keeps them itself.
pub const DEAD_LETTER_TOPIC: &str = "queue.dead.letter.topic";
/// Instead of a dead-letter topic: the exchange that routes the messages which are given up. Empty is the default exchange.
pub const DEAD_LETTER_EXCHANGE: &str = "queue.dead.letter.exchange";
/// The routing key of those messages, up to 255 bytes. Default: their own keys.
pub const DEAD_LETTER_KEY: &str = "queue.dead.letter.routing.key";
/// The namespace in which the default exchange looks up such a key. Default: the key is a queue's full name.
pub const DEAD_LETTER_NAMESPACE: &str = "queue.dead.letter.namespace";
/// `true` moves expired messages to the dead-letter topic or exchange. Default: `true` only with an exchange.
pub const DEAD_LETTER_EXPIRED: &str = "queue.dead.letter.expired";
/// Delay of messages that have none of their own. Default: none.
pub const DELAY: &str = "queue.delay.ms";
/// Age at which every message expires. With 0, only a consumer that is waiting gets it. Default: never.
pub const TTL: &str = "queue.ttl.ms";
/// `true` fixes each message's expiry time when the queue reads it. Default: messages expire up to a second late.
pub const TTL_EXACT: &str = "queue.ttl.exact";
/// The highest priority, 0 to 255. Higher ones count as this. Default: 9.
pub const MAX_PRIORITY: &str = "queue.max.priority";
/// The most messages that may wait. Leased ones do not count. Default: no limit.
pub const MAX_LENGTH: &str = "queue.max.length";
/// The same for the bytes of their bodies.
pub const MAX_LENGTH_BYTES: &str = "queue.max.length.bytes";
/// What happens at a length limit: `drop-head`, `reject-publish` or `reject-publish-dlx`. Default: see [`REFUSES_OVERFLOW`].
pub const OVERFLOW: &str = "queue.overflow";
/// `true` delivers to one consumer at a time.
pub const SINGLE_ACTIVE_CONSUMER: &str = "queue.single.active.consumer";
/// How long a consumer may hold a message before its channel is closed. Default: no limit.
pub const CONSUMER_TIMEOUT: &str = "queue.consumer.timeout.ms";
/// `true` deletes the queue when its last consumer leaves.
pub const AUTO_DELETE: &str = "queue.auto.delete";
/// The queue is deleted after this long without a consumer or a receive. Default: never.
pub const EXPIRES: &str = "queue.expires.ms";
/// Leases for each partition. Default: 120 000.
pub const MAX_IN_FLIGHT: &str = "queue.max.in.flight";
/// How long a deduplication ID is remembered: 1 second to 24 hours. Default: the topic's `dedup.window.ms`, or else
/// 5 minutes for a FIFO queue.
pub const DEDUP_WINDOW: &str = "queue.dedup.window.ms";
/// `true` uses the SHA-256 of the body for messages without a deduplication ID.
pub const DEDUP_CONTENT: &str = "queue.dedup.content";
/// `queue` (default) or `group`, which compares deduplication IDs only within a message group.
pub const DEDUP_SCOPE: &str = "queue.dedup.scope";
/// Comma-separated key patterns. Words are separated by dots; `*` matches one word and `#` any number.
pub const FILTER_KEY: &str = "queue.filter.key";
/// Followed by a header's name: the value that this header must have.
pub const FILTER_HEADER: &str = "queue.filter.header.";
/// `all` (default) or `any` of the header conditions must hold.
pub const FILTER_MATCH: &str = "queue.filter.match";
/// Keys with this prefix are opaque to the queue and are stored unchecked.
pub const OPAQUE_PREFIX: &str = "sqs.";
/// The keys with this prefix hold the declaration that created the queue. Later declarations must repeat it.
pub const DECLARED_PREFIX: &str = "declared.";
/// `true` or `false`. Every queue that a declaration has created has it.
pub const DECLARED_DURABLE: &str = "declared.durable";
/// `true` or `false`.
pub const DECLARED_AUTO_DELETE: &str = "declared.auto_delete";
/// Followed by the name of an argument.
pub const DECLARED_ARGUMENT: &str = "declared.argument.";
/// Comma-separated topics that the namespace of the queue's ConsumerGroup may not manage. Their default retention does not wait
/// for the queue.
pub const UNMANAGED_TOPICS: &str = "declared.unmanaged.topics";
/// The prefixes of all keys that the queue stores without reading them.
pub const OPAQUE_PREFIXES: [&str; 3] = [OPAQUE_PREFIX, "amqp.", DECLARED_PREFIX];
/// `true` allows compacted topics, although compaction deletes messages that are still waiting.
pub const ALLOW_COMPACTED: &str = "queue.allow.compacted";
/// `true` makes the quorum refuse to delete the queue.
pub const DELETION_PROTECTION: &str = tidemill_types::protection::QUEUE_KEY;
/// Brokers write the keys with this prefix. Users neither see nor set them.
pub const INTERNAL_PREFIX: &str = "internal.";
/// A number that distinguishes the queue from earlier ones with its name.
pub const ID: &str = tidemill_types::meta::QUEUE_ID_KEY;
/// The session of the broker that holds a temporary queue.
pub const SESSION: &str = tidemill_types::meta::QUEUE_SESSION_KEY;
/// `true` if only one connection may use a temporary queue.
pub const EXCLUSIVE: &str = "internal.exclusive";
/// A number that is part of every deduplication key, and that each purge replaces. Default: the queue's ID.
pub const DEDUP_SALT: &str = "internal.dedup.salt";
/// The queue's [`EarlierLimits`](crate::EarlierLimits).
pub const EARLIER: &str = "internal.earlier";
/// Comma-separated topics that were added to the queue by a user who could not manage them.
pub const READ_ONLY_TOPICS: &str = tidemill_types::protection::READ_ONLY_TOPICS_KEY;
/// Set while a deletion checks its conditions: when that began, in ms since the Unix epoch. The queue takes no new consumer.
pub const CLOSING: &str = "internal.closing";
/// `true` if that deletion also needs the queue to be empty. Its topics then take no write.
pub const CLOSING_IF_EMPTY: &str = "internal.closing.if.empty";
/// `true` while the queue is paused.
pub const PAUSED: &str = "internal.paused";
/// A topic, or a prefix followed by `*`, that dead letters for the default exchange may reach under another queue's name.
pub const DEAD_LETTER_REACH: &str = "internal.dead.letter.reach";
/// The user who set up where the queue's dead letters come from and go to.
pub const OWNER: &str = "internal.owner";
/// Followed by a key: the value that policies give it instead of the queue's own. An empty limit is none.
pub const OVERRIDE_PREFIX: &str = "internal.policy.";
/// `true` if a member's subscription created the queue. Its readers may then add topics.
pub const SUBSCRIBED: &str = "internal.subscribed";
/// `true` if the queue's own length limit defaults to `reject-publish` instead of `drop-head`. New queues with their own topics have it.
pub const REFUSES_OVERFLOW: &str = "internal.refuses.overflow";
/// `true` if a topic had already lost its first records when the queue got it.
pub const TRIMMED_TOPICS: &str = "internal.trimmed.topics";
/// The highest ID among the queue's topics when it got them, or 0. A topic with a higher ID was created later.
pub const NEWEST_TOPIC: &str = "internal.newest.topic";

/// Whether the key has one of the [`OPAQUE_PREFIXES`].
#[must_use]
pub fn is_opaque(key: &str) -> bool {
    OPAQUE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}
