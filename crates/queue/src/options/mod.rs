//! The options of a queue, which are stored as the settings of its group.

mod deletions;
pub mod keys;
mod parse;
mod table;

use tidemill_types::{
    Settings, TopicName,
    gate::{Cause, Guard, Permit},
    give_up::GiveUp,
    hold::RESTORE_HOLD,
    protection::Protector,
};

pub use self::{
    deletions::{confirms, deleting_settings, deletions, deletions_under},
    parse::OptionError,
    table::{Row, TABLE},
};
use crate::{Filter, Overflow, Reason, earlier::EarlierLimits};

/// A queue's stored settings without the internal ones and the hold of a restore.
#[must_use]
pub fn visible_settings(stored: &Settings) -> Settings {
    stored.iter().filter(|(key, _)| !key.starts_with(keys::INTERNAL_PREFIX) && *key != RESTORE_HOLD).collect()
}

/// The inverse for what decides on removals: `visible` with the default for overflow that the queue was created with.
#[must_use]
pub fn with_overflow_default(visible: &Settings, refuses_by_default: bool) -> Settings {
    let mut settings = visible.clone();
    settings.set(keys::REFUSES_OVERFLOW, refuses_by_default.then(|| true.to_string()));
    settings
}

/// The lease duration unless one is configured: that of SQS.
pub const DEFAULT_LEASE_MS: u64 = 30_000;
/// The longest lease: 12 hours.
pub const MAX_LEASE_MS: u64 = 12 * 3_600_000;
/// The longest delay, backoff and time to live: 366 days.
pub const MAX_DELAY_MS: u64 = 366 * 24 * 3_600_000;
/// The highest delivery limit.
pub const MAX_DELIVERIES: u32 = 1_000;
/// The longest deduplication window: 24 hours.
pub const MAX_DEDUP_WINDOW_MS: u64 = 24 * 3_600_000;
/// Priorities range from 0, the default, to this, the most urgent, unless the queue has its own maximum.
pub const MAX_PRIORITY: u8 = 9;
/// The leases of a message that may end without a word from its worker before it is delivered alone.
pub(crate) const SUSPICIOUS_LEASES: u8 = 2;
/// Leases for each partition, unless configured: the limit of SQS.
const DEFAULT_MAX_IN_FLIGHT: u32 = 120_000;

/// A queue's settings, parsed and with defaults. [`keys`] describes each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Empty means the topic with the queue's name.
    pub topics: Vec<TopicName>,
    /// The lease duration.
    pub lease_ms: u64,
    /// `None` is no limit.
    pub max_deliveries: Option<u32>,
    /// How long after its first failure a message is given up. `None` if the time does not matter.
    pub give_up_after_ms: Option<u64>,
    /// Whether the settings drop a message that is given up and reaches no destination. See [`Self::drops_unrouted`] for the effect.
    pub drops_given_up: bool,
    /// The delay after the first release.
    pub backoff_ms: u64,
    /// The longest delay after a release.
    pub max_backoff_ms: u64,
    /// The longest delay that a worker may suggest for a release. `None` if the queue has a backoff of its own, even one of 0.
    pub max_fallback_ms: Option<u64>,
    /// Where messages go that are given up.
    pub dead_letter_topic: Option<TopicName>,
    /// The exchange that routes them instead. Empty is the default exchange.
    pub dead_letter_exchange: Option<String>,
    /// The routing key that replaces theirs.
    pub dead_letter_key: Option<String>,
    /// The namespace in which the default exchange looks up their keys.
    pub dead_letter_namespace: Option<String>,
    /// Whether expired messages go there too.
    pub dead_letter_expired: bool,
    /// The delay of messages without their own.
    pub delay_ms: u64,
    /// The age at which messages expire.
    pub ttl_ms: Option<u64>,
    /// Whether each message gets its own timer for that.
    pub exact_ttl: bool,
    /// The highest priority.
    pub max_priority: u8,
    /// The most messages that may wait.
    pub max_length: Option<u64>,
    /// The most bytes of bodies that may wait.
    pub max_length_bytes: Option<u64>,
    /// What happens at either limit.
    pub overflow: Overflow,
    /// Whether its own length limit refuses new messages unless the settings choose otherwise.
    pub refuses_by_default: bool,
    /// Whether only one consumer at a time gets messages.
    pub single_active_consumer: bool,
    /// How long a consumer may hold a message.
    pub consumer_timeout_ms: Option<u64>,
    /// Whether the queue is deleted when its last consumer leaves.
    pub auto_delete: bool,
    /// How long the queue may be unused before it is deleted.
    pub expires_ms: Option<u64>,
    /// Leases for each partition.
    pub max_in_flight: u32,
    /// The queue's own deduplication window.
    pub dedup_window_ms: Option<u64>,
    /// Whether the body stands in for a missing deduplication ID.
    pub dedup_content: bool,
    /// Whether IDs are compared only within a message group.
    pub dedup_per_group: bool,
    /// Which records of the topics the queue takes.
    pub filter: Filter,
    /// Whether its topics and its dead-letter topic may be compacted.
    pub allow_compacted: bool,
    /// Whether it is protected from deletion.
    pub deletion_protection: bool,
    /// Whether the protection of one of its topics covers its messages. The settings do not say that, so the broker sets it.
    pub has_protected_topic: bool,
    /// Distinguishes the queue from earlier ones with its name. 0 if it was created before feature level 11.
    pub id: u64,
    /// Part of every deduplication key, unless it is 0.
    pub dedup_salt: u64,
    /// What messages from before a change of the settings keep.
    pub earlier: EarlierLimits,
    /// Whether a restore holds the queue. Its limits may be out of date, so none of them refuses, removes or deletes anything.
    pub held: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            topics: Vec::new(),
            lease_ms: DEFAULT_LEASE_MS,
            max_deliveries: None,
            give_up_after_ms: None,
            drops_given_up: false,
            backoff_ms: 0,
            max_backoff_ms: 0,
            max_fallback_ms: Some(MAX_DELAY_MS),
            dead_letter_topic: None,
            dead_letter_exchange: None,
            dead_letter_key: None,
            dead_letter_namespace: None,
            dead_letter_expired: false,
            delay_ms: 0,
            ttl_ms: None,
            exact_ttl: false,
            max_priority: MAX_PRIORITY,
            max_length: None,
            max_length_bytes: None,
            overflow: Overflow::DropHead,
            refuses_by_default: false,
            single_active_consumer: false,
            consumer_timeout_ms: None,
            auto_delete: false,
            expires_ms: None,
            max_in_flight: DEFAULT_MAX_IN_FLIGHT,
            dedup_window_ms: None,
            dedup_content: false,
            dedup_per_group: false,
            filter: Filter::default(),
            allow_compacted: false,
            deletion_protection: false,
            has_protected_topic: false,
            id: 0,
            dedup_salt: 0,
            earlier: EarlierLimits::default(),
            held: false,
        }
    }
}

