//! Rewrites the spellings that flags accept (`10GiB`, `7 days`, a date) into those of the CRD schemas, before a
//! manifest is validated against its schema.

use serde_json::{Value, json};
use tidemill_cli_common::ambiguity::{self, Ambiguity};
use tidemill_crd::{Duration, Quantity};
use tidemill_types::units::{
    Unit::{self, Bytes, Millis},
    format_millis, format_size, is_unlimited, parse_absolute_time, parse_millis, parse_size,
};

use crate::{
    setting::{OfQueue, OfTopic, Table},
    user::plain_grant,
};

type Rewrite = fn(&str) -> Result<String, String>;

type Field = (&'static str, Option<Unit>, Rewrite);

/// The fields below `spec` that take effect without Kubernetes and hold a typed value, other than those of settings.
const FIELDS: [Field; 10] = [
    ("purgeAfter", Some(Millis), duration),
    ("topicDefaults.retentionTime", Some(Millis), duration),
    ("topicDefaults.retentionBytes", Some(Bytes), size),
    ("offsetsRetention", Some(Millis), |text| or_unlimited(text, duration)),
    ("quotas.bytesInPerSecond", Some(Bytes), size),
    ("quotas.bytesOutPerSecond", Some(Bytes), size),
    ("maxLag", Some(Millis), duration),
    ("bytesPerSecond", Some(Bytes), size),
    ("startAt", None, position),
    ("reset.to", None, position),
];

/// The fields of the settings that are durations or sizes.
fn fields_of_settings() -> impl Iterator<Item = Field> {
    OfTopic::settings().chain(OfQueue::settings()).filter_map(|setting| {
        let rewrite: Rewrite = match (setting.unit()?, setting.values.allows_unlimited()) {
            (Millis, false) => duration,
            (Millis, true) => |text| or_unlimited(text, duration),
            (Bytes, false) => size,
            (Bytes, true) => |text| or_unlimited(text, size),
        };
        Some((setting.field?, setting.unit(), rewrite))
    })
}

/// Fields of `metadata` in Kubernetes. Anything else there is usually a misplaced part of the spec.
const METADATA: [&str; 15] = [
    "annotations",
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "finalizers",
    "generateName",
    "generation",
    "labels",
    "managedFields",
    "name",
    "namespace",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];

/// What [`normalise`] found, each as `field: message`.
#[derive(Debug, Default)]
pub struct Findings {
    /// Values that are invalid.
    pub errors: Vec<String>,
    /// Values that can be read in two ways.
    pub(super) warnings: Vec<String>,
    /// Spellings that work here but that the Kubernetes API server would reject.
    pub notes: Vec<String>,
}

/// Rewrites the spellings that `apply` accepts as Kubernetes expects them.
pub fn normalise(manifest: &mut Value) -> Findings {
    let mut findings = Findings::default();
    let metadata = manifest["metadata"].as_object().into_iter().flat_map(|map| map.keys());
    findings.errors.extend(
        metadata
            .filter(|key| !METADATA.contains(&key.as_str()))
            .map(|key| format!("metadata.{key}: unknown field")),
    );
    let Some(spec) = manifest.get_mut("spec") else { return findings };
    drop_nulls(spec);
    for (field, unit, rewrite) in fields_of_settings().chain(FIELDS) {
        if let Some(value) = spec.pointer_mut(&format!("/{}", field.replace('.', "/"))) {
            findings.rewrite(&format!("spec.{field}"), value, unit, rewrite);
        }
    }
    for (key, value) in spec.get_mut("config").and_then(Value::as_object_mut).into_iter().flatten() {
        findings.rewrite(&format!("spec.config[{key}]"), value, Unit::of_key(key), |text| {
            OfTopic::plain_value(key, text)
        });
    }
    for (i, grant) in spec.get_mut("grants").and_then(Value::as_array_mut).into_iter().flatten().enumerate() {
        findings.rewrite(&format!("spec.grants[{i}]"), grant, None, |text| Ok(plain_grant(text)));
    }
    // The default ack quorum of 2 is impossible with one replica.
    if let Some(replication) = spec.get_mut("replication").filter(|r| **r == json!({"copies": 1})) {
        replication["ackQuorum"] = json!(1);
        findings.notes.push("spec.replication: for kubectl, add ackQuorum: 1".to_owned());
    }
    findings
}

/// Gives the values of enumerations the spelling of the schema, such as `DropHead` for `drop-head`. Returns a note for each.
pub(super) fn normalise_choices(schema: &Value, manifest: &mut Value) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(spec) = manifest.get_mut("spec") {
        choices(&schema["properties"]["spec"], spec, "spec", &mut notes);
    }
    notes
}

