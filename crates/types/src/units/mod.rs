//! Parsers for the values that users type. Flags, manifests and configuration files share them, so a spelling
//! that works in one place works in all.

mod duration;
mod size;
mod time;

use std::net::SocketAddr;

pub use duration::{format_millis, parse_duration, parse_millis};
pub use size::{format_size, parse_size};
pub use time::{check_unix_millis, parse_absolute_time, parse_time};

/// Why a value was rejected. The message says what is expected; the caller names the field and the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ValueError(String);

impl ValueError {
    fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

/// What the number of a configuration key counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Milliseconds.
    Millis,
    /// Bytes, or bytes per second.
    Bytes,
}

impl Unit {
    /// The unit that a key's name states, as in `roll-ms`, `retention.bytes` or `scrub-bytes-per-second`.
    #[must_use]
    pub fn of_key(key: &str) -> Option<Self> {
        match key.strip_suffix("-per-second").unwrap_or(key).rsplit(['-', '.']).next() {
            Some("ms") => Some(Self::Millis),
            Some("bytes") => Some(Self::Bytes),
            _ => None,
        }
    }

    /// Parses a plain number in this unit, or a duration or size with a unit of its own.
    ///
    /// # Errors
    /// The text is neither.
    pub fn parse(self, text: &str) -> Result<u64, ValueError> {
        match (text.trim().parse(), self) {
            (Ok(number), _) => Ok(number),
            (Err(_), Self::Millis) => parse_millis(text),
            (Err(_), Self::Bytes) => parse_size(text),
        }
    }

    /// The shortest exact spelling of `number`.
    #[must_use]
    pub fn format(self, number: u64) -> String {
        match self {
            Self::Millis => format_millis(number),
            Self::Bytes => format_size(number),
        }
    }
}

/// Whether the text means "no limit": `unlimited` in any case, or `-1`.
#[must_use]
pub fn is_unlimited(text: &str) -> bool {
    let text = text.trim();
    text == "-1" || text.eq_ignore_ascii_case("unlimited")
}

/// Parses an address to listen on: `IP:PORT` or `localhost:PORT`.
///
/// # Errors
/// Anything else. Other host names are not resolved, because they can stand for several addresses.
pub fn parse_listen_address(text: &str) -> Result<SocketAddr, ValueError> {
    let text = text.trim();
    let parsed = match text.split_once(':') {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}").parse(),
        _ => text.parse(),
    };
    parsed
        .map_err(|_| ValueError::new("expected IP:PORT or localhost:PORT, such as 0.0.0.0:7450 or [::]:7450"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_states_its_unit() {
        assert_eq!(Unit::of_key("roll-ms").unwrap().parse("2h"), Ok(7_200_000));
        assert_eq!(Unit::of_key("retention.ms").unwrap().parse("1500"), Ok(1_500));
        assert_eq!(Unit::of_key("scrub-bytes-per-second").unwrap().parse("8MiB"), Ok(8 << 20));
        assert_eq!(Unit::of_key("copies"), None);
        assert!(Unit::Millis.parse("1GiB").is_err() && Unit::Bytes.parse("1h").is_err());
    }

    #[test]
    fn localhost_is_the_loopback_address() {
        assert_eq!(parse_listen_address("localhost:80").unwrap().to_string(), "127.0.0.1:80");
        assert_eq!(parse_listen_address("[::]:80").unwrap().to_string(), "[::]:80");
        for bad in ["localhost", "7450", "broker:80", "localhost:70000"] {
            assert!(parse_listen_address(bad).is_err(), "{bad}");
        }
    }
}
