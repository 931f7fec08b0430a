//! Lists the fields in which two specs differ.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    declared,
    finding::{Effect, Findings, shorten},
    objects::Item,
};

/// Characters of a value that are shown.
const MAX_VALUE_CHARS: usize = 80;

/// Reports the fields that change with their declared effects, and how `spec.paused` affects the plan.
pub(super) fn report<K>(old: Option<&Item<K>>, new: &Item<K>, findings: &mut Findings) {
    let is_changed = old.is_none_or(|old| old.spec != new.spec);
    if new.spec["paused"] == true && is_changed {
        let message = "it is paused, so its changes take effect only when spec.paused is removed";
        findings.add(&new.origin, Effect::Waits, message);
    } else if new.spec["paused"] != true && old.is_some_and(|old| old.spec["paused"] == true) {
        let message = "its pause ends, so earlier changes that are not in this plan may take effect too";
        findings.add(&new.origin, Effect::NotChecked, message);
    }
    if let Some(old) = old.filter(|_| is_changed) {
        declared::report(&new.origin, &old.spec, &new.spec, findings);
        let mut lines = Vec::new();
        compare("spec", &old.spec, &new.spec, &mut lines);
        findings.add(&new.origin, Effect::Updated, "its spec changes").detail(lines);
    }
}

/// Adds one line for each field that differs, as `spec.field: old -> new`.
fn compare(field: &str, old: &Value, new: &Value, lines: &mut Vec<String>) {
    if old == new {
        return;
    }
    let items = [old, new].into_iter().filter_map(Value::as_array).flatten();
    let names: Option<BTreeSet<&str>> = items.map(name_of).collect();
    let known = lines.len();
    for key in keys(old, new) {
        compare(&format!("{field}.{key}"), &old[key], &new[key], lines);
    }
    for name in names.unwrap_or_default() {
        compare(&format!("{field}[{name}]"), named(old, name), named(new, name), lines);
    }
    if lines.len() == known {
        lines.push(difference(field, old, new));
    }
}

pub(super) fn keys<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a str> {
    [old, new].into_iter().filter_map(Value::as_object).flatten().map(|(key, _)| key.as_str()).collect()
}

pub(super) fn difference(field: &str, old: &Value, new: &Value) -> String {
    if [old, new].iter().any(|value| value.as_str().is_some_and(|text| text.contains('\n'))) {
        format!("{field} changes")
    } else {
        format!("{field}: {} -> {}", shown(old), shown(new))
    }
}

/// Pools, listeners and delegations are matched by name, and not by their position.
pub(super) fn name_of(item: &Value) -> Option<&str> {
    item["name"].as_str().or_else(|| item["namespace"].as_str())
}

pub(super) fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|item| name_of(item) == Some(name)).unwrap_or(&Value::Null)
}

fn shown(value: &Value) -> String {
    let mut text = match value {
        Value::Null => "(none)".to_owned(),
        Value::String(text) if !text.is_empty() => text.clone(),
        other => other.to_string(),
    };
    shorten(&mut text, MAX_VALUE_CHARS);
    text
}
