//! The desired state of an Exchange.

use serde::{Deserialize, Serialize};
use tidemill_proto::v1;
use tidemill_types::exchange::ExchangeKind;

use super::ExchangeStatus;
use crate::{ClusterRef, binding::BindingSpec, topic::Adoption};

#[cfg(not(feature = "kube"))]
crate::object::kind!(
    "An exchange of a Tidemill cluster, which routes messages to queues and topics.",
    Exchange,
    ExchangeSpec,
    ExchangeStatus
);

/// An exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::CustomResource, kube::KubeSchema))]
#[cfg_attr(feature = "kube", kube(
    group = "tidemill.dev",
    version = "v1alpha1",
    kind = "Exchange",
    namespaced,
    doc = "An exchange of a Tidemill cluster, which routes messages to queues and topics.",
    status = "ExchangeStatus",
    derive = "PartialEq",
    shortname = "tmx",
    category = "tidemill",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Exchange", type_ = "string", json_path = ".status.exchangeName"),
    printcolumn(name = "Type", type_ = "string", json_path = ".spec.type"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    ),
    validation = Rule::new("has(self.spec.exchangeName) || self.metadata.name.size() <= 249")
        .message("an exchange name must have at most 249 characters: set a shorter one in spec.exchangeName")
))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.exchangeName) == has(oldSelf.exchangeName) && (!has(self.exchangeName) || self.exchangeName == oldSelf.exchangeName)")
    .message("exchangeName is immutable and cannot be added or removed: create a new Exchange instead")))]
pub struct ExchangeSpec {
    /// The Cluster that the exchange belongs to. Immutable.
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("clusterRef is immutable: create a new Exchange instead")))]
    pub cluster_ref: ClusterRef,
    /// Name of the exchange. Defaults to the name of this object. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249)))]
    pub exchange_name: Option<String>,
    /// Which bindings get a message. Direct compares their key with the routing key, and Topic matches it as a pattern. Fanout takes
    /// all of them, and Headers those whose headers match. `ConsistentHash` chooses one by a hash of the routing key, and their keys are
    /// their weights. Immutable.
    #[serde(rename = "type", default)]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("type is immutable: create a new Exchange instead")))]
    pub type_: ExchangeType,
    /// The exchange that gets the messages which match no binding, by its name in the Cluster. Without one, they are not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249)))]
    pub alternate: Option<String>,
    /// Name of a header, such as x-delay, with the number of milliseconds for which queues hold a message back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 255)))]
    pub delay_header: Option<String>,
    /// For the type `ConsistentHash`: the name of a header to hash instead of the routing key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 255)))]
    pub hash_header: Option<String>,
    /// If true, clients cannot publish to the exchange. It gets only dead letters, and messages from other exchanges.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
    /// What happens when a destination refuses a message, for example because it is full or read-only. With Fail, the publisher
    /// gets an error. With Skip, only that destination misses the message.
    #[serde(default)]
    pub on_refusal: OnRefusal,
    /// Messages that this exchange gets from other exchanges. Queues and topics list their own bindings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 1000)))]
    pub bindings: Vec<BindingSpec>,
    /// What to do if the exchange already exists and no object manages it. Fail reports a conflict, IfMatches adopts the exchange if it
    /// matches this spec, and Take adopts and updates it.
    #[serde(default)]
    pub adoption: Adoption,
    /// What happens to the exchange when this object is deleted. Delete deletes it with all of its bindings, and Retain keeps it.
    #[serde(default)]
    pub deletion_policy: ExchangeDeletionPolicy,
    /// If true, the operator stops reconciling this Exchange.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// How an exchange selects its bindings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum ExchangeType {
    /// The binding's key equals the routing key.
    #[default]
    Direct,
    /// Every binding matches.
    Fanout,
    /// The binding's key is a pattern.
    Topic,
    /// The binding's headers match those of the message.
    Headers,
    /// A hash chooses one binding, whose key is its weight.
    ConsistentHash,
}

impl ExchangeType {
    /// All types.
    pub const ALL: [Self; 5] = [Self::Direct, Self::Fanout, Self::Topic, Self::Headers, Self::ConsistentHash];

    /// The same as the cluster stores it.
    #[must_use]
    pub fn kind(self) -> ExchangeKind {
        match self {
            Self::Direct => ExchangeKind::Direct,
            Self::Fanout => ExchangeKind::Fanout,
            Self::Topic => ExchangeKind::Topic,
            Self::Headers => ExchangeKind::Headers,
            Self::ConsistentHash => ExchangeKind::ConsistentHash,
        }
    }
}

/// What happens when a destination refuses a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum OnRefusal {
    /// The publisher gets an error.
    #[default]
    Fail,
    /// Only that destination misses the message.
    Skip,
}

impl OnRefusal {
    const KEY: &str = "exchange.on.refusal";

    /// The choice in an exchange's configuration.
    #[must_use]
    pub fn of(config: &v1::ExchangeConfig) -> Self {
        if config.settings.get(Self::KEY).is_some_and(|value| value == "skip") {
            Self::Skip
        } else {
            Self::Fail
        }
    }

    /// Stores the choice, unless the configuration has it.
    pub fn store(self, config: &mut v1::ExchangeConfig) {
        if Self::of(config) != self {
            config.settings.insert(Self::KEY.to_owned(), self.as_str().to_owned());
        }
    }

    /// `fail` or `skip`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fail => "fail",
            Self::Skip => "skip",
        }
    }
}

/// What happens to the exchange when its object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum ExchangeDeletionPolicy {
    /// It is deleted with its bindings.
    #[default]
    Delete,
    /// It stays.
    Retain,
}

impl Exchange {
    /// Name of the exchange in the cluster.
    #[must_use]
    pub fn exchange_name(&self) -> &str {
        let object = self.metadata.name.as_deref().unwrap_or_default();
        self.spec.exchange_name.as_deref().unwrap_or(object)
    }
}
