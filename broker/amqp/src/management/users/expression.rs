//! Checks the regular expression of a permission, and builds its stored form.

use tidemill_broker_core::api::policies::Pattern;
use tidemill_types::user::rabbitmq::NameSet;

use super::wildcards;
use crate::VirtualHost;

/// The longest expression.
pub(super) const MAX_BYTES: usize = 4_096;

/// The names that `expression` matches in `vhost`. If it cannot be used, they are none, with what was expected instead.
pub(super) fn names(vhost: &VirtualHost, expression: &str) -> (NameSet, Option<String>) {
    let nothing = NameSet { expression: expression.to_owned(), ..NameSet::default() };
    if nothing.is_meant_to_be_empty() {
        return (nothing, None);
    }
    match Pattern::for_names(expression) {
        Ok(_) => (wildcards::translate(vhost, expression).unwrap_or(nothing).evaluated(), None),
        Err(why) => (nothing, Some(format!("a valid regular expression, but {why}"))),
    }
}

/// As [`names`], for the routing keys of a topic permission. The result has all keys or none.
pub(super) fn keys(expression: &str) -> (NameSet, Option<String>) {
    let is_all = matches!(expression, ".*" | "^.*" | ".*$" | "^.*$" | "^");
    let included = is_all.then(|| "*".to_owned()).into_iter().collect();
    let keys = NameSet { expression: expression.to_owned(), included, excluded: Vec::new() };
    let expected = (!is_all && !keys.is_meant_to_be_empty())
        .then(|| ".* or ^$, because routing keys are not checked".to_owned());
    (keys, expected)
}
