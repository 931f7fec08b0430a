//! Applies kustomize's two kinds of patches: partial objects, and lists of JSON Patch operations.

use serde_json::{Map, Value, json};

use super::glob;
use crate::manifest::kind::Kind;

/// Bytes of a value that an operation copies. Copying a value into itself doubles it.
const MAX_COPY_BYTES: usize = 1 << 20;

pub(super) struct Patch {
    target: Value,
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
            patches.push(Self { target, body });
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
        for (field, actual) in [
            ("kind", object["kind"].as_str().unwrap_or_default()),
            ("group", group),
            ("version", version),
            ("name", metadata["name"].as_str().unwrap_or_default()),
            ("namespace", metadata["namespace"].as_str().unwrap_or("default")),
        ] {
            if !wanted(field).map_or(Ok(true), |pattern| matches(pattern, actual))? {
                return Ok(false);
            }
        }
        let selected = |field: &str, entries: &str| {
            wanted(field).is_none_or(|selector| is_selected(selector, &metadata[entries]))
        };
        Ok(selected("labelSelector", "labels") && selected("annotationSelector", "annotations"))
    }
}

/// Targets are regular expressions. This covers alternatives, `.` and `.*`, and refuses the rest.
fn matches(pattern: &str, text: &str) -> Result<bool, String> {
    let plain =
        pattern.trim_start_matches('^').trim_end_matches('$').replace(".*", "\0").replace(".+", "?\0");
    let (start, rest) = plain.split_once('(').unwrap_or(("", &plain));
    let (choices, end) = rest.split_once(')').unwrap_or((rest, ""));
    let is_plain = |part: &str| !part.contains(['\\', '[', '{', '(', ')', '*', '+', '^', '$']);
    let has_option = pattern.contains('?') || start.contains('|') || end.contains('|');
    if has_option || ![start, choices, end].into_iter().all(is_plain) {
        return Err(format!(
            "the target {pattern:?} is too complex; only `|`, one group, `.`, `.*` and `.+` are supported"
        ));
    }
    let fits = |choice: &str| {
        glob::matches(&format!("{start}{choice}{end}").replace('.', "?").replace('\0', "*"), text)
    };
    Ok(choices.split('|').any(fits))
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

fn operate(object: &mut Value, operation: &Value) -> Result<(), String> {
    let [op, path, from] = ["op", "path", "from"].map(|field| operation[field].as_str().unwrap_or_default());
    let value = operation["value"].clone();
    let done = match op {
        "add" => add(object, path, value),
        "remove" => remove(object, path).map(drop),
        "replace" => {
            // kustomize also replaces a field that is missing.
            remove(object, path);
            add(object, path, value)
        }
        "move" => remove(object, from).and_then(|moved| add(object, path, moved)),
        "copy" if object.to_string().len() <= MAX_COPY_BYTES => {
            object.pointer(from).cloned().and_then(|copied| add(object, path, copied))
        }
        "test" => (object.pointer(path) == Some(&value)).then_some(()),
        _ => None,
    };
    done.ok_or_else(|| format!("the operation {op:?} fails at {path:?}"))
}

/// The map or list that holds `path`, and the key in it.
fn parent<'a>(object: &'a mut Value, path: &str) -> Option<(&'a mut Value, String)> {
    // Moving values into each other would nest them without a limit.
    const MAX_DEPTH: usize = 32;
    let (parent, key) = path.rsplit_once('/').filter(|_| path.matches('/').count() <= MAX_DEPTH)?;
    Some((object.pointer_mut(parent)?, key.replace("~1", "/").replace("~0", "~")))
}

fn add(object: &mut Value, path: &str, value: Value) -> Option<()> {
    match parent(object, path)? {
        (Value::Object(map), key) => drop(map.insert(key, value)),
        (Value::Array(list), key) if key == "-" => list.push(value),
        (Value::Array(list), key) => {
            let index = key.parse::<usize>().ok().filter(|index| *index <= list.len())?;
            list.insert(index, value);
        }
        _ => return None,
    }
    Some(())
}

fn remove(object: &mut Value, path: &str) -> Option<Value> {
    match parent(object, path)? {
        (Value::Object(map), key) => map.remove(&key),
        (Value::Array(list), key) => {
            let index = key.parse::<usize>().ok().filter(|index| *index < list.len())?;
            Some(list.remove(index))
        }
        _ => None,
    }
}
