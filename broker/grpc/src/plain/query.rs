//! The query parameters of a short form.

use std::str::FromStr;

use bytes::Bytes;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use tidemill_broker_core::{RequestError, quoted};
use tidemill_proto::v1;

/// The only parameter that may be repeated.
const HEADER: &str = "header";

/// Decoded parameters. A value can have any bytes.
pub(super) struct Query(Vec<(&'static str, Vec<u8>)>);

impl Query {
    /// Refuses parameters that are not `allowed`, so that a misspelled one is not ignored.
    pub(super) fn of(head: &Parts, allowed: &[&'static str]) -> Result<Self, RequestError> {
        let mut parsed = Self(Vec::new());
        for pair in head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (given, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(&name) = allowed.iter().find(|name| **name == given) else {
                let expected = format!("one of {}", allowed.join(", "));
                return Err(RequestError::invalid("query parameter", quoted(given), &expected));
            };
            if name != HEADER && parsed.get(name).is_some() {
                return Err(RequestError::invalid(name, "in the query", "at most one value"));
            }
            parsed.0.push((name, percent_decode_str(&value.replace('+', " ")).collect()));
        }
        Ok(parsed)
    }

    fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(given, _)| *given == name).map(|(_, value)| value.as_slice())
    }

    pub(super) fn bytes(&self, name: &str) -> Option<Bytes> {
        self.get(name).map(Bytes::copy_from_slice)
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<String>, RequestError> {
        self.parsed(name, "text in UTF-8")
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, RequestError> {
        self.parsed(name, "a whole number from 0")
    }

    fn parsed<T: FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>, RequestError> {
        let Some(value) = self.get(name) else { return Ok(None) };
        let parsed = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
        parsed.map(Some).ok_or_else(|| invalid(name, value, expected))
    }

    /// The record headers, which are given as `header=NAME:VALUE`.
    pub(super) fn headers(&self) -> Result<Vec<v1::Header>, RequestError> {
        let header = |text: &[u8]| {
            let colon = text.iter().position(|byte| *byte == b':')?;
            let key = str::from_utf8(&text[..colon]).ok()?.to_owned();
            Some(v1::Header { key, value: Some(Bytes::copy_from_slice(&text[colon + 1..])) })
        };
        let given = self.0.iter().filter(|(name, _)| *name == HEADER);
        given.map(|(_, text)| header(text).ok_or_else(|| invalid(HEADER, text, "NAME:VALUE"))).collect()
    }
}

fn invalid(name: &str, value: &[u8], expected: &str) -> RequestError {
    RequestError::invalid(name, quoted(&String::from_utf8_lossy(value)), expected)
}
