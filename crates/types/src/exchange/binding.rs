//! Bindings, and where they lead.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    ExchangeKind, ExchangeName, HeaderFilter, InvalidRouting, MAX_KEY_LEN, check_settings, require,
    settings_size,
};
use crate::{Claim, GroupName, Settings, TopicName};

/// The greatest weight of a binding of a consistent-hash exchange.
const MAX_WEIGHT: u32 = 1_000_000;

/// Where a binding leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Destination {
    /// A stored or temporary queue.
    Queue(GroupName),
    /// A topic.
    Topic(TopicName),
    /// Another exchange.
    Exchange(ExchangeName),
}

impl Destination {
    /// `queue`, `topic` or `exchange`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Queue(_) => "queue",
            Self::Topic(_) => "topic",
            Self::Exchange(_) => "exchange",
        }
    }

    /// The name of the queue, topic or exchange.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Queue(name) => name.as_str(),
            Self::Topic(name) => name.as_str(),
            Self::Exchange(name) => name.as_str(),
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}

/// A rule that sends some messages of an exchange to a destination. Two bindings that differ in any field are distinct.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Binding {
    /// The exchange.
    pub source: ExchangeName,
    /// Where the messages go.
    pub destination: Destination,
    /// The key of a direct exchange, the pattern of a topic exchange, or the weight in a consistent-hash exchange. Others ignore it.
    pub key: String,
    /// The conditions of a headers exchange. Other exchanges do not allow any.
    pub filter: HeaderFilter,
    /// Text without effect on routing, which a front gets back with each routed message.
    pub arguments: Settings,
}

impl Binding {
    /// A binding without a key, a filter or arguments. No other binding between the two sorts before it.
    #[must_use]
    pub fn new(source: ExchangeName, destination: Destination) -> Self {
        let (filter, arguments) = (HeaderFilter::default(), Settings::default());
        Self { source, destination, key: String::new(), filter, arguments }
    }

    /// Checks the limits of every field.
    ///
    /// # Errors
    /// The first field that is not allowed.
    pub fn check(&self) -> Result<(), InvalidRouting> {
        require(self.key.len() <= MAX_KEY_LEN, "key", format_args!("at most {MAX_KEY_LEN} bytes"))?;
        let is_internal = matches!(&self.destination, Destination::Topic(topic) if topic.is_internal());
        require(!is_internal, "destination", format_args!("a topic that is not internal"))?;
        self.filter.check()?;
        check_settings("arguments", &self.arguments)
    }

    /// Its key as the weight in a consistent-hash exchange, if it is one.
    #[must_use]
    pub fn weight(&self) -> Option<u32> {
        self.key.parse().ok().filter(|weight| (1..=MAX_WEIGHT).contains(weight))
    }

    /// Checks that the binding's key and filter suit an exchange of this kind.
    ///
    /// # Errors
    /// It has a filter, and the kind is not [`ExchangeKind::Headers`]; or it lacks a weight that the kind needs.
    pub fn check_for(&self, kind: ExchangeKind) -> Result<(), InvalidRouting> {
        require(
            kind != ExchangeKind::ConsistentHash || self.weight().is_some(),
            "key",
            format_args!(
                "a weight from 1 to {MAX_WEIGHT}, because {} is a consistent-hash exchange",
                self.source
            ),
        )?;
        let is_allowed = kind == ExchangeKind::Headers || self.filter == HeaderFilter::default();
        require(is_allowed, "filter", format_args!("none, because {} is not a headers exchange", self.source))
    }

    /// An upper bound on the encoded size. The quorum's limits count it, so it must never change.
    #[must_use]
    pub fn size(&self) -> usize {
        let names = self.source.as_str().len() + self.destination.name().len() + self.key.len();
        32 + names + self.filter.size() + settings_size(&self.arguments)
    }
}

/// The record of a binding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindingRecord {
    /// The binding, which is also the record's key.
    pub binding: Arc<Binding>,
    /// The resource that manages it.
    pub claim: Option<Arc<Claim>>,
}
