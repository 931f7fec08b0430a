//! The rules of a Topic.

use tidemill_types::mirror::MIRROR_KEYS;

use super::{
    Rules,
    values::{CENTURY, at_most, list},
};
use crate::topic::FIELDS;

const AT: &str = "spec.config";
const MAX: i128 = i64::MAX as i128;
const CENTURY_MS: i128 = 36_600 * 86_400_000;

/// The keys of `spec.config` that take a number. A test compares these tables with the brokers'.
const NUMBERS: [(&str, i128, i128); 9] = [
    ("roll.bytes", 1 << 20, 64 << 30),
    ("roll.ms", 1_000, CENTURY_MS),
    ("delete.retention.ms", 0, CENTURY_MS),
    ("offload.max.wait.ms", 1_000, MAX),
    ("local.retention.ms", -1, MAX),
    ("local.retention.bytes", -1, MAX),
    ("dedup.window.ms", 1_000, 86_400_000),
    ("min.compaction.lag.ms", 0, MAX),
    ("max.compaction.lag.ms", 1, MAX),
];
const FLAG: (&str, &str) = ("true|false", "true or false");
const NAMES: (&str, &str) = ("[A-Za-z0-9._-]+(,[A-Za-z0-9._-]+)*", "a comma-separated list of names");
/// The other keys, each with a pattern and a description of its values.
const TEXTS: [(&str, (&str, &str)); 11] = [
    ("read.only", FLAG),
    ("offload.enabled", FLAG),
    ("delete.on.ack", FLAG),
    ("fetch.merge.batches", FLAG),
    ("retention.overflow", ("drop-oldest|reject", "drop-oldest or reject")),
    ("message.timestamp.type", ("CreateTime|LogAppendTime", "CreateTime or LogAppendTime")),
    (
        "min.cleanable.dirty.ratio",
        ("0+[.]?|0*[.][0-9]{1,3}|0*1([.]0{0,3})?", "a number from 0 to 1 with at most three decimals"),
    ),
    ("placement.bookie.pools", NAMES),
    ("placement.owner.zones", NAMES),
    ("placement.owner.brokers", NAMES),
    (
        "placement.owner.partitions",
        (
            "[A-Za-z0-9._-]+:[0-9]+(,[0-9]+|;[A-Za-z0-9._-]+:[0-9]+)*",
            "a list such as broker-0:0,2;broker-1:1",
        ),
    ),
];
/// Keys that can be set in `spec.config` or by a field, but not in both places.
const EITHER: [(&str, &str); 11] = [
    ("read.only", "readOnly"),
    ("retention.overflow", "retentionOverflow"),
    ("dedup.window.ms", "dedupWindow"),
    ("delete.on.ack", "deleteOnAck"),
    ("offload.enabled", "offload.enabled"),
    ("offload.max.wait.ms", "offload.maxWait"),
    ("local.retention.ms", "offload.localRetention.time"),
    ("local.retention.bytes", "offload.localRetention.bytes"),
    ("placement.bookie.pools", "placement.bookiePools"),
    ("placement.owner.zones", "placement.zones"),
    ("placement.owner.brokers", "placement.brokers"),
];

pub(super) fn add(rules: &mut Rules<'_>) {
    rules.duration("spec.retention.time", "1ms", CENTURY);
    rules.size("spec.retention.bytes", "1");
    rules.duration("spec.dedupWindow", "1s", "24h");
    rules.duration("spec.purgeAfter", "0s", "3660d");
    rules.duration("spec.offload.maxWait", "1s", "999999999d");
    rules.size("spec.offload.localRetention.bytes", "0");
    let fits = format!("({}) && ({})", at_most("'1Ki'", "self"), at_most("self", "'8128Ki'"));
    rules.rule("spec.maxMessageBytes", &fits, "must be a size from 1Ki to 8128Ki, which is just below 8Mi");
    rules.rule(
        "spec.placement.brokers",
        "size(self.join(',')) <= 1024",
        "must have at most 1024 characters in all",
    );
    for part in ["key", "value"] {
        rules.printable(&format!("spec.schema.{part}.subject"), 512);
    }
    rules.bindings();
    keys(rules);
    values(rules);
}

