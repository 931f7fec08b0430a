//! The types of `google.protobuf` that have their own JSON forms.

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};

/// The key of an `Any`'s type URL.
pub(super) const ANY_TYPE: &str = "@type";
/// The key of an `Any`'s content in base64, if the schema does not import its type. The standard has no form for that.
pub(super) const ANY_BYTES: &str = "@bytes";

pub(super) const TIMESTAMP_FORM: &str = r#"a time in the years 1 to 9999, such as "2030-01-31T12:00:00Z""#;
pub(super) const DURATION_FORM: &str = r#"a duration of at most 10,000 years, such as "1.5s""#;

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
const MAX_DURATION_SECONDS: u64 = 315_576_000_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// A message that is written as its only field: `Struct`, `ListValue`, `Int32Value` and the like.
    Wrapper,
}

impl WellKnown {
    /// A reference cannot replace these files, so the codecs can rely on their fields.
    pub(super) fn of(file: &str, message: &str) -> Option<Self> {
        Some(match (file.strip_prefix("google/protobuf/")?, message) {
            ("any.proto", _) => Self::Any,
            ("duration.proto", _) => Self::Duration,
            ("field_mask.proto", _) => Self::FieldMask,
            ("timestamp.proto", _) => Self::Timestamp,
            ("struct.proto", "Value") => Self::Value,
            ("struct.proto", "Struct" | "ListValue") | ("wrappers.proto", _) => Self::Wrapper,
            _ => return None,
        })
    }
}

/// The name of the message in a type URL.
pub(super) fn type_name(url: &str) -> &str {
    url.rsplit_once('/').map_or(url, |(_, name)| name)
}

pub(super) fn print_timestamp(seconds: i64, nanos: i32) -> Option<String> {
    if !TIMESTAMP_SECONDS.contains(&seconds) {
        return None;
    }
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    Some(format!("{time}{}Z", print_fraction(nanos.try_into().ok()?)?))
}

/// Reads RFC 3339. `jiff::Timestamp` lacks the last day of the year 9999, which is a common value for "never".
pub(super) fn parse_timestamp(text: &str) -> Option<(i64, i32)> {
    let (local, offset) = match text.strip_suffix('Z') {
        Some(local) => (local, 0),
        None => {
            let (local, zone) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
            let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_once(':')?;
            let hours = digits(hours).filter(|hours| *hours < 24)?;
            let offset = hours * 3600 + digits(minutes).filter(|minutes| *minutes < 60)? * 60;
            (local, if zone.starts_with('-') { -offset } else { offset })
        }
    };
    let (whole, nanos) = split_fraction(local)?;
    if !whole.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"0000-00-00T00:00:00")
    {
        return None;
    }
    let seconds = whole.parse::<DateTime>().ok()?.duration_since(EPOCH).as_secs() - offset;
    TIMESTAMP_SECONDS.contains(&seconds).then_some((seconds, nanos))
}

pub(super) fn print_duration(seconds: i64, nanos: i32) -> Option<String> {
    if seconds.unsigned_abs() > MAX_DURATION_SECONDS || seconds.signum() * i64::from(nanos) < 0 {
        return None;
    }
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    Some(format!("{sign}{}{}s", seconds.unsigned_abs(), print_fraction(nanos.unsigned_abs())?))
}

pub(super) fn parse_duration(text: &str) -> Option<(i64, i32)> {
    let (whole, nanos) = split_fraction(text.strip_prefix('-').unwrap_or(text).strip_suffix('s')?)?;
    let seconds = digits(whole).filter(|seconds| seconds.unsigned_abs() <= MAX_DURATION_SECONDS)?;
    Some(if text.starts_with('-') { (-seconds, -nanos) } else { (seconds, nanos) })
}

/// A fraction has 0, 3, 6 or 9 digits.
fn print_fraction(nanos: u32) -> Option<String> {
    (nanos < 1_000_000_000)
        .then(|| format!(".{nanos:09}").trim_end_matches("000").trim_end_matches('.').to_owned())
}

fn split_fraction(text: &str) -> Option<(&str, i32)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let scale = 10_i64.pow(9_u32.checked_sub(fraction.len().try_into().ok()?)?);
    Some((whole, (digits(fraction)? * scale).try_into().ok()?))
}

fn digits(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// A path of a field mask in camel case, if that can be reversed.
pub(super) fn print_path(path: &str) -> Option<String> {
    let mut printed = String::new();
    let mut characters = path.chars();
    while let Some(character) = characters.next() {
        printed.push(match character {
            '_' => characters.next().filter(char::is_ascii_lowercase)?.to_ascii_uppercase(),
            ',' | 'A'..='Z' => return None,
            other => other,
        });
    }
    (!printed.is_empty()).then_some(printed)
}

pub(super) fn parse_path(text: &str) -> Option<String> {
    let mut path = String::new();
    for character in text.chars() {
        match character {
            '_' => return None,
            'A'..='Z' => path.extend(['_', character.to_ascii_lowercase()]),
            other => path.push(other),
        }
    }
    (!path.is_empty()).then_some(path)
}
