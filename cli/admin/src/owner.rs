//! Prints who set up a binding, an alternate or a queue's dead-lettering, and whether a revocation has stopped it.

use serde_json::{Value, json};
use tidemill_client::v1;
use tidemill_types::text::escape;

pub(crate) fn user(owner: Option<&v1::Owner>) -> Option<&str> {
    owner.map(|owner| owner.user.as_str()).filter(|user| !user.is_empty())
}

/// Why it is stopped.
pub(crate) fn stopped(owner: Option<&v1::Owner>) -> Option<&str> {
    owner.map(|owner| owner.stopped.as_str()).filter(|why| !why.is_empty())
}

/// Whether it is stopped or has no owner.
pub(crate) fn is_vacant(owner: Option<&v1::Owner>) -> bool {
    owner.is_some_and(|owner| owner.unowned || !owner.stopped.is_empty())
}

/// Adds the keys `owner` and `stopped` to an object, if the broker has reported on them.
pub(crate) fn add_to(object: &mut Value, owner: Option<&v1::Owner>) {
    if owner.is_some() {
        object["owner"] = json!(user(owner));
        object["stopped"] = json!(stopped(owner));
    }
}

/// The lines for a description. `what` names the part of the object that has the owner.
pub(crate) fn lines(what: &str, owner: Option<&v1::Owner>) -> String {
    let name = if owner.is_some_and(|owner| owner.unowned) { Some("none") } else { user(owner) };
    let lines = [("owner", name), ("stopped", stopped(owner))].into_iter();
    lines.filter_map(|(label, value)| Some(format!("{what} {label}: {}\n", escape(value?)))).collect()
}
