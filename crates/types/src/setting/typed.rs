//! Reads values as people type them.

use super::Setting;
use crate::units::{Unit, ValueError, is_unlimited};

/// Parses a number with its unit, or "unlimited", which becomes -1.
///
/// # Errors
/// What is expected instead.
pub fn plain_limit(text: &str, parse: impl Fn(&str) -> Result<u64, ValueError>) -> Result<String, String> {
    if is_unlimited(text) {
        return Ok("-1".to_owned());
    }
    parse(text).map(|n| n.to_string()).map_err(|e| format!("{e}; use unlimited or -1 for no limit"))
}

/// Converts a duration or size to a plain number, and a word to its stored spelling. `setting` is that of `key`, if this version
/// knows it. The broker validates the rest.
///
/// # Errors
/// What is expected instead.
pub fn plain_value(setting: Option<&Setting>, key: &str, value: &str) -> Result<String, String> {
    let (value, words) = (value.trim(), setting.map(|setting| setting.values.words()).unwrap_or_default());
    match Unit::of_key(key).filter(|_| !value.is_empty()) {
        Some(unit) if setting.is_some_and(|setting| setting.values.allows_unlimited()) => {
            plain_limit(value, |text| unit.parse(text))
        }
        Some(unit) => unit.parse(value).map(|n| n.to_string()).map_err(|e| e.to_string()),
        None => {
            let spelled = value.split(',').map(|part| {
                words.iter().copied().find(|word| word.eq_ignore_ascii_case(part.trim())).unwrap_or(part)
            });
            Ok(spelled.collect::<Vec<_>>().join(","))
        }
    }
}