impl Options {
    /// Whether the queue should read new records at once, even if nobody receives, because it may have to remove them soon.
    #[must_use]
    pub fn acts_on_arrival(&self) -> bool {
        self.has_length_limit() || self.exact_ttl || self.dead_letters_expired()
    }

    /// Whether the messages that are given up go to a dead-letter topic or exchange.
    #[must_use]
    pub fn has_dead_letters(&self) -> bool {
        self.dead_letter_topic.is_some() || self.dead_letter_exchange.is_some()
    }

    /// Whether a message that is given up and reaches no destination is dropped. A protected queue always keeps it.
    #[must_use]
    pub fn drops_unrouted(&self) -> bool {
        self.drops_given_up && self.permit(Cause::UnroutedDeadLetter).is_some()
    }

    /// Whether a message that is rejected or has failed too often moves somewhere, if only to the queue's own dead letters.
    #[must_use]
    pub fn keeps_given_up(&self) -> bool {
        self.has_dead_letters() || !self.drops_unrouted()
    }

    /// Whether a dead letter that reaches no destination goes to the queue's own. One whose limit has been removed returns instead.
    /// A protected queue also keeps the expired and overflowing messages that its exchange does not route.
    #[must_use]
    pub fn keeps_own(&self, reason: Reason) -> bool {
        let has_limit = self.max_deliveries.is_some() || self.give_up_after_ms.is_some();
        let is_given_up = reason == Reason::Rejected || (reason == Reason::MaxDeliveries && has_limit);
        match self.permit(Cause::UnroutedDeadLetter) {
            Some(_) => is_given_up && !self.drops_given_up,
            None => is_given_up || self.dead_letter_exchange.is_some(),
        }
    }

    pub(crate) fn time_rule(&self) -> Option<GiveUp> {
        self.give_up_after_ms.map(GiveUp::After)
    }

    /// Whether an expired message moves to the dead-letter topic instead of being dropped.
    pub(crate) fn dead_letters_expired(&self) -> bool {
        self.dead_letter_expired && self.has_dead_letters()
    }

    /// Asks the gate whether these settings may remove messages for `cause`.
    #[must_use]
    pub fn permit(&self, cause: Cause) -> Option<Permit> {
        let is_protected = self.deletion_protection || self.has_protected_topic;
        Guard { protector: is_protected.then_some(Protector::UnnamedQueue), is_held: self.held }
            .permit(cause)
            .ok()
    }

