//! Virtual hosts and their policies.

pub use tidemill_queue::policy::{EXACT_TTL_MS, QUORUM_DELIVERY_LIMIT};
pub use tidemill_routing::policy::{Applied, Pattern};
use tidemill_types::ErrorCode;
pub use tidemill_types::policy::{
    ApplyTo, HostAction, HostChange, InvalidPolicy, Policy, PolicyKey, PolicyKind, PolicyRecord, QueueType,
    Target, ValueKind, VirtualHostConfig, VirtualHostRecord,
};

use crate::error::RequestError;

impl From<InvalidPolicy> for RequestError {
    fn from(error: InvalidPolicy) -> Self {
        Self::new(ErrorCode::InvalidArgument, error.to_string()).with_field(&error.field, &error.allowed)
    }
}
