//! Keeps the deletion protection of a topic or queue whose spec does not lift it.

use std::collections::BTreeMap;

use tidemill_types::protection::after_replacement;

/// Gives the `desired` settings the value of the protection's `key` that brokers store when they replace the `stored` ones.
pub(super) fn inherit(
    desired: &mut BTreeMap<String, String>,
    stored: Option<&BTreeMap<String, String>>,
    key: &str,
) {
    let (given, stored) = (desired.remove(key), stored.and_then(|stored| stored.get(key)));
    let value = after_replacement(given.as_deref(), stored.map(String::as_str));
    desired.extend(value.map(|value| (key.to_owned(), value.to_owned())));
}