    /// The queue's time to live for a message that was appended at `append_ms`. It is never longer for a later message.
    pub(crate) fn ttl_at(&self, append_ms: i64) -> Option<u64> {
        self.earlier.ttl_ms(append_ms, self.ttl_ms?, self.permit(Cause::Expiry)?)
    }

    /// How long the queue may be unused now before it is deleted.
    pub(crate) fn enforced_expiry_ms(&self) -> Option<u64> {
        self.permit(Cause::Expiry).and(self.expires_ms)
    }

    /// Whether the queue is deleted now if its last consumer leaves.
    pub(crate) fn enforces_auto_delete(&self) -> bool {
        self.auto_delete && self.permit(Cause::Expiry).is_some()
    }

    /// Whether delivery number `delivery` of a message follows a failed one, and is the last that the limit allows.
    #[must_use]
    pub fn is_last_retry(&self, delivery: u32) -> bool {
        delivery > 1 && self.max_deliveries.is_some_and(|max| delivery >= max)
    }

    /// Whether a message that has come alone in its delivery number `delivery` may be suspected of crashing its workers.
    #[must_use]
    pub fn may_be_suspect(&self, delivery: u32) -> bool {
        self.give_up_after_ms.is_some() && delivery > u32::from(SUSPICIOUS_LEASES)
    }

