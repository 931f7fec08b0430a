//! Points in time: RFC 3339, dates, Unix milliseconds, and times relative to now.

use jiff::{Timestamp, civil};

use super::{ValueError, parse_millis};

const DAY_MS: i64 = 86_400_000;

/// Parses a time into milliseconds since 1970: what [`parse_absolute_time`] accepts, `now`, or a time before
/// `now_ms` such as `-1h`.
///
/// # Errors
/// As [`parse_absolute_time`].
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, ValueError> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Ok(now_ms);
    }
    match text.strip_prefix('-') {
        Some(ago) => Ok(now_ms.saturating_sub_unsigned(parse_millis(ago)?).max(0)),
        None => parse_absolute_time(text),
    }
}

/// Parses RFC 3339, a date (midnight UTC) or Unix milliseconds into milliseconds since 1970.
///
/// # Errors
/// A time of day without a time zone, a time before 1970, or a number that is probably in another unit.
pub fn parse_absolute_time(text: &str) -> Result<i64, ValueError> {
    let text = text.trim();
    if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
        let ms = text.parse().map_err(|_| implausible(text))?;
        return check_unix_millis(ms).map(|()| ms);
    }
    let full = match text.strip_suffix("UTC") {
        Some(time) => format!("{}Z", time.trim_end()),
        None if text.len() == "2026-01-31".len() => format!("{text}T00:00:00Z"),
        None => text.to_owned(),
    };
    match full.parse::<Timestamp>().map(Timestamp::as_millisecond) {
        // The first hours of 1970 east of Greenwich are still in 1969 in UTC.
        Ok(ms) if ms > -DAY_MS => Ok(ms.max(0)),
        Ok(_) => Err(ValueError::new("expected a time in 1970 or later")),
        Err(_) if text.parse::<civil::DateTime>().is_ok() => {
            Err(ValueError::new("the time has no time zone; append Z for UTC, or an offset such as +01:00"))
        }
        Err(_) => {
            Err(ValueError::new("expected a time such as 2026-01-31T12:00:00Z or a date such as 2026-01-31"))
        }
    }
}

/// Checks that a Unix time is plausible as milliseconds. A time in another unit is off by decades, and would make a
/// truncation delete everything. Numbers below ten million pass: applications use them as synthetic timestamps.
///
/// # Errors
/// The message names the likely unit and the value in milliseconds.
pub fn check_unix_millis(time: i64) -> Result<(), ValueError> {
    let (unit, ms) = match time {
        0..10_000_000 | 100_000_000_000..10_000_000_000_000 => return Ok(()),
        100_000_000..10_000_000_000 => ("seconds", time * 1_000),
        100_000_000_000_000..10_000_000_000_000_000 => ("microseconds", time / 1_000),
        100_000_000_000_000_000.. => ("nanoseconds", time / 1_000_000),
        _ => return Err(implausible(time)),
    };
    let date = Timestamp::from_millisecond(ms).map_or_else(|_| String::new(), |t| format!(" ({t})"));
    Err(ValueError::new(format!("{time} looks like {unit}; a Unix time must be in milliseconds: {ms}{date}")))
}

fn implausible(time: impl std::fmt::Display) -> ValueError {
    ValueError::new(format!(
        "{time} is not a plausible Unix time in milliseconds (2026-01-31 is 1769817600000)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-31T12:00:00Z.
    const NOON: i64 = 1_769_860_800_000;

    #[test]
    fn usual_spellings_are_accepted() {
        for text in [
            "1769860800000",
            "2026-01-31T12:00:00Z",
            "2026-01-31t12:00:00.000z",
            "2026-01-31 12:00Z",
            "2026-01-31 12:00:00 UTC",
            "2026-01-31T12:00:00+0000",
            "2026-01-31T14:30:00+02:30",
            "-1h",
        ] {
            assert_eq!(parse_time(text, NOON + 3_600_000), Ok(NOON), "{text}");
        }
        assert_eq!(parse_time("2026-01-31", 0), Ok(NOON - DAY_MS / 2));
        assert_eq!(parse_time("now", NOON), Ok(NOON));
        assert_eq!(parse_time("0", NOON), Ok(0));
    }

    #[test]
    fn another_unit_is_named_with_the_right_value() {
        for (text, unit) in [
            ("1769860800", "like seconds"),
            ("1769860800000000", "like microseconds"),
            ("1769860800000000000", "like nanoseconds"),
        ] {
            let error = parse_time(text, NOON).unwrap_err().to_string();
            assert!(
                error.contains(unit) && error.ends_with("1769860800000 (2026-01-31T12:00:00Z)"),
                "{error}"
            );
        }
    }

    #[test]
    fn ambiguous_times_are_rejected() {
        for (text, why) in [
            ("2026-01-31T12:00:00", "no time zone"),
            ("20260131", "not a plausible"),
            ("20260131120000", "not a plausible"),
            ("99999999999999999999", "not a plausible"),
            ("01/02/2026", "expected a time"),
            ("2026-02-30", "expected a time"),
            ("1926-01-31", "1970 or later"),
            ("-5", "needs a unit"),
            ("", "expected a time"),
        ] {
            let error = parse_time(text, NOON).unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
