//! Virtual hosts and their policies.

use tidemill_proto::{policies::pairs, v1};
pub use tidemill_queue::policy::{EXACT_TTL_MS, QUORUM_DELIVERY_LIMIT};
pub use tidemill_routing::policy::{Applied, NAME_STEPS, Pattern, Scratch};
pub use tidemill_types::policy::{
    ApplyTo, HostAction, HostChange, InvalidPolicy, Policy, PolicyKey, PolicyKind, PolicyRecord, QueueType,
    Target, ValueKind, VirtualHostConfig, VirtualHostRecord,
};
use tidemill_types::{ErrorCode, Settings};

use crate::error::RequestError;

/// The tag of a virtual host that no request may delete. It has the name of RabbitMQ's field.
pub const PROTECTED_TAG: &str = "protected_from_deletion";

/// Whether a virtual host has the [`PROTECTED_TAG`].
#[must_use]
pub fn is_protected(config: &VirtualHostConfig) -> bool {
    config.tags.iter().any(|tag| tag == PROTECTED_TAG)
}

/// The message for the policies of a queue or an exchange, with the settings that they replace. `None` if it has neither.
#[must_use]
pub fn applied(policies: &Applied, overrides: &Settings) -> Option<v1::AppliedPolicies> {
    (*policies != Applied::default() || !overrides.is_empty()).then(|| v1::AppliedPolicies {
        policy: policies.policy.clone().unwrap_or_default(),
        operator_policy: policies.operator_policy.clone().unwrap_or_default(),
        definition: pairs(&policies.definition),
        settings: pairs(overrides),
    })
}

/// How new policies would let an existing queue or stream lose more messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyEffect {
    /// Its stored name.
    pub queue: String,
    /// Its new policies.
    pub policies: Applied,
    /// The keys that would remove more than they do now. It is not empty.
    pub stricter: Vec<&'static str>,
    /// The number of its messages, if a new length limit would remove some of them at once.
    pub over_limit: Option<u64>,
    /// Its new options. A stream has the defaults.
    pub options: tidemill_queue::Options,
    /// Whether it is a temporary queue.
    pub is_temporary: bool,
}

impl From<InvalidPolicy> for RequestError {
    fn from(error: InvalidPolicy) -> Self {
        Self::new(ErrorCode::InvalidArgument, error.to_string()).with_field(&error.field, &error.allowed)
    }
}
