//! Splits a file into objects: YAML documents, JSON values in a row, arrays, and `kind: List`.

use serde::de::IgnoredAny;
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;
use tidemill_runtime::config::yaml_reason;

const NOT_AN_OBJECT: &str = "expected an object with apiVersion, kind, metadata and spec";
/// Maps, lists and scalars of one document.
const MAX_NODES: usize = 2_000_000;

/// An object or the reason why it cannot be read, with its place in the file.
pub type Found = (String, Result<Value, String>);

/// Every object of the file. A syntax error ends the file.
pub fn split(file: &str, text: &str) -> Vec<Found> {
    split_with(file, text, DuplicateKeyPolicy::Error)
}

/// As [`split`], but the last of repeated keys counts. That is how `kubectl` has applied such a file.
pub fn split_like_kubectl(file: &str, text: &str) -> Vec<Found> {
    split_with(file, text, DuplicateKeyPolicy::LastWins)
}

fn split_with(file: &str, text: &str, repeated: DuplicateKeyPolicy) -> Vec<Found> {
    let mut found = Vec::new();
    let mut number = 0;
    for part in json_values(text).unwrap_or_else(|| vec![text]) {
        // One List may have all objects, and all of them may use one anchor. What aliases expand to keeps its own limit.
        let budget = serde_saphyr::budget! {
            enforce_alias_anchor_ratio: false,
            max_aliases: MAX_NODES,
            max_merge_keys: MAX_NODES,
            max_nodes: MAX_NODES,
            max_events: 2 * MAX_NODES,
        };
        let options = serde_saphyr::options! { budget: budget, duplicate_keys: repeated };
        for document in serde_saphyr::read_with_options::<_, Value>(&mut part.as_bytes(), options) {
            number += 1;
            let at = format!("{file} document {number}");
            match document {
                Ok(Value::Null) => {}
                Ok(Value::String(_)) => found.push((at, Err(NOT_AN_OBJECT.to_owned() + &pasted_space(text)))),
                Ok(value) => flatten(at, value, &mut found),
                Err(e) => {
                    found.push((at, Err(yaml_reason(&e) + &pasted_space(text))));
                    return found;
                }
            }
        }
    }
    found
}

/// Text copied from a web page often has no-break spaces, which look like spaces but are not YAML whitespace.
fn pasted_space(text: &str) -> String {
    let line = text.lines().position(|line| line.contains('\u{a0}'));
    line.map_or_else(String::new, |index| format!("; line {} contains a no-break space (U+00A0)", index + 1))
}

/// The values of a JSON stream such as `jq '.items[]'` prints. They are still parsed as YAML, which rejects duplicate keys.
fn json_values(text: &str) -> Option<Vec<&str>> {
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut values, mut start) = (Vec::new(), 0);
    while let Some(value) = stream.next() {
        value.ok()?;
        values.push(text.get(start..stream.byte_offset())?);
        start = stream.byte_offset();
    }
    Some(values)
}

/// `tidemill get` prints an array, and `kubectl get` prints a List.
fn flatten(at: String, mut value: Value, found: &mut Vec<Found>) {
    // Some kinds of other projects end in List too, such as an allow list.
    let is_resource = value.get("spec").is_some() && value.get("items").is_none();
    let is_list = value["kind"].as_str().is_some_and(|kind| kind.ends_with("List")) && !is_resource;
    if let Some(list) = value.as_object_mut().filter(|_| is_list) {
        let items = list.remove("items").filter(Value::is_array);
        let unknown = list.keys().find(|key| !["apiVersion", "kind", "metadata"].contains(&key.as_str()));
        value = match (items, unknown) {
            (Some(items), None) => items,
            (None, _) => {
                return found
                    .push((at, Err("items: expected a list; start each item with \"- \"".to_owned())));
            }
            (_, Some(key)) => return found.push((at, Err(format!("{key}: unknown field in a List")))),
        };
    }
    match value {
        Value::Array(items) => {
            for (index, item) in items.into_iter().enumerate() {
                flatten(format!("{at} item {}", index + 1), item, found);
            }
        }
        Value::Object(_) => found.push((at, Ok(value))),
        _ => found.push((at, Err(NOT_AN_OBJECT.to_owned()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(text: &str) -> Result<Vec<Value>, String> {
        split("f", text).into_iter().map(|(_, object)| Ok(object?["kind"].clone())).collect()
    }

    #[test]
    fn every_container_gives_the_same_objects() {
        for text in [
            "kind: A\n---\nkind: B\n",
            "- kind: A\n- kind: B\n",
            "kind: List\nitems:\n- kind: A\n- kind: B\n",
            "{\"kind\": \"A\"}\n{\n\t\"kind\": \"B\"\n}\n",
            "[{\"kind\": \"A\"}, {\"kind\": \"B\"}]",
        ] {
            assert_eq!(kinds(text).unwrap(), ["A", "B"], "{text}");
        }
    }

    #[test]
    fn a_no_break_space_is_named_as_a_likely_cause() {
        for text in ["apiVersion:\u{a0}v1\nkind: A\n", "apiVersion:\u{a0}v1\nkind:\u{a0}A\n"] {
            let (_, last) = split("f", text).pop().unwrap();
            assert!(last.unwrap_err().ends_with("line 1 contains a no-break space (U+00A0)"));
        }
    }

    #[test]
    fn nothing_is_skipped_silently() {
        for (text, why) in [
            ("kind: List\nitems:\n  kind: A\n", "expected a list"),
            ("kind: List\nitem: []\n", "expected a list"),
            ("kind: List\nitems: []\nspec: {}\n", "spec: unknown field"),
            ("kind: A\nkind: B\n", "duplicate"),
            ("{\"kind\": \"A\", \"kind\": \"B\"}", "duplicate"),
            ("some text\n", "expected an object"),
        ] {
            let error = kinds(text).unwrap_err();
            assert!(error.contains(why) && !error.contains("Options"), "{text}: {error}");
        }
    }
}
