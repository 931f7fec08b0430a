//! Shows which routes a revocation has stopped. RabbitMQ has no such state, so the fields exist only while a route is stopped.

use serde_json::Value;
use tidemill_broker_core::api::OwnerInfo;

/// Why the route with this owner is stopped, if it is.
pub(super) fn reason(owner: Option<OwnerInfo>) -> Option<String> {
    owner?.stopped
}

/// Adds the field `key` to an object, if its route is stopped.
pub(super) fn mark(mut object: Value, key: &str, reason: Option<&str>) -> Value {
    if let Some(reason) = reason {
        object[key] = reason.into();
    }
    object
}

/// Whether the body of a request was read while its route was stopped. If it equals the stored object, it must change nothing,
/// although repeating a declaration would otherwise take the route over and resume it.
pub(super) fn is_marked(body: &Value, key: &str) -> bool {
    !body[key].is_null()
}
