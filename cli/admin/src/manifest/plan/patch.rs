//! Applies kustomize's two kinds of patches: partial objects, and lists of JSON Patch operations.

use std::cell::OnceCell;

use json_patch::{AddOperation, PatchOperation};
use regex::{Regex, RegexBuilder};
use serde_json::{Map, Value, json};

use crate::manifest::kind::Kind;

/// Bytes of a value that an operation copies. Copying a value into itself doubles it.
const MAX_COPY_BYTES: usize = 1 << 20;
/// Names in the path of an operation. Moving values into each other would nest them without a limit.
const MAX_DEPTH: usize = 32;
/// Bytes of a compiled target.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// The fields of a target that are regular expressions.
const PATTERNS: [&str; 5] = ["kind", "group", "version", "name", "namespace"];

pub(super) struct Patch {
    target: Value,
    /// For each of [`PATTERNS`], compiled for the first object that needs it.
    patterns: [OnceCell<Result<Regex, regex::Error>>; 5],
    body: Value,
}

impl Patch {
    /// The patches in an entry of `patches`.
    pub(super) fn parse(entry: &Value) -> Result<Vec<Self>, String> {
        let mut text =
            entry["patch"].as_str().ok_or("patches: each entry needs the text of a patch")?.as_bytes();
        let mut patches = Vec::new();
        for body in serde_saphyr::read::<_, Value>(&mut text) {
            let body = body.map_err(|e| format!("patches: {}", tidemill_runtime::config::yaml_reason(&e)))?;
            let metadata = &body["metadata"];
            let target = match &entry["target"] {
                Value::Null if body.is_array() => {
                    return Err("patches: a list of operations needs a target".to_owned());
                }
                Value::Null => {
                    json!({"kind": body["kind"], "name": metadata["name"], "namespace": metadata["namespace"]})
                }
                target => target.clone(),
            };
            patches.push(Self { target, patterns: Default::default(), body });
        }
        Ok(patches)
    }

    /// Whether its target is one kind that is not Tidemill's.
    pub(super) fn is_for_other_kind(&self) -> bool {
        let is_name = |kind: &str| !kind.is_empty() && kind.chars().all(|c| c.is_ascii_alphanumeric());
        self.target["kind"].as_str().is_some_and(|kind| is_name(kind) && Kind::of(kind).is_none())
    }

    /// Changes the object if it is a target. One that the patch deletes becomes null.
    pub(super) fn apply(&self, object: &mut Value) -> Result<(), String> {
        if !self.selects(object)? {
            return Ok(());
        }
        if let Some(operations) = self.body.as_array() {
            return operations.iter().try_for_each(|operation| operate(object, operation));
        }
        let mut body = self.body.clone();
        // A partial object never changes the identity of its target.
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|key, _| key != "apiVersion" && key != "kind");
        }
        if let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.retain(|key, _| key != "name" && key != "namespace");
        }
        merge(object, &body);
        Ok(())
    }

    fn selects(&self, object: &Value) -> Result<bool, String> {
        let metadata = &object["metadata"];
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let wanted = |field: &str| self.target[field].as_str().filter(|text| !text.is_empty());
        let actual = [
            object["kind"].as_str().unwrap_or_default(),
            group,
            version,
            metadata["name"].as_str().unwrap_or_default(),
            metadata["namespace"].as_str().unwrap_or("default"),
        ];
        for ((field, compiled), actual) in PATTERNS.into_iter().zip(&self.patterns).zip(actual) {
            if !wanted(field).map_or(Ok(true), |pattern| matches(pattern, compiled, actual))? {
                return Ok(false);
            }
        }
        let selected = |field: &str, entries: &str| {
            wanted(field).is_none_or(|selector| is_selected(selector, &metadata[entries]))
        };
        Ok(selected("labelSelector", "labels") && selected("annotationSelector", "annotations"))
    }
}

/// Patches are parsed for each file, so a plain name is compared without being compiled.
fn matches(
    pattern: &str,
    compiled: &OnceCell<Result<Regex, regex::Error>>,
    text: &str,
) -> Result<bool, String> {
    if pattern == text || pattern.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Ok(pattern == text);
    }
    let compile = || RegexBuilder::new(&format!("^(?:{pattern})$")).size_limit(MAX_PATTERN_BYTES).build();
    match compiled.get_or_init(compile) {
        Ok(regex) => Ok(regex.is_match(text)),
        Err(error) => Err(format!("the target {pattern:?} is not a valid regular expression: {error}")),
    }
}

/// Whether labels or annotations meet every requirement of a selector.
fn is_selected(selector: &str, entries: &Value) -> bool {
    let mut is_in_set = false;
    let mut requirements = selector.split(|c: char| {
        is_in_set = c == '(' || (is_in_set && c != ')');
        c == ',' && !is_in_set
    });
    requirements.all(|requirement| {
        let has = |key: &str, value: &str| entries[key.trim()] == value.trim();
        if let Some((start, set)) = requirement.split_once('(') {
            let (key, operator) = start.trim().split_once(' ').unwrap_or_default();
            set.trim().trim_end_matches(')').split(',').any(|value| has(key, value))
                == (operator.trim() == "in")
        } else if let Some((key, value)) = requirement.split_once("!=") {
            !has(key, value)
        } else if let Some((key, value)) = requirement.split_once('=') {
            has(key, value.trim_start_matches('='))
        } else {
            let key = requirement.trim();
            entries[key.trim_start_matches('!')].is_null() == key.starts_with('!')
        }
    })
}

/// kustomize has no schema for custom resources, so it replaces their lists as a whole.
fn merge(value: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else { return value.clone_from(patch) };
    if patch["$patch"] == "delete" {
        *value = Value::Null;
        return;
    }
    let mut merged = match value.take() {
        Value::Object(map) if patch["$patch"] != "replace" => map,
        _ => Map::new(),
    };
    for (key, field) in fields.iter().filter(|(key, _)| *key != "$patch") {
        let mut inner = merged.remove(key).unwrap_or_default();
        merge(&mut inner, field);
        if !inner.is_null() {
            merged.insert(key.clone(), inner);
        }
    }
    *value = merged.into();
}

fn operate(object: &mut Value, written: &Value) -> Result<(), String> {
    let [op, path] = ["op", "path"].map(|field| written[field].as_str().unwrap_or_default());
    let fails = |why: &dyn std::fmt::Display| format!("the operation {op:?} fails at {path:?}: {why}");
    if path.matches('/').count() > MAX_DEPTH || (op == "copy" && object.to_string().len() > MAX_COPY_BYTES) {
        return Err(fails(&"the result would be too large"));
    }
    // kustomize takes a missing value for null.
    let complete = json!({"op": op, "path": path, "from": written["from"], "value": written["value"]});
    let operation = match serde_json::from_value(complete).map_err(|error| fails(&error))? {
        // It also replaces a field that is missing.
        PatchOperation::Replace(replace) if object.pointer(path).is_none() => {
            PatchOperation::Add(AddOperation { path: replace.path, value: replace.value })
        }
        other => other,
    };
    json_patch::patch_unsafe(object, &[operation]).map_err(|error| fails(&error.kind))
}