    /// The delay after a release of a message that has had `deliveries` deliveries.
    #[must_use]
    pub fn backoff(&self, deliveries: u32) -> u64 {
        let factor = 2u64.saturating_pow(deliveries.saturating_sub(1));
        self.backoff_ms.saturating_mul(factor).min(self.max_backoff_ms.max(self.backoff_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<Options, OptionError> {
        Options::parse(&pairs.iter().copied().collect())
    }

    #[test]
    fn a_destination_brings_the_hour_and_a_backoff_unless_there_is_a_count() {
        let rule = |pairs: &[(&str, &str)]| {
            let options = parse(pairs).unwrap();
            (options.max_deliveries, options.give_up_after_ms, options.backoff(1), options.backoff(99))
        };
        let (topic, exchange) = ((keys::DEAD_LETTER_TOPIC, "dead"), (keys::DEAD_LETTER_EXCHANGE, "dead"));
        assert_eq!(parse(&[("sqs.tag.a", "b")]), Ok(Options::default()));
        assert_eq!([rule(&[topic]), rule(&[exchange])], [(None, Some(3_600_000), 100, 30_000); 2]);
        assert_eq!(
            rule(&[topic, (keys::GIVE_UP_AFTER, "5000"), (keys::BACKOFF, "0")]),
            (None, Some(5_000), 0, 0)
        );
        assert_eq!(rule(&[topic, (keys::MAX_DELIVERIES, "2")]), (Some(2), None, 0, 0));
        assert_eq!(rule(&[(keys::GIVE_UP_AFTER, "5000")]), (None, None, 0, 0));
        assert_eq!(rule(&[exchange, (keys::DECLARED_DURABLE, "true")]), (None, None, 0, 0));
    }

    #[test]
    fn only_the_queues_of_other_protocols_drop_what_they_give_up() {
        let drops = |pairs: &[(&str, &str)]| Options::stored(&pairs.iter().copied().collect()).drops_given_up;
        let (declared, subscribed) = ((keys::DECLARED_DURABLE, "true"), (keys::SUBSCRIBED, "true"));
        assert!(drops(&[declared]) && drops(&[subscribed]) && drops(&[(keys::GIVEN_UP, "drop")]));
        assert!(!drops(&[(keys::MAX_DELIVERIES, "1")]) && !drops(&[declared, (keys::GIVEN_UP, "keep")]));
        assert!(drops(&[(keys::DECLARED_DURABLE, "false"), (keys::SESSION, "7"), (keys::GIVEN_UP, "keep")]));
    }

    #[test]
    fn a_protected_queue_keeps_what_no_route_takes() {
        let (protected, exchange) = ((keys::DELETION_PROTECTION, "true"), (keys::DEAD_LETTER_EXCHANGE, "x"));
        for dropping in
            [(keys::DECLARED_DURABLE, "true"), (keys::SUBSCRIBED, "true"), (keys::GIVEN_UP, "drop")]
        {
            let with =
                |more: &[(&str, &str)]| Options::stored(&more.iter().copied().chain([dropping]).collect());
            assert!(!with(&[]).keeps_given_up() && !with(&[exchange]).keeps_own(Reason::Rejected));
            for options in [with(&[protected]), Options { has_protected_topic: true, ..with(&[]) }] {
                assert!(options.keeps_given_up() && options.keeps_own(Reason::Rejected), "{dropping:?}");
                assert!(!options.keeps_own(Reason::Expired) && options.permit(Cause::Expiry).is_some());
            }
            assert!(with(&[protected, exchange]).keeps_own(Reason::Expired));
            assert!(!with(&[protected, (keys::SESSION, "7")]).keeps_given_up());
        }
    }

    #[test]
    fn only_a_queue_without_a_backoff_takes_the_delay_that_a_worker_suggests() {
        let limit = |pair| parse(&[pair]).unwrap().max_fallback_ms;
        assert_eq!(limit((keys::MAX_BACKOFF, "500")), Some(500));
        assert_eq!([(keys::BACKOFF, "0"), (keys::DEAD_LETTER_TOPIC, "dead")].map(limit), [None, None]);
    }

    #[test]
    fn a_new_queue_refuses_at_its_own_limit_but_not_at_that_of_a_policy() {
        let overflow =
            |pairs: &[(&str, &str)]| Options::stored(&pairs.iter().copied().collect()).on_overflow();
        let (new, limit) = ((keys::REFUSES_OVERFLOW, "true"), (keys::MAX_LENGTH, "3"));
        assert_eq!(overflow(&[new, limit]), Some(Overflow::Reject));
        let by_policy = ("internal.policy.queue.max.length", "3");
        for dropping in [&[limit][..], &[new, limit, (keys::OVERFLOW, "drop-head")], &[new, by_policy]] {
            assert_eq!(overflow(dropping), Some(Overflow::DropHead), "{dropping:?}");
        }
    }

    #[test]
    fn a_dead_letter_exchange_takes_expired_messages_and_brings_no_delivery_limit() {
        let exchange = (keys::DEAD_LETTER_EXCHANGE, "");
        let options = parse(&[exchange, (keys::DEAD_LETTER_KEY, "retry")]).unwrap();
        assert_eq!((options.max_deliveries, options.dead_letters_expired()), (None, true));
        assert!(!parse(&[exchange, (keys::DEAD_LETTER_EXPIRED, "false")]).unwrap().dead_letters_expired());
        let error = parse(&[(keys::DEAD_LETTER_KEY, "k")]).unwrap_err().to_string();
        assert_eq!(
            error,
            "invalid queue.dead.letter.routing.key \"k\": expected none without queue.dead.letter.exchange"
        );
        assert!(parse(&[exchange, (keys::DEAD_LETTER_TOPIC, "dead")]).is_err());
        assert!(parse(&[(keys::DEAD_LETTER_EXCHANGE, "a b")]).is_err());
    }

    #[test]
    fn errors_name_the_key_and_what_it_allows() {
        let error = parse(&[(keys::MAX_DELIVERIES, "0")]).unwrap_err().to_string();
        assert_eq!(error, "invalid queue.max.deliveries \"0\": expected a number from 1 to 1000");
        for bad in [
            (keys::TOPICS, "a,a"),
            (keys::TOPICS, ""),
            (keys::DEAD_LETTER_TOPIC, "__x"),
            (keys::LEASE, "-1"),
            (keys::DEDUP_SCOPE, "topic"),
            (keys::MAX_PRIORITY, "256"),
            (keys::OVERFLOW, "drop-tail"),
            (keys::EXPIRES, "0"),
            (keys::FILTER_HEADER, "x"),
            ("lease", "1"),
        ] {
            assert!(parse(&[bad]).is_err(), "{bad:?}");
            assert_eq!(Options::stored(&[bad].into_iter().collect()), Options::default());
        }
    }

    #[test]
    fn internal_settings_are_read_but_neither_accepted_nor_shown() {
        let mut settings: Settings = [(keys::ID, "7"), (keys::LEASE, "1")].into_iter().collect();
        assert_eq!(Options::parse(&settings), Err(OptionError::UnknownKey(keys::ID.to_owned())));
        assert_eq!(visible_settings(&settings).iter().collect::<Vec<_>>(), [(keys::LEASE, "1")]);
        assert_eq!(Options::stored(&settings).dedup_salt, 7);
        settings.set(keys::DEDUP_SALT, Some("9".to_owned()));
        let options = Options::stored(&settings);
        assert_eq!((options.id, options.dedup_salt), (7, 9));
    }

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        let growing = parse(&[(keys::BACKOFF, "100"), (keys::MAX_BACKOFF, "500")]).unwrap();
        assert_eq!([1, 2, 3, 4, 900].map(|n| growing.backoff(n)), [100, 200, 400, 500, 500]);
        assert_eq!(parse(&[(keys::BACKOFF, "100")]).unwrap().backoff(7), 100);
    }
}