fn keys(rules: &mut Rules<'_>) {
    let mut known: Vec<&str> =
        NUMBERS.map(|(key, ..)| key).into_iter().chain(TEXTS.map(|(key, _)| key)).collect();
    known.sort_unstable();
    let message = format!("unknown key: the keys are {}", known.join(", "));
    known.extend(MIRROR_KEYS.into_iter().chain(FIELDS.map(|(key, _)| key)));
    let test = format!("k in {} || k.startsWith('annotation.') || k.startsWith('schema.')", list(&known));
    rules.each_key(AT, &test, &message);
    rules.each_key(AT, "!k.startsWith('schema.')", "set spec.schema instead");
    for (key, field) in FIELDS {
        rules.rule(AT, &format!("!('{key}' in self)"), &format!("{key}: set {field} instead"));
    }
    for (key, field) in EITHER {
        let mut path = "self".to_owned();
        let mut is_twice = format!("has(self.config) && '{key}' in self.config");
        for name in field.split('.') {
            path = format!("{path}.{name}");
            is_twice += &format!(" && has({path})");
        }
        // An empty list and the default overflow set nothing.
        if field.starts_with("placement.") {
            is_twice += &format!(" && size({path}) > 0");
        } else if field == "retentionOverflow" {
            is_twice += &format!(" && {path} == 'Reject'");
        }
        let message = format!("{key} and spec.{field} are both set: remove one of them");
        rules.across("spec", "config", &format!("!({is_twice})"), &message);
    }
}

/// An empty value resets a key.
fn values(rules: &mut Rules<'_>) {
    let is_number = "self[k].matches('^[-+]?[0-9]{1,19}$')";
    let fits = "double(self[k]) >= double(t[k][0]) && double(self[k]) <= double(t[k][1])";
    rules.ranges(AT, &NUMBERS, &format!("self[k] == '' || {is_number} && {fits}"), "a whole number");
    for (key, (pattern, what)) in TEXTS {
        let rule = format!("!('{key}' in self) || self['{key}'].matches('^({pattern})?$')");
        rules.rule(AT, &rule, &format!("{key} must be {what}"));
    }
    let [min, max] = ["'min.compaction.lag.ms'", "'max.compaction.lag.ms'"];
    rules.rule(
        AT,
        &format!(
            "![{min},{max}].all(k, k in self && {is_number}) || double(self[{min}]) <= double(self[{max}])"
        ),
        "max.compaction.lag.ms must be at least min.compaction.lag.ms",
    );
}

#[cfg(test)]
mod tests {
    use tidemill_topic_config::{KEYS, apply, settings};
    use tidemill_types::TopicConfig;

    use super::*;

    fn is_accepted(key: &str, value: &str) -> bool {
        apply(TopicConfig::default(), &[(key.to_owned(), value.to_owned())].into()).is_ok()
    }

    #[test]
    fn the_keys_are_those_of_the_brokers() {
        let mut own: Vec<&str> = NUMBERS.map(|(key, ..)| key).to_vec();
        own.extend(TEXTS.map(|(key, _)| key).into_iter().chain(FIELDS.map(|(key, _)| key)));
        own.sort_unstable();
        let mut theirs: Vec<&str> =
            KEYS.into_iter().chain(settings::KEYS.iter().map(|(key, _)| *key)).collect();
        theirs.retain(|key| !key.starts_with("schema."));
        theirs.sort_unstable();
        assert_eq!(own, theirs);
    }

    #[test]
    fn the_values_are_those_of_the_brokers() {
        for (key, min, max) in NUMBERS {
            let accepted = [min - 1, min, max, max + 1].map(|value| is_accepted(key, &value.to_string()));
            assert_eq!(accepted, [false, true, true, false], "{key}");
        }
        let values =
            "true TRUE reject LogAppendTime 0 1 2 . .5 1. 1.000 1.001 0.1234 a,b a, a:0,2;b:1 a:0; a:";
        for (key, (pattern, _)) in TEXTS {
            let pattern = regex::Regex::new(&format!("^({pattern})?$")).unwrap();
            for value in values.split(' ').chain([""]) {
                assert_eq!(pattern.is_match(value), is_accepted(key, value), "{key}={value}");
            }
        }
    }
}
