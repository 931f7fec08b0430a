//! A JSON object as the value of a `--json` record. Its bytes are stored as written, so no number or key order changes.

use std::{collections::BTreeMap, ops::Range};

use serde::de::{DeserializeOwned, IgnoredAny};

/// Where the `value` field of `line` is, if it is an object. An object with a `base64` key is binary data instead.
pub(super) fn find(line: &[u8]) -> Option<Range<usize>> {
    let mut at = after(line, 0, b'{')?;
    loop {
        let (key, end) = token::<String>(line, at)?;
        let start = after(line, end, b':')?;
        if key == "value" {
            let (fields, end) = token::<BTreeMap<String, IgnoredAny>>(line, start)?;
            return (!fields.contains_key("base64")).then_some(start..end);
        }
        at = after(line, token::<IgnoredAny>(line, start)?.1, b',')?;
    }
}

/// A member of an object, as it is written.
pub(super) struct Member<'a> {
    pub(super) name: String,
    pub(super) value: &'a [u8],
    /// The name, the colon and the value.
    pub(super) text: &'a [u8],
}

/// The members of `line`, if it is one object.
pub(super) fn members(line: &[u8]) -> Option<Vec<Member<'_>>> {
    let (mut at, mut members) = (after(line, 0, b'{')?, Vec::new());
    while after(line, at, b'}') != Some(line.len()) {
        let first = if members.is_empty() { at } else { after(line, at, b',')? };
        let (name, end) = token::<String>(line, first)?;
        let start = after(line, end, b':')?;
        at = token::<IgnoredAny>(line, start)?.1;
        members.push(Member { name, value: &line[start..at], text: &line[first..at] });
    }
    Some(members)
}

/// The position after `byte` and the white space around it.
fn after(line: &[u8], at: usize, byte: u8) -> Option<usize> {
    Some(line.len() - line[at..].trim_ascii_start().strip_prefix(&[byte])?.trim_ascii_start().len())
}

/// The JSON value at `at`, and the position after it.
fn token<T: DeserializeOwned>(line: &[u8], at: usize) -> Option<(T, usize)> {
    let mut values = serde_json::Deserializer::from_slice(&line[at..]).into_iter();
    let value = values.next()?.ok()?;
    Some((value, at + values.byte_offset()))
}
