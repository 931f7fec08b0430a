//! Parsers for the values of flags.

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
