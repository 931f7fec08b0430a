//! The mistakes that no definition describes, but for which an API server refuses to apply a manifest.

use serde_json::Value;

use crate::{
    shared::metadata_rules::{NAME_RULE, is_key, is_name},
    topic::Violation,
};

/// The keys and values of all annotations of an object, in bytes.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;

pub(super) fn violations(schema: &Value, manifest: &Value) -> Vec<Violation> {
    let mut violations = Vec::new();
    check_metadata(&manifest["metadata"], &mut violations);
    if has_null(&manifest["spec"]) {
        check_nulls(super::property(schema, "spec"), &manifest["spec"], "spec", &mut violations);
    }
    violations
}

fn check_metadata(metadata: &Value, violations: &mut Vec<Violation>) {
    let is_foreign = |c: char| c.is_ascii_uppercase() || c == '_' || c == '.';
    if metadata["namespace"]
        .as_str()
        .is_some_and(|name| !name.is_empty() && (!is_name(name) || name.contains(is_foreign)))
    {
        let allowed =
            "must have 1 to 63 lower-case letters, digits and '-', and start and end with a letter or digit";
        violations.push(Violation::new("metadata.namespace", allowed));
    }
    let mut bytes = 0;
    for (field, is_label) in [("labels", true), ("annotations", false)] {
        for (key, value) in metadata[field].as_object().into_iter().flatten() {
            let value = value.as_str().unwrap_or_default();
            bytes += if is_label { 0 } else { key.len() + value.len() };
            let why = if !is_key(&if is_label { key.clone() } else { key.to_ascii_lowercase() }) {
                format!("the key must be an optional DNS name and '/', followed by {NAME_RULE}")
            } else if is_label && !value.is_empty() && !is_name(value) {
                format!("the value must have {NAME_RULE}")
            } else {
                continue;
            };
            violations.push(Violation::new(&format!("metadata.{field}[{key}]"), why));
        }
    }
    if bytes > MAX_ANNOTATION_BYTES {
        let allowed = format!("must have at most {MAX_ANNOTATION_BYTES} bytes in all");
        violations.push(Violation::new("metadata.annotations", allowed));
    }
}

fn has_null(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.values().any(has_null),
        Value::Array(items) => items.iter().any(has_null),
        _ => false,
    }
}

/// Server-side apply replaces a null with the field's default, and refuses it if there is none.
fn check_nulls(schema: &Value, value: &Value, path: &str, violations: &mut Vec<Violation>) {
    for (key, field) in value.as_object().into_iter().flatten() {
        let (schema, path) = (super::property(schema, key), format!("{path}.{key}"));
        if field.is_null() && schema.get("type").is_some() && schema.get("default").is_none() {
            let why = "has no value, which server-side apply refuses; give it a value or remove it";
            violations.push(Violation::new(&path, why));
        }
        check_nulls(schema, field, &path, violations);
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        check_nulls(&schema["items"], item, &format!("{path}[{index}]"), violations);
    }
}
