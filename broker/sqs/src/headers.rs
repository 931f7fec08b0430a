//! Stores a message's attributes as record headers. `docs/reference/sqs.md` describes the format.
//!
//! An attribute is a header with the same name and the raw value, so that it means the same to gRPC clients. The names of the
//! other headers contain a colon, which no attribute name does.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidemill_broker_core::api::Header;

use crate::{
    limits::is_xml_text,
    message_attributes::{Attribute, Attributes, base_type, check_name},
};

/// Followed by an attribute's name: its type, unless that is `String`.
const TYPE: &str = "sqs:type:";
/// Followed by the name of an attribute that begins with [`RESERVED`]: its value.
const ESCAPED: &str = "sqs:attribute:";
/// The system attribute `AWSTraceHeader`.
pub(crate) const TRACE: &str = "sqs:trace";
/// The core reserves header names with this prefix.
const RESERVED: &str = "tidemill-";

pub(crate) fn encode(attributes: Attributes, trace: Option<Bytes>) -> Vec<Header> {
    let header = |key: String, value: Bytes| Header { key, value: Some(value) };
    let mut headers = Vec::new();
    for (name, Attribute { data_type, value }) in attributes.0 {
        if data_type != "String" {
            headers.push(header(format!("{TYPE}{name}"), data_type.into()));
        }
        headers
            .push(header(if name.starts_with(RESERVED) { format!("{ESCAPED}{name}") } else { name }, value));
    }
    headers.extend(trace.map(|trace| header(TRACE.to_owned(), trace)));
    headers
}

/// Removes what [`encode`] has stored for the attributes.
pub(crate) fn remove_attributes(headers: &mut Vec<Header>) {
    headers.retain(|header| header.key == TRACE || header.key.starts_with(RESERVED));
}

/// The attributes and the trace header of any record. Headers that cannot be attributes are left out.
pub(crate) fn decode(headers: Vec<Header>) -> (Attributes, Option<String>) {
    let present = |h: Header| Some((h.key, h.value.filter(|value| !value.is_empty())?));
    let headers: BTreeMap<String, Bytes> = headers.into_iter().filter_map(present).collect();
    let text = |key: &str| headers.get(key).and_then(|value| as_text(value));
    let attribute = |(key, value): (&String, &Bytes)| {
        let name = key.strip_prefix(ESCAPED).unwrap_or(key);
        check_name(name).ok()?;
        let declared = text(&format!("{TYPE}{name}")).filter(|data_type| base_type(data_type).is_some());
        let data_type = match declared.unwrap_or("String") {
            data_type if data_type.starts_with("Binary") || as_text(value).is_some() => data_type,
            _ => "Binary",
        };
        Some((name.to_owned(), Attribute { data_type: data_type.to_owned(), value: value.clone() }))
    };
    (Attributes(headers.iter().filter_map(attribute).collect()), text(TRACE).map(str::to_owned))
}

/// `bytes` as a string, if SQS can carry them as one.
pub(crate) fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| is_xml_text(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attributes(items: &[(&str, &str, &'static [u8])]) -> Attributes {
        let entry = |&(name, data_type, value): &(&str, &str, &'static [u8])| {
            (name.to_owned(), Attribute { data_type: data_type.to_owned(), value: value.into() })
        };
        Attributes(items.iter().map(entry).collect())
    }

    fn headers(items: &[(&str, &'static [u8])]) -> Vec<Header> {
        items.iter().map(|&(key, value)| Header { key: key.to_owned(), value: Some(value.into()) }).collect()
    }

    #[test]
    fn the_stored_form_is_stable_and_reversible() {
        let sent =
            attributes(&[("a", "String", b"x"), ("b", "Binary.gif", b"y"), ("tidemill-n", "Number", b"1")]);
        let stored = headers(&[
            ("a", b"x"),
            ("sqs:type:b", b"Binary.gif"),
            ("b", b"y"),
            ("sqs:type:tidemill-n", b"Number"),
            ("sqs:attribute:tidemill-n", b"1"),
            ("sqs:trace", b"Root=1"),
        ]);
        assert_eq!(encode(sent.clone(), Some("Root=1".into())), stored);
        assert_eq!(decode(stored), (sent, Some("Root=1".to_owned())));
    }

    #[test]
    fn other_producers_headers_become_valid_attributes() {
        let stored =
            headers(&[("a", b"\xff"), ("a b", b"x"), ("empty", b""), ("c", b"1"), ("sqs:type:c", b"?")]);
        assert_eq!(decode(stored).0, attributes(&[("a", "Binary", b"\xff"), ("c", "String", b"1")]));
    }
}
