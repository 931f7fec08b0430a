//! Exchanges and bindings, and the messages that are published through them.

use std::{sync::Arc, time::Duration};

use tidemill_proto::v1;
pub use tidemill_routing::{
    CC_HEADER, DEATHS_HEADER, Death, Deaths, EXCHANGE_HEADER, Explanation, ON_REFUSAL, Pattern, PatternScope,
    Route, SUBSCRIPTION_ARGUMENT, Visit, is_subscription, namespace_prefix, scoped_name, skips_refusals,
};
use tidemill_types::{Claim, Settings, Version, meta::Adoption};
pub use tidemill_types::{
    exchange::{
        Binding, BindingRecord, Destination, ExchangeConfig, ExchangeKind, ExchangeName, ExchangeRecord,
        HASH_HEADER, HeaderCondition, HeaderFilter, HeaderTest, MAX_KEY_LEN, NumberLimit, ValueTest,
    },
    meta::RoutingDone,
};

use super::{
    OwnerInfo,
    produce::{Header, Record},
};
use crate::error::RequestError;

/// The argument of a binding that names the queue for the copies which its destination refuses or misses. It has the form of
/// SNS's `RedrivePolicy`.
pub const REDRIVE_POLICY: &str = "sns.attribute.RedrivePolicy";

/// An exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExchangeInfo {
    /// Its name, configuration and claim.
    pub record: Arc<ExchangeRecord>,
    /// The number of its outgoing bindings.
    pub bindings: usize,
    /// Who set its alternate. `None` if it has none, or authentication is off.
    pub alternate_owner: Option<OwnerInfo>,
    /// The policy that matches it. The record has only its own alternate.
    pub policies: super::policies::Applied,
}

impl From<&ExchangeInfo> for v1::Exchange {
    fn from(ExchangeInfo { record, bindings, alternate_owner, policies }: &ExchangeInfo) -> Self {
        Self {
            name: record.name.to_string(),
            config: Some(v1::ExchangeConfig::from(&record.config)),
            claim: record.claim.as_ref().map(v1::RoutingClaim::from),
            bindings: *bindings as u64,
            version: record.version.0,
            created_ms: record.created_ms,
            policies: super::policies::applied(policies, &Settings::default()),
            alternate_owner: alternate_owner.clone().map(Into::into),
        }
    }
}

/// A stored binding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindingInfo {
    /// The binding.
    pub binding: Arc<Binding>,
    /// The resource that manages it.
    pub claim: Option<Arc<Claim>>,
    /// Who set it up. `None` if authentication is off.
    pub owner: Option<OwnerInfo>,
}

impl From<&BindingInfo> for v1::ListedBinding {
    fn from(info: &BindingInfo) -> Self {
        Self {
            binding: Some(v1::Binding::from(&*info.binding)),
            claim: info.claim.as_deref().map(v1::RoutingClaim::from),
            owner: info.owner.clone().map(Into::into),
        }
    }
}

/// The desired state of an exchange.
#[derive(Clone, Debug)]
pub struct ExchangeSpec {
    /// Its name.
    pub name: ExchangeName,
    /// The complete configuration.
    pub config: ExchangeConfig,
    /// The resource that manages it. Without one, the exchange must be unclaimed.
    pub claim: Option<Claim>,
    /// Whether the claim may take an existing, unclaimed exchange.
    pub adoption: Adoption,
    /// If given, the exchange must have this version. 0 means that it must not exist.
    pub version: Option<Version>,
}

/// Which exchange to delete, and under which conditions.
#[derive(Clone, Debug)]
pub struct ExchangeDeletion {
    /// Its name.
    pub name: ExchangeName,
    /// The UID that must hold its claim. With `None`, it must be unclaimed.
    pub uid: Option<String>,
    /// Fail if it has outgoing bindings.
    pub if_unused: bool,
}

/// Selects a page of bindings.
#[derive(Clone, Debug, Default)]
pub struct BindingQuery {
    /// Only the bindings of this exchange.
    pub source: Option<ExchangeName>,
    /// Only the bindings that lead here.
    pub destination: Option<Destination>,
    /// From the previous page, or empty for the first.
    pub page_token: Vec<u8>,
    /// At most 10 000; 0 means 1 000. A page also ends after about 2 MiB.
    pub limit: u32,
}

/// Bindings in order of source, destination and key.
#[derive(Clone, Debug, Default)]
pub struct BindingPage {
    /// The bindings.
    pub bindings: Vec<BindingInfo>,
    /// Empty on the last page.
    pub next_page_token: Vec<u8>,
}

/// Where a message is published to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishTarget {
    /// The exchange with this name.
    Exchange(String),
    /// The default exchange, which reaches the queues with these names. A front derives them from the routing keys.
    Queues(Vec<String>),
}

/// Changes the copy of a message for one destination. It gets the arguments of the binding that leads there, and may be called
/// more than once for the same copy.
pub type CopyHook = Arc<dyn Fn(&Settings, &mut Record) + Send + Sync>;

/// Makes it safe to publish a message again: for five minutes, a stored destination takes one message with this scope and ID.
///
/// Once a destination has failed to store such a message, it takes no later one from the same publisher. A client that repeats
/// them with a new publisher therefore keeps their order.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Deduplication {
    /// IDs in different scopes are distinct.
    pub scope: String,
    /// `None` stands for the SHA-256 hash of the body.
    pub id: Option<String>,
}

/// A message for a `Publisher`.
#[derive(Clone)]
pub struct RoutedMessage {
    /// Where it is published to.
    pub target: PublishTarget,
    /// What each destination stores. Its key is the routing key, of at most 255 bytes; no key routes like an empty one. Header
    /// names that begin with `tidemill-` are reserved.
    pub record: Record,
    /// Further routing keys, which are stored in [`CC_HEADER`].
    pub cc: Vec<String>,
    /// Further routing keys, which consumers do not see.
    pub bcc: Vec<String>,
    /// Higher priorities are delivered first, by the queues that have priorities.
    pub priority: u8,
    /// The message expires this long after it was stored, or after a queue's TTL if that is shorter.
    pub ttl: Option<Duration>,
    /// What exchanges match instead of the record's headers. It is not stored.
    pub routing_headers: Option<Vec<Header>>,
    /// Changes each copy that a binding leads to.
    pub hook: Option<CopyHook>,
    /// Identifies its duplicates.
    pub deduplication: Option<Deduplication>,
}

impl RoutedMessage {
    /// A message without further keys or properties.
    #[must_use]
    pub fn new(target: PublishTarget, record: Record) -> Self {
        let (cc, bcc) = (Vec::new(), Vec::new());
        Self {
            target,
            record,
            cc,
            bcc,
            priority: 0,
            ttl: None,
            routing_headers: None,
            hook: None,
            deduplication: None,
        }
    }
}

/// What became of a published message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// Every stored copy is durable, and every temporary one is in memory, except those that were skipped.
    Confirmed,
    /// It reached no queue or topic, or all of them were skipped. It was not stored.
    Unroutable,
    /// At least one copy failed, and the others are kept. The error has the subcode `QUEUE_FULL` only if nothing but the limits
    /// of queues refused the message.
    Refused(RequestError),
}

/// What a `Publisher` reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishEvent {
    /// The outcome of a message. Each has exactly one, and they are reported in the order of publishing.
    Finished {
        /// The message's number, as the publisher returned it.
        sequence: u64,
        /// What became of it.
        outcome: PublishOutcome,
    },
    /// Messages wait for memory, for disk space, for their destination or for the broker's session, and are retried until that is over.
    Blocked(RequestError),
    /// Nothing waits for that any more.
    Unblocked,
}
