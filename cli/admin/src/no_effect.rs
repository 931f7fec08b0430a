//! Finds the settings and binding keys that the cluster accepts, but that do nothing in their combination.

use std::collections::BTreeMap;

use tidemill_client::Client;
use tidemill_types::exchange::Binding;

/// Settings by key. An empty value is unset.
pub(crate) struct Config<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Config<'a> {
    /// A later value of a key replaces an earlier one.
    pub(crate) fn new(settings: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        Self(settings.into_iter().map(|(key, value)| (key.as_str(), value.as_str())).collect())
    }

    fn get(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).copied().filter(|value| !["", "-1"].contains(value))
    }

    /// A warning for each of these keys that is set.
    fn unused(&self, keys: &[&str], why: &str) -> Vec<String> {
        keys.iter()
            .filter(|key| self.get(key).is_some())
            .map(|key| format!("{key} has no effect {why}"))
            .collect()
    }
}

/// Checks the `given` settings of a topic against all that it has with them.
pub(crate) fn of_topic(given: &Config<'_>, all: &Config<'_>) -> Vec<String> {
    const COMPACTION: [&str; 4] = [
        "delete.retention.ms",
        "max.compaction.lag.ms",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
    ];
    let policy = all.get("cleanup.policy").unwrap_or("delete");
    let mut warnings = Vec::new();
    if !policy.contains("compact") {
        warnings.extend(given.unused(&COMPACTION, "unless cleanup.policy includes compact"));
    }
    if !policy.contains("delete") {
        let why = "with cleanup.policy=compact; use compact,delete to delete old records too";
        warnings.extend(given.unused(&["retention.bytes", "retention.ms"], why));
    }
    if given.get("retention.overflow") == Some("reject") && all.get("retention.bytes").is_none() {
        warnings.extend(given.unused(&["retention.overflow"], "without retention.bytes"));
    }
    if all.get("offload.enabled") == Some("false") {
        warnings.extend(given.unused(&["offload.max.wait.ms"], "with offload.enabled=false"));
    }
    warnings
}

/// Checks the `given` settings of a topic that need tiered storage.
pub(crate) async fn without_bucket(client: &Client, given: &Config<'_>) -> Vec<String> {
    let keys = ["local.retention.bytes", "local.retention.ms", "offload.max.wait.ms"];
    let warnings = given.unused(&keys, "until the cluster has a bucket");
    // Not every user who may configure a topic may read this status. Only a definite answer is worth a warning.
    if !warnings.is_empty() && matches!(client.admin().offload_status().await, Ok(None)) {
        warnings
    } else {
        Vec::new()
    }
}

/// Checks the `given` settings of a queue against all that it has with them.
pub(crate) fn of_queue(given: &Config<'_>, all: &Config<'_>) -> Vec<String> {
    // `queue.dead.letter.exchange` is empty for the default exchange.
    let has = |prefix: &str| all.0.keys().any(|key| key.starts_with(prefix));
    let number = |key: &str| all.get(key).and_then(|value| value.parse::<u64>().ok()).unwrap_or(0);
    let has_dead_letters = has("queue.dead.letter.topic") || has("queue.dead.letter.exchange");
    let mut warnings = Vec::new();
    if !has("queue.max.length") && given.get("queue.overflow") != Some("drop-head") {
        warnings.extend(given.unused(&["queue.overflow"], "without a length limit"));
    }
    if number("queue.backoff.ms") == 0 && number("queue.max.backoff.ms") > 0 {
        warnings.extend(given.unused(&["queue.max.backoff.ms"], "without a backoff"));
    }
    if !has("queue.filter.header.") && given.get("queue.filter.match") == Some("any") {
        warnings.extend(given.unused(&["queue.filter.match"], "without a filter on headers"));
    }
    if !has_dead_letters && given.get("queue.dead.letter.expired") == Some("true") {
        warnings
            .extend(given.unused(&["queue.dead.letter.expired"], "without a dead-letter topic or exchange"));
    }
    warnings
}

/// Checks the key of a binding against the type of its exchange.
pub(crate) fn of_binding(binding: &Binding, exchange_type: &str) -> Option<String> {
    of_key(&binding.key, exchange_type).map(|why| format!("exchange {} {why}", binding.source))
}

fn of_key(key: &str, exchange_type: &str) -> Option<String> {
    let is_inside_word = |word: &str| word.len() > 1 && word.contains(['*', '#']);
    match exchange_type {
        "fanout" | "headers" if !key.is_empty() => {
            Some(format!("has the type {exchange_type}, so the key {key:?} has no effect"))
        }
        "direct" if key.contains(['*', '#']) => Some(format!(
            "has the type direct, so the key {key:?} is matched literally; patterns need the type topic"
        )),
        "topic" if key.split('.').any(is_inside_word) => Some(format!(
            "matches * and # literally in {key:?}; a wildcard must be a whole word, as in orders.*"
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> Config<'_> {
        Config(text.split(' ').filter_map(|pair| pair.split_once('=')).collect())
    }

    /// The keys that are reported when `given` is added to `stored`.
    fn reported(check: fn(&Config<'_>, &Config<'_>) -> Vec<String>, stored: &str, given: &str) -> String {
        let warnings = check(&config(given), &config(&format!("{stored} {given}")));
        warnings.iter().filter_map(|warning| warning.split(' ').next()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn settings_of_a_topic() {
        for (stored, given, keys) in [
            ("cleanup.policy=compact", "retention.ms=5", "retention.ms"),
            ("cleanup.policy=compact", "retention.ms=-1 delete.retention.ms=5", ""),
            ("retention.ms=5", "cleanup.policy=compact", ""),
            ("cleanup.policy=compact,delete", "retention.ms=5 min.compaction.lag.ms=5", ""),
            ("", "min.compaction.lag.ms=5", "min.compaction.lag.ms"),
            ("retention.bytes=", "retention.overflow=reject", "retention.overflow"),
            ("retention.bytes=5", "retention.overflow=reject", ""),
            ("offload.enabled=false", "offload.max.wait.ms=5000", "offload.max.wait.ms"),
        ] {
            assert_eq!(reported(of_topic, stored, given), keys, "{given}");
        }
    }

    #[test]
    fn settings_of_a_queue() {
        for (stored, given, keys) in [
            ("", "queue.overflow=reject-publish", "queue.overflow"),
            ("queue.max.length.bytes=5", "queue.overflow=reject-publish", ""),
            ("", "queue.max.backoff.ms=5", "queue.max.backoff.ms"),
            ("queue.backoff.ms=1", "queue.max.backoff.ms=5", ""),
            ("", "queue.filter.match=any", "queue.filter.match"),
            ("", "queue.dead.letter.expired=true", "queue.dead.letter.expired"),
            ("queue.dead.letter.exchange=", "queue.dead.letter.expired=true", ""),
        ] {
            assert_eq!(reported(of_queue, stored, given), keys, "{given}");
        }
    }

    #[test]
    fn keys_of_bindings() {
        for (exchange_type, key, is_reported) in [
            ("fanout", "a", true),
            ("fanout", "", false),
            ("direct", "a.*", true),
            ("direct", "a.b", false),
            ("topic", "a*", true),
            ("topic", "a.*.#", false),
        ] {
            assert_eq!(of_key(key, exchange_type).is_some(), is_reported, "{exchange_type} {key}");
        }
    }
}
