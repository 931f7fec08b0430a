//! Checks the parts of a pod against Kubernetes' pod API without the Kubernetes libraries, which only the operator links.

use serde_json::{Map, Value};

use super::{RenderError, pod_parts::UNKNOWN_FIELD};

/// One line for each type: its name, and each field as `NAME:TYPE`. `[T]` is a list, `{T}` a map, and `scalar` a number or a string.
const TYPES: &str = include_str!("pod_api.txt");

/// Returns `value` without its null fields, if it has the type `type_`. `field` is its path in the spec.
pub(super) fn convert(type_: &str, value: &Value, field: &str) -> Result<Value, RenderError> {
    let inner = |open: char, close: char| type_.strip_prefix(open)?.strip_suffix(close);
    let expected = |what: &str| RenderError { field: field.to_owned(), why: format!("must be {what}") };
    if let Some(item_type) = inner('[', ']') {
        let items = value.as_array().ok_or_else(|| expected("a list"))?.iter().enumerate();
        return items.map(|(i, item)| convert(item_type, item, &format!("{field}[{i}]"))).collect();
    }
    let (fits, what) = match type_ {
        "string" => (value.is_string(), "a string"),
        "integer" => (value.is_i64(), "an integer"),
        "boolean" => (value.is_boolean(), "true or false"),
        "scalar" => (value.is_string() || value.is_number(), "a number or a string"),
        _ => (value.is_object(), "an object"),
    };
    if !fits {
        return Err(expected(what));
    }
    let Some(given) = value.as_object().filter(|_| type_ != "object") else { return Ok(value.clone()) };
    let mut known = Map::new();
    for (key, value) in given.iter().filter(|(_, value)| !value.is_null()) {
        let field = format!("{field}.{key}");
        let Some(field_type) = inner('{', '}').or_else(|| type_of_field(type_, key)) else {
            return Err(RenderError { field, why: UNKNOWN_FIELD.to_owned() });
        };
        known.insert(key.clone(), convert(field_type, value, &field)?);
    }
    Ok(Value::Object(known))
}

fn type_of_field(type_: &str, key: &str) -> Option<&'static str> {
    let fields = TYPES.lines().find_map(|line| line.strip_prefix(type_)?.strip_prefix(' '))?;
    fields.split(' ').find_map(|entry| entry.strip_prefix(key)?.strip_prefix(':'))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use k8s_openapi::api::core::v1::{Affinity, Container, Volume};
    use serde_json::json;

    use super::*;
    use crate::{PodPart, render::pod_parts};

    const UPDATE: &str = "UPDATE_POD_API=1 cargo test -p tidemill-crd --lib pod_api";

    fn short_name(name: &str) -> String {
        name.rsplit('.').next().unwrap().to_owned()
    }

    fn describe(schema: &Value, definitions: &Map<String, Value>) -> String {
        if let Some(reference) = schema["$ref"].as_str() {
            let name = reference.rsplit('/').next().unwrap();
            let target = &definitions[name];
            if target["properties"].is_object() { short_name(name) } else { describe(target, definitions) }
        } else if let Some(items) = schema.get("items") {
            format!("[{}]", describe(items, definitions))
        } else if let Some(values) = schema.get("additionalProperties") {
            format!("{{{}}}", describe(values, definitions))
        } else {
            schema["type"].as_str().unwrap_or("scalar").to_owned()
        }
    }

    #[test]
    fn the_table_matches_the_library() {
        let mut generator = schemars::SchemaGenerator::default();
        generator.subschema_for::<Affinity>();
        generator.subschema_for::<Container>();
        generator.subschema_for::<Volume>();
        let definitions = generator.definitions();
        let mut lines = BTreeMap::new();
        for (name, schema) in definitions {
            let Some(properties) = schema["properties"].as_object() else { continue };
            let sorted: BTreeMap<&String, &Value> = properties.iter().collect();
            let fields: Vec<String> =
                sorted.iter().map(|(key, field)| format!("{key}:{}", describe(field, definitions))).collect();
            lines.insert(short_name(name), fields.join(" "));
        }
        let mut table = format!("# Generated from k8s-openapi. To update: {UPDATE}\n");
        table.extend(lines.iter().map(|(name, fields)| format!("{name} {fields}\n")));
        if std::env::var_os("UPDATE_POD_API").is_some() {
            std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/src/render/pod_api.txt"), table).unwrap();
        } else {
            assert!(table == TYPES, "pod_api.txt is out of date; run: {UPDATE}");
        }
    }

    #[test]
    fn parts_are_accepted_and_rejected_as_by_the_operator() {
        let probe = json!({"httpGet": {"port": 80, "path": null}});
        for (part, wrong_field) in [
            (json!({"name": "a", "livenessProbe": probe, "resources": {"limits": {"cpu": "1"}}}), None),
            (json!({"name": "a", "env": [{"name": "A", "valeu": "b"}]}), Some("c.env[0].valeu")),
            (json!({"name": "a", "args": "x"}), Some("c.args")),
            (json!({"name": "a", "args": [null]}), Some("c.args[0]")),
            (json!({"name": "a", "securityContext": 1}), Some("c.securityContext")),
            (json!({"name": "a", "resources": {"limits": {"cpu": true}}}), Some("c.resources.limits.cpu")),
        ] {
            let converted = convert("Container", &part, "c");
            assert_eq!(converted.as_ref().err().map(|error| error.field.as_str()), wrong_field, "{part}");
            assert_eq!(converted.ok(), pod_parts::parse("Container", &PodPart(part), "c").ok());
        }
    }
}
