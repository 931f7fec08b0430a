//! Durations such as `250ms`, `1h30m` and `7 days`.

use std::time::Duration;

use super::ValueError;

/// Longest duration. Adding it to a clock reading cannot overflow, and its milliseconds fit an `i64`.
const MAX: Duration = Duration::from_millis(i64::MAX.unsigned_abs());

/// Parses one or more numbers with units. `m` is minutes and `M` is months.
///
/// # Errors
/// A missing or unknown unit, a negative value, or more than 2^63 ms.
pub fn parse_duration(text: &str) -> Result<Duration, ValueError> {
    let text = text.trim();
    // Lower case is the second choice: `1M` stays a month, and `1H30M` is an hour and a half.
    match humantime::parse_duration(text).or_else(|_| humantime::parse_duration(&text.to_lowercase())) {
        Ok(duration) if duration <= MAX => Ok(duration),
        Ok(_) | Err(humantime::DurationError::NumberOverflow) => {
            Err(ValueError::new("the duration is out of range; expected one such as 500ms, 30s, 1h30m or 7d"))
        }
        Err(_) if text.parse::<u64>().is_ok() => {
            Err(ValueError::new(format!("a duration needs a unit, such as {text}ms, {text}s or {text}h")))
        }
        Err(_) => Err(ValueError::new("expected a duration such as 500ms, 30s, 1h30m or 7d")),
    }
}

/// Parses a duration into milliseconds.
///
/// # Errors
/// As [`parse_duration`], and a fraction of a millisecond.
pub fn parse_millis(text: &str) -> Result<u64, ValueError> {
    let duration = parse_duration(text)?;
    u64::try_from(duration.as_millis())
        .ok()
        .filter(|ms| Duration::from_millis(*ms) == duration)
        .ok_or_else(|| ValueError::new("expected a whole number of milliseconds"))
}

/// Formats milliseconds in the largest unit that is exact, such as `7d` or `1500ms`.
#[must_use]
pub fn format_millis(ms: u64) -> String {
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)]
        .into_iter()
        .find(|(_, factor)| ms > 0 && ms.is_multiple_of(*factor))
        .map_or_else(|| format!("{ms}ms"), |(unit, factor)| format!("{}{unit}", ms / factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_spellings_are_accepted() {
        for text in ["90m", "1h30m", "1h 30m", "1.5h", "1H30M", " 90 minutes ", "5400000ms"] {
            assert_eq!(parse_millis(text), Ok(5_400_000), "{text}");
        }
        assert_eq!(parse_millis("7D"), parse_millis("1w"));
        assert_eq!(parse_millis("1M"), parse_millis("1month"));
    }

    #[test]
    fn errors_say_what_is_expected() {
        for (text, why) in [
            ("30", "needs a unit"),
            ("soon", "expected a duration"),
            ("-1h", "expected a duration"),
            ("", "expected a duration"),
            ("1500us", "whole number"),
            ("99999999999w", "out of range"),
        ] {
            let error = parse_millis(text).unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn formatting_is_exact() {
        for (ms, text) in [(0, "0ms"), (1_500, "1500ms"), (90_000, "90s"), (2_592_000_000, "30d")] {
            assert_eq!((format_millis(ms).as_str(), parse_millis(text)), (text, Ok(ms)));
        }
    }
}
