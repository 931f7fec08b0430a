//! Validates an object of any kind without a cluster.
//!
//! It applies the generated definitions, so it refuses what an API server refuses, with the same messages. It then runs the
//! operator's own parsers, which also find the few mistakes that are too costly for a CEL rule.

mod apply;
mod cel;
mod rules;

use std::{cell::OnceCell, sync::OnceLock};

use serde::de::DeserializeOwned;
use serde_json::Value;
use tidemill_proto::v1;

use self::rules::{Mode, Node};
use crate::{
    Cluster, User, cluster, exchange, group, mirror, plan, schema,
    structure::{self, Problem},
    topic::{self, Violation},
};

const KINDS: [&str; 7] = ["Cluster", "ConsumerGroup", "Exchange", "Mirror", "Schema", "Topic", "User"];
/// The form of most names in Kubernetes.
pub(crate) const OBJECT_NAME: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";

/// Everything for which `manifest` would be refused. `old` is the same object before the change, if it existed.
///
/// A mistake that `old` already has is not reported while the change leaves that part as it is.
#[must_use]
pub fn validate(manifest: &Value, old: Option<&Value>) -> Vec<Violation> {
    let schema = match schema_of(manifest) {
        Ok(schema) => schema,
        Err(why) => return vec![Violation::new("kind", why)],
    };
    let new = stored(manifest);
    // An object that does not even have its type was never stored.
    let parsed = old.map(stored).and_then(|old| Some((parser_violations(&old).ok()?, old)));
    let (old_violations, old) = parsed.unzip();
    let known = old.as_ref().map(|old| structure::check(schema, old)).unwrap_or_default();
    let is_new = |problem: &Problem| problem.message == structure::UNKNOWN || !known.contains(problem);
    let problems = structure::check(schema, &new).into_iter().filter(is_new);
    let mut violations: Vec<Violation> = name_violation(&new).into_iter().collect();
    violations.extend(problems.map(|problem| Violation::new(&problem.field, problem.message)));
    if violations.is_empty() {
        violations = broken_rules(schema, &new, old.as_ref(), Mode::All);
    }
    if violations.is_empty() {
        // The structure covers everything but the metadata.
        violations =
            parser_violations(&new).unwrap_or_else(|e| vec![Violation::new("metadata", e.to_string())]);
        violations.retain(|violation| !old_violations.iter().flatten().any(|known| known == violation));
    }
    violations
}

/// As [`validate`], but also reports the mistakes that `old` already has.
#[must_use]
pub fn validate_strictly(manifest: &Value, old: Option<&Value>) -> Vec<Violation> {
    let mut violations = validate(manifest, None);
    let Ok(schema) = schema_of(manifest) else { return violations };
    // Most changes break no rule about changes, and need no second validation.
    if let Some(old) = old.filter(|_| violations.is_empty())
        && !broken_rules(schema, &stored(manifest), Some(&stored(old)), Mode::Transitions).is_empty()
    {
        violations = validate(manifest, Some(old));
    }
    violations
}

/// The mistakes that only an apply to an API server finds: in the metadata, and empty fields under the server-side apply that Flux
/// uses. `tidemill apply` accepts them.
#[must_use]
pub fn apply_violations(manifest: &Value) -> Vec<Violation> {
    schema_of(manifest).map(|schema| apply::violations(schema, manifest)).unwrap_or_default()
}

fn broken_rules(schema: &'static Value, new: &Value, old: Option<&Value>, mode: Mode) -> Vec<Violation> {
    thread_local! {
        /// Parsing the rules takes far longer than applying them.
        static PARSED: [OnceCell<Node>; KINDS.len()] = const { [const { OnceCell::new() }; KINDS.len()] };
    }
    let kind = KINDS.into_iter().position(|kind| new["kind"] == kind).unwrap_or_default();
    PARSED.with(|parsed| rules::check(parsed[kind].get_or_init(|| Node::new(schema)), new, old, mode))
}

/// The object as an API server would store it: its spec has the definition's defaults, and no null fields.
#[must_use]
pub fn stored(manifest: &Value) -> Value {
    let mut object = manifest.clone();
    if let (Ok(schema), Some(spec)) = (schema_of(manifest), object.get_mut("spec")) {
        apply_defaults(property(schema, "spec"), spec);
    }
    object
}

fn schema_of(manifest: &Value) -> Result<&'static Value, String> {
    static SCHEMAS: [OnceLock<Result<Value, String>>; KINDS.len()] = [const { OnceLock::new() }; KINDS.len()];
    let given = manifest["kind"].as_str();
    let found = KINDS.into_iter().zip(&SCHEMAS).find(|(kind, _)| given == Some(*kind));
    let (kind, slot) = found.ok_or_else(|| format!("must be one of {}", KINDS.join(", ")))?;
    let read =
        || structure::schema_of(kind).map(Option::unwrap_or_default).map_err(|error| error.to_string());
    slot.get_or_init(read).as_ref().map_err(Clone::clone)
}

/// The schema of an object's field, or of a map's value.
fn property<'a>(schema: &'a Value, key: &str) -> &'a Value {
    schema["properties"].get(key).unwrap_or(&schema["additionalProperties"])
}

fn apply_defaults(schema: &Value, value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|key, value| !value.is_null() || property(schema, key).is_null());
            for (key, field) in schema["properties"].as_object().into_iter().flatten() {
                if let Some(default) = field.get("default") {
                    map.entry(key).or_insert_with(|| default.clone());
                }
            }
            map.iter_mut().for_each(|(key, value)| apply_defaults(property(schema, key), value));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| apply_defaults(&schema["items"], item)),
        _ => {}
    }
}

fn name_violation(object: &Value) -> Option<Violation> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let is_valid = name.len() <= 253 && cel::regex(OBJECT_NAME).is_ok_and(|regex| regex.is_match(name));
    let allowed = "must have 1 to 253 lower-case letters, digits, '-' and '.', and start and end with a letter or digit";
    (!is_valid).then(|| Violation::new("metadata.name", allowed))
}

fn parser_violations(object: &Value) -> serde_json::Result<Vec<Violation>> {
    match object["kind"].as_str().unwrap_or_default() {
        "Cluster" => typed(object, cluster_violations),
        "ConsumerGroup" => typed(object, |object| group::validate(object, None)),
        "Exchange" => typed(object, exchange::validate),
        "Mirror" => typed(object, mirror::validate),
        "Schema" => typed(object, schema::validate),
        "Topic" => typed(object, |object| topic::validate(object, None)),
        _ => typed(object, |_: &User| Vec::new()),
    }
}

fn typed<T: DeserializeOwned>(
    object: &Value,
    validate: fn(&T) -> Vec<Violation>,
) -> serde_json::Result<Vec<Violation>> {
    let mut object = object.clone();
    // An API server ignores the status of a manifest.
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
    }
    serde_json::from_value(object).map(|object| validate(&object))
}

fn cluster_violations(cluster: &Cluster) -> Vec<Violation> {
    let policies = plan::plan_policies(&cluster.spec.virtual_hosts, "", &v1::ListPoliciesResponse::default());
    let problems = [cluster::check_config(&cluster.spec.config).err(), policies.err()];
    let split = |problem: String| {
        let (field, message) = problem.split_once(": ").unwrap_or(("spec", problem.as_str()));
        Violation::new(field, message)
    };
    problems.into_iter().flatten().map(split).collect()
}
