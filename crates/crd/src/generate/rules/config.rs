//! The rules of a Cluster's `config`, from the table that the operator checks it with.

use tidemill_types::units::Unit;

use super::{
    Rules,
    values::{MILLIS, list},
};
use crate::{
    cluster::config::{
        ALLOW_ZERO, Allowed, COMMON_FLAGS, FLAG_WORDS, KEYS, RELATIONS, alternatives, unit_name,
    },
    names::Role,
    render::RESERVED,
};

const AT: &str = "spec.config";
const BYTES: &str = "{'':1.0,'k':1e3,'m':1e6,'g':1e9,'t':1e12,'p':1e15,'e':1e18,'ki':1024.0,'mi':1048576.0,'gi':1073741824.0,\
                     'ti':1099511627776.0,'pi':1125899906842624.0,'ei':1152921504606846976.0}";

/// How the values of one unit are written.
struct Syntax {
    /// The usual spellings, whose value CEL can compute.
    simple: &'static str,
    /// Their value.
    value: String,
    /// The other spellings that a server reads. Only the operator checks their range.
    other: &'static str,
}

fn syntax(unit: Option<Unit>) -> Syntax {
    match unit {
        Some(Unit::Bytes) => Syntax {
            simple: "(?i)^[0-9]{1,19}(([.][0-9]{1,9})? ?([kmgtpe]i?b?|b))?$",
            value: format!(
                "double(self[k].find('[0-9.]+')) * {BYTES}[self[k].lowerAscii().find('[kmgtpe]i?')]"
            ),
            other: r"(?i)^\s*([+]?[0-9]{1,20}|[0-9]*[.]?[0-9]+[.]?\s*([kmgtpe]i?b?|b))\s*$",
        },
        Some(Unit::Millis) => Syntax {
            simple: "^[0-9]{1,19}(ms|[smhdw])?$",
            value: format!("double(self[k].find('[0-9]+')) * {MILLIS}[self[k].find('[a-z]+')]"),
            other: r"(?i)^\s*([+]?[0-9]{1,20}|([0-9][0-9.\s]*([nuµm]?s(ec)?|nanos|millis|[mhdwy]|(sec|second|min|minute|hr|hour|day|wk|week|month|yr|year)s?)\s*)+)\s*$",
        },
        None => Syntax {
            simple: "^[0-9]{1,19}$",
            value: "double(self[k])".to_owned(),
            other: r"^\s*[0-9]{1,20}\s*$",
        },
    }
}

pub(super) fn add(rules: &mut Rules<'_>) {
    keys(rules);
    for unit in [Some(Unit::Bytes), Some(Unit::Millis), None] {
        numbers(rules, unit);
    }
    words(rules);
    relations(rules);
    let origin = r"https?://[\]\[A-Za-z0-9._:-]+/?";
    rules.rule(
        AT,
        &format!(
            "!('broker.sqs-public-url' in self) || self['broker.sqs-public-url'].matches(r'^{origin}$')"
        ),
        "broker.sqs-public-url must be http://HOST[:PORT] or https://HOST[:PORT]",
    );
    rules.rule(
        AT,
        &format!(r"!('broker.cors-origins' in self) || self['broker.cors-origins'].matches(r'^(\s*({origin})?\s*(,|$))+$')"),
        "broker.cors-origins must be a comma-separated list of http://HOST[:PORT] or https://HOST[:PORT]",
    );
    // A server refuses a flag that is given twice.
    rules.across(
        "spec",
        "config",
        "!has(self.config) || !('broker.kafka-auto-create-topics' in self.config) || !has(self.listeners) || !self.listeners.exists(l, has(l.autoCreateTopics) && l.autoCreateTopics)",
        "broker.kafka-auto-create-topics and a listener's autoCreateTopics are both set: remove one of them",
    );
    rules.across(
        "spec",
        "config",
        "!has(self.config) || !has(self.security) || !has(self.security.metricsToken) || !self.config.exists(k, k.endsWith('.metrics-token-file'))",
        "metrics-token-file and security.metricsToken are both set: remove one of them",
    );
}

fn keys(rules: &mut Rules<'_>) {
    let is_reserved = format!("k.matches('^[a-z]+[.]({})$')", RESERVED.join("|"));
    let message = "this key is managed by the operator and cannot be set";
    rules.each_key(AT, &format!("!{is_reserved}"), message);
    let common: Vec<&str> = COMMON_FLAGS.iter().map(|(name, _)| *name).chain(RESERVED).collect();
    let mut known = vec![format!("[a-z]+[.]({})", common.join("|"))];
    for role in Role::ALL {
        let own = KEYS.iter().filter_map(|(key, _)| key.strip_prefix(role.name())?.strip_prefix('.'));
        known.push(format!("{}[.]({})", role.name(), own.collect::<Vec<_>>().join("|")));
    }
    // Another rule reports a key without a role.
    let test = format!("!k.matches('^(meta|bookie|broker)[.]') || k.matches('^({})$')", known.join("|"));
    rules.each_key(AT, &test, "unknown key: `tidemill ROLE --help` lists the keys of a role");
}

fn numbers(rules: &mut Rules<'_>, unit: Option<Unit>) {
    let range = |&(key, allowed): &(&'static str, Allowed)| match allowed {
        Allowed::Range(min, max) if Unit::of_key(key) == unit => {
            Some((key, i128::from(min), i128::from(max)))
        }
        _ => None,
    };
    let ranges: Vec<_> = KEYS.iter().filter_map(range).collect();
    let Syntax { simple, value, other } = syntax(unit);
    let fits =
        format!("n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in {}", list(&ALLOW_ZERO));
    let test =
        format!("self[k].matches('{simple}') ? [{value}].all(n, {fits}) : self[k].matches(r'{other}')");
    rules.ranges(AT, &ranges, &test, unit_name(unit));
}

fn words(rules: &mut Rules<'_>) {
    let is_one_of = |words: &[&str]| format!("self[k].trim().lowerAscii() in {}", list(words));
    let mut flags = Vec::new();
    for &(key, allowed) in KEYS.iter().chain(COMMON_FLAGS) {
        match allowed {
            Allowed::Flag => flags.push(key),
            Allowed::Words(words) => {
                let rule = format!("self.all(k, !k.endsWith('{key}') || {})", is_one_of(words));
                rules.rule(AT, &rule, &format!("{key} must be {}", alternatives(words)));
            }
            Allowed::Range(..) | Allowed::Text => {}
        }
    }
    let test = format!("!(k in {}) || {}", list(&flags), is_one_of(&FLAG_WORDS));
    rules.each_key(AT, &test, "a switch must be true or false");
}

fn relations(rules: &mut Rules<'_>) {
    for relation in RELATIONS {
        let names: Vec<&str> = relation.keys.iter().map(|(key, _)| *key).collect();
        let defaults: Vec<String> =
            relation.keys.iter().map(|(key, value)| format!("'{key}':{value}.0")).collect();
        let Syntax { simple, value, .. } = syntax(names.first().copied().and_then(Unit::of_key));
        let keys = list(&names);
        let values = format!("{keys}.map(k, k in self ? {value} : {{{}}}[k])", defaults.join(","));
        let rule = format!(
            "{keys}.exists(k, k in self && !self[k].matches('{simple}')) || [{values}].all(v, {})",
            relation.cel
        );
        rules.rule(AT, &rule, relation.message);
    }
}
