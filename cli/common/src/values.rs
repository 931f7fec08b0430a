//! Parsers for the values of flags.

use tidemill_client::v1;
use tidemill_types::units;

/// The value of a flag that takes a size.
pub fn size(value: &str) -> Result<bytesize::ByteSize, String> {
    units::parse_size(value).map(bytesize::ByteSize).map_err(|e| e.to_string())
}

/// The value of a flag that takes `KEY=VALUE`.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// The values of `--header` as the headers of a message.
pub fn headers(pairs: &[(String, String)]) -> Vec<v1::Header> {
    pairs
        .iter()
        .map(|(key, value)| v1::Header { key: key.clone(), value: Some(value.clone().into()) })
        .collect()
}

/// A warning for each value of the repeatable `flag` that looks like several `KEY=VALUE` pairs.
pub fn joined_pairs(flag: &str, pairs: &[(String, String)]) -> Vec<String> {
    pairs
        .iter()
        .filter(|(_, value)| value.split(',').skip(1).any(|rest| key_value(rest).is_ok()))
        .map(|(key, value)| {
            format!("{flag} gives {key:?} the single value {value:?}; repeat the flag for each pair")
        })
        .collect()
}

/// Splits settings at commas. A comma belongs to the value, which can be a list, unless another setting starts after it.
pub fn split_settings(text: &str, starts_setting: fn(&str) -> bool) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for part in text.split(',') {
        match all.last_mut().filter(|_| !starts_setting(part)) {
            Some(last) => last.extend([",", part]),
            None => all.push(part.to_owned()),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_comma_before_another_pair_is_reported() {
        for (text, warnings) in [("a=1,b=2", 1), ("a=1,2", 0), ("a=b=c", 0)] {
            assert_eq!(joined_pairs("--header", &[key_value(text).unwrap()]).len(), warnings, "{text}");
        }
    }
}
