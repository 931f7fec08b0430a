//! A record as a JSON object, in the form that `consume -o json` prints.

use std::{borrow::Cow, fmt};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{
    Deserialize, Deserializer,
    de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};
use tidemill_cli_common::error::json_reason;

use super::parsed::Parsed;

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Object<'a> {
    #[serde(borrow)]
    key: Option<Field<'a>>,
    #[serde(borrow)]
    value: Option<Field<'a>>,
    headers: Option<Headers>,
    #[serde(default, deserialize_with = "timestamp")]
    timestamp: Option<i64>,
    partition: Option<u32>,
    /// What a reader adds and a writer cannot choose.
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "appendTime")]
    _append_time: Option<IgnoredAny>,
}

/// `null` is how `consume` prints a record without a timestamp. Only an absent field means "now".
fn timestamp<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    Option::deserialize(deserializer).map(|ms| ms.or(Some(NO_TIMESTAMP)))
}

/// A key or value. A derived implementation would also read `["aGk="]` as `{"base64": "aGk="}`.
struct Field<'a>(Cow<'a, [u8]>);

impl<'de: 'a, 'a> Deserialize<'de> for Field<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FieldVisitor).map(Field)
    }
}

struct FieldVisitor;

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = Cow<'de, [u8]>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, null or {\"base64\": \"...\"}")
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(text.as_bytes()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(text.as_bytes().to_vec()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Encoded {
            base64: String,
        }
        let encoded = Encoded::deserialize(MapAccessDeserializer::new(map))?;
        STANDARD.decode(encoded.base64).map(Cow::Owned).map_err(|_| de::Error::custom("invalid base64"))
    }
}

/// Headers in their given order, duplicates included.
struct Headers(Vec<(String, Option<Vec<u8>>)>);

impl<'de> Deserialize<'de> for Headers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Headers {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("headers as an object or as an array of {\"key\", \"value\"}")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = map.next_entry::<String, Option<Field<'de>>>()? {
            self.0.push((key, value.map(|field| field.0.into_owned())));
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut seq: A) -> Result<Self, A::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields, expecting = "a header as {\"key\", \"value\"}")]
        struct Header<'a> {
            key: String,
            #[serde(borrow)]
            value: Option<Field<'a>>,
        }
        while let Some(header) = seq.next_element::<Header<'de>>()? {
            self.0.push((header.key, header.value.map(|field| field.0.into_owned())));
        }
        Ok(self)
    }
}

/// Reads an object.
pub(super) fn parse(line: &[u8]) -> Result<Parsed<'_>, String> {
    parse_fields(line).or_else(|why| {
        let value = super::object_value::find(line).ok_or(why)?;
        // An empty string of the same length keeps the columns in error messages right.
        let mut rest = line.to_vec();
        rest[value.clone()].fill(b' ');
        rest[value.start..value.start + 2].fill(b'"');
        let Parsed { key, headers, timestamp, partition, .. } = parse_fields(&rest)?;
        let key = key.map(|key| Cow::Owned(key.into_owned()));
        Ok(Parsed { key, value: Some(Cow::Borrowed(&line[value])), headers, timestamp, partition })
    })
}

fn parse_fields(line: &[u8]) -> Result<Parsed<'_>, String> {
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err("expected one JSON object per line (`jq -c '.[]'` converts an array)".to_owned());
    }
    let object: Object<'_> = serde_json::from_slice(line).map_err(|e| {
        let hint =
            if e.is_eof() { "; each object must be on a single line (`jq -c .` converts it)" } else { "" };
        format!("{} at column {}{hint}", json_reason(&e), e.column())
    })?;
    Ok(Parsed {
        key: object.key.map(|field| field.0),
        value: object.value.map(|field| field.0),
        headers: object.headers.map_or_else(Vec::new, |headers| headers.0),
        timestamp: object.timestamp,
        partition: object.partition,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_fields() {
        let line = br#"{"key":"k","value":{"base64":"AP8="},"headers":[{"key":"a","value":"1"},{"key":"a","value":null}],
            "timestamp":5,"partition":2,"topic":"x","offset":9,"appendTime":7}"#;
        let p = parse(line).unwrap();
        assert_eq!(p.key.as_deref(), Some(&b"k"[..]));
        assert_eq!(p.value.as_deref(), Some(&b"\x00\xff"[..]));
        assert_eq!(p.headers, [("a".into(), Some(b"1".to_vec())), ("a".into(), None)]);
        assert_eq!((p.timestamp, p.partition), (Some(5), Some(2)));
    }

    #[test]
    fn short_forms() {
        let p = parse(br#"{"value":"a\nb","headers":{"h":"v"}}"#).unwrap();
        assert_eq!((p.key, p.value.as_deref()), (None, Some(&b"a\nb"[..])));
        assert_eq!(p.headers, [("h".into(), Some(b"v".to_vec()))]);
        assert_eq!(parse(br#"{"value":null}"#).unwrap(), Parsed::default());
    }

    #[test]
    fn nothing_is_reordered_or_filled_in() {
        let p = parse(br#"{"headers":{"b":"1","a":"2","b":"3"},"timestamp":null}"#).unwrap();
        let header = |key: &str, value: &str| (key.to_owned(), Some(value.as_bytes().to_vec()));
        assert_eq!(p.headers, [header("b", "1"), header("a", "2"), header("b", "3")]);
        assert_eq!(p.timestamp, Some(NO_TIMESTAMP));
    }

    #[test]
    fn what_is_refused() {
        for (line, why) in [
            (&b"{"[..], "on a single line"),
            (b"{\"value\":[\"aGk=\"]}", "expected a string, null or"),
            (b"{\"value\":\"a\",\"value\":\"b\"}", "duplicate field"),
            (b"{\"value\":1}", "expected a string, null or"),
            (b"{\"valeu\":\"x\"}", "unknown field `valeu`"),
            (b"{\"value\":{\"base64\":\"?\"}}", "base64"),
            (b"{\"headers\":3}", "expected headers"),
            (b"{\"partition\":-1}", "a whole number"),
            (b"{\"value\":\"\xff\"}", "UTF-8"),
            (b"[\"k\",\"v\"]", "one JSON object"),
        ] {
            let e = parse(line).unwrap_err();
            assert!(e.contains(why) && !e.contains("at line"), "{}: {e}", String::from_utf8_lossy(line));
        }
    }
}
