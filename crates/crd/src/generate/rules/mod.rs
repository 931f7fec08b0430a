//! The validation rules that are too long, or too repetitive, for attributes on the types.
//!
//! Every rule has to meet three conditions:
//!
//! - **It cannot fail to evaluate** for any object that an earlier definition accepted. An API server tolerates a broken rule on an
//!   unchanged value, but never an error, which would also block status writes and the removal of finalizers.
//! - **It is on the smallest value that it reads,** or is added with [`Rules::across`], so that other fields can still change.
//! - **Its estimated cost,** times the maximum number of values that it applies to, stays below ten million. A string operation costs
//!   0.4 for each character of `maxLength`, and `matches` that much for every four characters of its pattern.

mod cluster;
mod config;
mod group;
mod listeners;
mod others;
mod pods;
mod sources;
mod topic;
mod values;

use std::collections::BTreeSet;

use serde_json::{Value, json};

/// Adds the rules of `kind` to its schema. The error is a path that the schema lacks.
pub(super) fn add(kind: &str, schema: &mut Value) -> Result<(), String> {
    let mut rules = Rules { schema, missing: None };
    match kind {
        "Cluster" => cluster::add(&mut rules),
        "ConsumerGroup" => group::add(&mut rules),
        "Exchange" => others::exchange(&mut rules),
        "Mirror" => others::mirror(&mut rules),
        "Schema" => others::schema(&mut rules),
        "Topic" => topic::add(&mut rules),
        _ => others::user(&mut rules),
    }
    if kind != "Cluster" {
        rules.pattern("spec.clusterRef.name", "^[a-z]([-a-z0-9]*[a-z0-9])?$");
        rules.pattern("spec.clusterRef.namespace", values::DNS_LABEL);
    }
    rules.missing.map_or(Ok(()), Err)
}

/// A kind's schema. In a path, `[]` leads to the items of a list and `{}` to the values of a map. The empty path is the object.
struct Rules<'a> {
    schema: &'a mut Value,
    missing: Option<String>,
}

impl Rules<'_> {
    fn place(&mut self, path: &str) -> Option<&mut Value> {
        let fields: String =
            path.split('.').filter(|name| !name.is_empty()).flat_map(|name| ["/properties/", name]).collect();
        let pointer = fields.replace("[]", "/items").replace("{}", "/additionalProperties");
        let place = self.schema.pointer_mut(&pointer);
        if place.is_none() {
            self.missing = Some(path.to_owned());
        }
        place
    }

    /// Sets a keyword of the schema.
    fn set(&mut self, path: &str, keyword: &str, value: Value) {
        if let Some(place) = self.place(path) {
            place[keyword] = value;
        }
    }

    /// A pattern costs nothing in CEL's budget, but its message shows only the expression.
    fn pattern(&mut self, path: &str, pattern: &str) {
        self.set(path, "pattern", json!(pattern));
    }

    fn push(&mut self, path: &str, rule: Value) {
        let Some(place) = self.place(path) else { return };
        match &mut place["x-kubernetes-validations"] {
            Value::Array(rules) => rules.push(rule),
            none => *none = json!([rule]),
        }
    }

    /// A rule that applies whenever the value at `path` is new or changed.
    fn rule(&mut self, path: &str, rule: &str, message: &str) {
        self.push(path, json!({"rule": rule, "message": message}));
    }

    /// A rule about several fields of a large object, which applies only if one of the fields that it reads is new or changed.
    /// `field` is the path from there to the field that the error names.
    fn across(&mut self, path: &str, field: &str, rule: &str, message: &str) {
        let parent = if path.is_empty() { ".spec" } else { "" };
        let is_name = |c: char| c.is_ascii_alphanumeric();
        let prefix = format!("self{parent}.");
        let names: BTreeSet<&str> = rule
            .split(prefix.as_str())
            .skip(1)
            .filter_map(|rest| rest.split(|c| !is_name(c)).next())
            .collect();
        let mut guarded = format!("({rule}) || oldSelf.hasValue()");
        for name in names {
            let new = format!("self{parent}.{name}");
            let old = format!("oldSelf.value(){parent}.{name}");
            guarded += &format!(" && (has({new}) ? has({old}) && {new} == {old} : !has({old}))");
        }
        let mut rule = json!({"rule": guarded, "message": message, "optionalOldSelf": true});
        if !field.is_empty() {
            rule["fieldPath"] = json!(format!(".{field}"));
        }
        self.push(path, rule);
    }

    /// A rule for each key `k` of a map. The error names a key that breaks it.
    fn each_key(&mut self, path: &str, test: &str, message: &str) {
        let expression = format!("'%s: {message}'.format([self.filter(k, !({test}))[0]])");
        let rule = format!("self.all(k, {test})");
        self.push(path, json!({"rule": rule, "message": message, "messageExpression": expression}));
    }

    /// A rule for each key `k` of a map that has one of these ranges. `test` finds it in `t[k]`, and `what` describes a value.
    fn ranges(&mut self, path: &str, ranges: &[(&str, i128, i128)], test: &str, what: &str) {
        let rows: Vec<String> =
            ranges.iter().map(|(key, min, max)| format!("'{key}':[{min},{max}]")).collect();
        let table = format!("[{{{}}}]", rows.join(","));
        let text = format!("'%s must be {what} from %d to %d'.format([k, t[k][0], t[k][1]])");
        let rule = json!({
            "rule": format!("{table}.all(t, self.all(k, !(k in t) || ({test})))"),
            "message": format!("a key that takes {what} must have one within its range"),
            "messageExpression": format!("{table}.map(t, self.map(k, k in t && !({test}), {text})[0])[0]"),
        });
        self.push(path, rule);
    }
}