fn choices(schema: &Value, value: &mut Value, field: &str, notes: &mut Vec<String>) {
    let letters = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                choices(&schema["properties"][key.as_str()], value, &format!("{field}.{key}"), notes);
            }
        }
        Value::Array(items) => {
            for (i, item) in items.iter_mut().enumerate() {
                choices(&schema["items"], item, &format!("{field}[{i}]"), notes);
            }
        }
        Value::String(text) => {
            let mut allowed = schema["enum"].as_array().into_iter().flatten().filter_map(Value::as_str);
            if let Some(choice) = allowed.find(|choice| letters(choice) == letters(text))
                && choice != text.as_str()
            {
                notes.push(format!("{field}: for kubectl, write {choice:?}"));
                choice.clone_into(text);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

impl Findings {
    fn rewrite(
        &mut self,
        field: &str,
        value: &mut Value,
        unit: Option<Unit>,
        rewrite: impl Fn(&str) -> Result<String, String>,
    ) {
        let text = match &*value {
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            // The schema check reports other types.
            _ => return,
        };
        match unit.and_then(|unit| ambiguity::of_unit(unit, &text)) {
            Some(Ambiguity::Misread(why)) => {
                self.errors.push(format!("{field}: invalid value {text:?}: {why}"));
            }
            Some(Ambiguity::Doubtful(why)) => self.warnings.push(format!("{field}: {text}: {why}")),
            None => {}
        }
        match rewrite(&text) {
            Ok(rewritten) if *value == rewritten => {}
            Ok(rewritten) => {
                self.notes.push(format!("{field}: for kubectl, write {rewritten:?}"));
                *value = Value::String(rewritten);
            }
            Err(why) => self.errors.push(format!("{field}: invalid value {text:?}: {why}")),
        }
    }
}

/// A key without a value counts as absent, as it does for the API server.
pub fn drop_nulls(value: &mut Value) {
    if let Value::Object(map) = value {
        map.retain(|_, field| !field.is_null());
        map.values_mut().for_each(drop_nulls);
    }
}

fn or_unlimited(text: &str, rewrite: Rewrite) -> Result<String, String> {
    if is_unlimited(text) { Ok("Unlimited".to_owned()) } else { rewrite(text) }
}

fn duration(text: &str) -> Result<String, String> {
    let ms = parse_millis(text).map_err(|e| e.to_string())?;
    Ok(if Duration::new(text).millis().ok() == Some(ms) { text.to_owned() } else { format_millis(ms) })
}

fn size(text: &str) -> Result<String, String> {
    // In a Kubernetes quantity, the suffix `m` means thousandths.
    if Quantity::new(text).bytes().is_ok() && !text.ends_with('m') {
        return Ok(text.to_owned());
    }
    parse_size(text).map(format_size).map_err(|e| e.to_string())
}

/// Relative times are not accepted: the manifest would mean something else at every apply.
fn position(text: &str) -> Result<String, String> {
    let word = text.trim().to_ascii_lowercase();
    if word == "earliest" || word == "latest" {
        return Ok(word);
    }
    let ms = parse_absolute_time(text.strip_prefix('@').unwrap_or(text)).map_err(|e| e.to_string())?;
    let bytes = text.as_bytes();
    let rfc3339 =
        matches!(bytes, [.., b'Z'] | [.., b'+' | b'-', _, _, b':', _, _]) && bytes.get(10) == Some(&b'T');
    if rfc3339 {
        return Ok(text.to_owned());
    }
    let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms.unsigned_abs());
    Ok(humantime::format_rfc3339_millis(time).to_string().replace(".000Z", "Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_spellings_become_schema_spellings() {
        let mut manifest = json!({"spec": {
            "retention": {"time": "7 days", "bytes": "10GiB"}, "maxMessageBytes": 1_048_576, "purgeAfter": "72h",
            "replication": {"copies": 1}, "config": {"roll.ms": "1h", "min.cleanable.dirty.ratio": 0.5},
            "startAt": "2026-01-31", "reset": {"to": "2026-01-31T12:00:00+01:00"}, "offload": null,
        }});
        let findings = normalise(&mut manifest);
        assert_eq!((findings.errors.len(), findings.notes.len()), (0, 7), "{findings:?}");
        let expected = json!({
            "retention": {"time": "7d", "bytes": "10Gi"}, "maxMessageBytes": "1048576", "purgeAfter": "72h",
            "replication": {"copies": 1, "ackQuorum": 1}, "config": {"roll.ms": "3600000", "min.cleanable.dirty.ratio": "0.5"},
            "startAt": "2026-01-31T00:00:00Z", "reset": {"to": "2026-01-31T12:00:00+01:00"},
        });
        assert_eq!(manifest["spec"], expected);
    }

    #[test]
    fn errors_name_the_field() {
        for (mut manifest, start) in [
            (
                json!({"spec": {"retention": {"time": 7}}}),
                "spec.retention.time: invalid value \"7\": a duration needs a unit",
            ),
            (json!({"spec": {"retention": {"bytes": "10gigs"}}}), "spec.retention.bytes: invalid value"),
            (json!({"spec": {"purgeAfter": "1Y6M"}}), "spec.purgeAfter: invalid value"),
            (json!({"spec": {"startAt": "-1h"}}), "spec.startAt: invalid value"),
            (json!({"metadata": {"name": "a", "partitions": 3}}), "metadata.partitions: unknown field"),
        ] {
            let errors = normalise(&mut manifest).errors;
            assert!(errors.len() == 1 && errors[0].starts_with(start), "{errors:?}");
        }
    }

    #[test]
    fn months_get_a_warning_and_megabytes_do_not() {
        let mut manifest = json!({"spec": {"retention": {"time": "30M", "bytes": "30M"}}});
        let warnings = normalise(&mut manifest).warnings;
        assert!(warnings.len() == 1 && warnings[0].starts_with("spec.retention.time: 30M: "), "{warnings:?}");
    }

    #[test]
    fn choices_are_accepted_in_any_case() {
        let schema = tidemill_crd::structure::schema_of("ConsumerGroup").unwrap().unwrap();
        let mut manifest = json!({"spec": {"mode": "fifo-queue", "groupName": "queue"}});
        assert_eq!(normalise_choices(&schema, &mut manifest).len(), 1);
        assert_eq!(manifest["spec"], json!({"mode": "FifoQueue", "groupName": "queue"}));
    }
}
