//! `--from`.

use std::time::{SystemTime, UNIX_EPOCH};

use tidemill_client::Start;
use tidemill_types::units::parse_time;

/// Parses `earliest`, `latest`, an offset or a time. A plain number is an offset, so a Unix time needs a leading `@`;
/// other times may have one.
pub fn parse(text: &str) -> Result<Start, String> {
    parse_at(text, now_ms())
}

fn parse_at(text: &str, now_ms: i64) -> Result<Start, String> {
    let text = text.trim();
    match (text.to_ascii_lowercase().as_str(), text.parse::<i64>()) {
        ("earliest", _) => Ok(Start::Earliest),
        ("latest", _) => Ok(Start::Latest),
        (_, Ok(offset @ 0..)) => Ok(Start::Offset(offset)),
        (_, Ok(_)) => {
            Err("an offset cannot be negative, and a relative time needs a unit, such as -1h".to_owned())
        }
        (word, _) if !word.ends_with("now") && !word.contains(|c: char| c.is_ascii_digit()) => {
            Err("expected earliest, latest, an offset, or a time such as -1h or 2026-01-31T12:00:00Z"
                .to_owned())
        }
        _ => parse_time(text.strip_prefix('@').unwrap_or(text), now_ms)
            .map(Start::Timestamp)
            .map_err(|e| e.to_string()),
    }
}

/// This machine's clock, in milliseconds since 1970.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// The warning for an offset that no partition has reached, which is often a Unix time without its `@`.
pub fn past_the_end(offset: i64) -> String {
    let warning = format!("warning: offset {offset} is past the end of every partition");
    // As a time, a smaller number is in 1970, so following the hint would rewind to the start.
    if offset < 1_000_000_000 { warning } else { format!("{warning}; if it is a Unix time, write @{offset}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_offset_that_could_be_a_recent_time_gets_that_hint() {
        let hints =
            [999, 20_260_131, 1_769_817_600, 1_769_817_600_000].map(|n| past_the_end(n).contains('@'));
        assert_eq!(hints, [false, false, true, true]);
    }

    #[test]
    fn forms() {
        let start = |text: &str| parse_at(text, 10_000_000);
        assert_eq!(start("earliest"), Ok(Start::Earliest));
        assert_eq!(start("Latest"), Ok(Start::Latest));
        assert_eq!(start("17"), Ok(Start::Offset(17)));
        for (text, ms) in [
            ("@1700000000123", 1_700_000_000_123),
            ("@1970-01-02T00:00:01.5Z", 86_401_500),
            ("@1970-01-02T02:30:00+02:30", 86_400_000),
            ("1970-01-01T19:00:00-0500", 86_400_000),
            ("@1970-01-02", 86_400_000),
            ("1970-01-02", 86_400_000),
            ("-1h", 6_400_000),
            ("@-1h", 6_400_000),
            ("@now", 10_000_000),
            ("now", 10_000_000),
        ] {
            assert_eq!(start(text), Ok(Start::Timestamp(ms)), "{text}");
        }
        for bad in ["", "-1", "first", "@", "@x", "@1700000000", "@1970-01-02T00:00:01", "@é+00:00"] {
            assert!(start(bad).is_err(), "{bad}");
        }
    }
}
