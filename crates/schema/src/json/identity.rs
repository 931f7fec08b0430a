//! A form of a JSON schema in which a referenced document, or a part of one, stands in the place of its `$ref`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::document::Documents;
use crate::limits::MAX_TOTAL_BYTES;
use crate::{Reference, SchemaError};

/// The values that are copied. A schema is copied for each `$ref` to it.
const MAX_VALUES: usize = 150_000;
/// The nesting of the result, which is the limit of one document. It also ends a recursive schema.
const MAX_NESTING: usize = 128;

pub(crate) fn identity(definition: &str, references: &[Reference<'_>]) -> Result<String, SchemaError> {
    let mut documents = Documents::default();
    let own = documents.read(definition)?;
    let mut others = BTreeMap::new();
    for reference in references {
        others.insert(reference.name, documents.read(reference.definition)?);
    }
    let with_others =
        |text: String| others.iter().fold(text, |all, (name, other)| format!("{all}\n{name:?} {other}"));
    let mut root = own.clone();
    if Inliner::new(own.get("$schema"), &others).inline(&mut root, None, 0).is_none() {
        return Ok(with_others(own.to_string()));
    }
    let text = root.to_string();
    if text.contains(r#""$ref":"#) || text.contains(r#""$dynamicRef":"#) {
        // What is left may lead into any of the documents.
        let is_external = text.split(r#"ef":""#).skip(1).any(|target| !target.starts_with('#'));
        return Ok(if is_external { with_others(text) } else { text });
    }
    let draft = root.get("$schema").cloned();
    for child in subschemas(&mut root) {
        remove_headings(child, draft.as_ref());
    }
    Ok(root.to_string())
}

/// Leaves out the keywords that hold data, in which `$id` and `$ref` have no meaning.
fn subschemas(value: &mut Value) -> Vec<&mut Value> {
    let members = match value {
        Value::Array(items) => return items.iter_mut().collect(),
        Value::Object(members) => members,
        _ => return Vec::new(),
    };
    let mut found = Vec::new();
    for (key, member) in members {
        match key.as_str() {
            "const" | "enum" | "default" | "examples" => {}
            "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies"
            | "dependentSchemas" => {
                found.extend(member.as_object_mut().into_iter().flat_map(serde_json::Map::values_mut));
            }
            _ => found.push(member),
        }
    }
    found
}

/// Removes what only says that a schema was a file of its own, which matters only to a `$ref`.
fn remove_headings(value: &mut Value, draft: Option<&Value>) {
    if let Value::Object(members) = value {
        members.retain(|key, member| match key.as_str() {
            "$id" => !member.is_string(),
            "$schema" => Some(&*member) != draft,
            _ => true,
        });
    }
    for child in subschemas(value) {
        remove_headings(child, draft);
    }
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) => items.iter().map(count).sum::<usize>(),
        Value::Object(members) => members.values().map(count).sum::<usize>(),
        _ => 0,
    }
}

#[derive(Clone, Copy)]
struct Document<'a> {
    value: &'a Value,
    /// Whether its parts mean the same without it. Its draft, or an `$id` inside it, can change their meaning.
    is_divisible: bool,
}

struct Inliner<'a> {
    /// By the name of the reference, and by `$id`.
    documents: BTreeMap<&'a str, Document<'a>>,
    values: usize,
    bytes: usize,
}

impl<'a> Inliner<'a> {
    fn new(draft: Option<&Value>, others: &'a BTreeMap<&'a str, Value>) -> Self {
        let mut documents = BTreeMap::new();
        for (&name, value) in others {
            let mut members = value.as_object().into_iter().flat_map(serde_json::Map::values);
            let is_divisible = value.get("$schema").is_none_or(|own| Some(own) == draft)
                && !members.any(|member| member.to_string().contains(r#"id":""#));
            let document = Document { value, is_divisible };
            documents.insert(split(name).0, document);
            if let Some(id) = value.get("$id").and_then(Value::as_str) {
                documents.entry(split(id).0).or_insert(document);
            }
        }
        Self { documents, values: 0, bytes: 0 }
    }

    /// The target of a schema that has only a `$ref`. The outermost document keeps the pointers into itself.
    fn target(&self, value: &Value, within: Option<Document<'a>>) -> Option<(&'a Value, Document<'a>)> {
        let only = value.as_object().filter(|members| members.len() == 1)?;
        let (name, pointer) = split(only.get("$ref")?.as_str()?);
        let document = if name.is_empty() { within? } else { *self.documents.get(name)? };
        let is_whole = !name.is_empty() && pointer.is_empty();
        let target = document.value.pointer(pointer).filter(|_| is_whole || document.is_divisible)?;
        Some((target, document))
    }

    /// `within` is the referenced document that `value` comes from. Fails at a limit, and if a `$ref` of such a document would
    /// remain, because that could mean something else in its new place.
    fn inline(&mut self, value: &mut Value, within: Option<Document<'a>>, depth: usize) -> Option<()> {
        if let Some((target, document)) = self.target(value, within) {
            self.values += count(target);
            self.bytes += target.to_string().len();
            if self.values > MAX_VALUES || self.bytes > MAX_TOTAL_BYTES || depth > MAX_NESTING {
                return None;
            }
            value.clone_from(target);
            return self.inline(value, Some(document), depth + 1);
        }
        if within.is_some() && value.get("$ref").is_some() {
            return None;
        }
        subschemas(value).into_iter().try_for_each(|child| self.inline(child, within, depth + 1))
    }
}

/// The name of a document, and the fragment.
fn split(url: &str) -> (&str, &str) {
    let (name, fragment) = super::parse::split_fragment(url);
    (name.trim_start_matches("./"), fragment)
}
