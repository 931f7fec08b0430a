//! Where a [`TopicConfig`] keeps the value of a setting.

use std::str::FromStr;

use tidemill_types::{CleanupPolicy, TopicConfig};

/// Where a [`TopicConfig`] keeps the value of a setting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stored {
    /// In its `settings`, under the key. Every new setting is, because that changes no format.
    Named,
    /// In a field of its own. The function gets an allowed value in its normal form, or `None` for the default.
    Field(fn(&mut TopicConfig, Option<&str>)),
}

/// A number that the table has checked against a range within that of `N`. For an unsigned limit, -1 becomes `None`.
pub(crate) fn number<N: FromStr>(value: Option<&str>) -> Option<N> {
    value?.parse().ok()
}

/// No limit has a value of its own, because `None` is the brokers' default.
pub(crate) fn retention_ms(value: Option<&str>) -> Option<i64> {
    number(value).map(|ms: i64| if ms < 0 { i64::MAX } else { ms })
}

pub(crate) fn policy(value: Option<&str>) -> CleanupPolicy {
    match value {
        Some("compact") => CleanupPolicy::Compact,
        Some("compact,delete") => CleanupPolicy::CompactAndDelete,
        _ => CleanupPolicy::Delete,
    }
}

/// A share from 0 to 1 with at most three decimals, as thousandths.
pub(crate) fn permille(value: &str) -> Option<u16> {
    let (whole, decimals) = value.split_once('.').unwrap_or((value, ""));
    let digits = |s: &str| s.bytes().all(|b| b.is_ascii_digit());
    if decimals.len() > 3 || !digits(decimals) || !digits(whole) || (whole.is_empty() && decimals.is_empty())
    {
        return None;
    }
    format!("{whole}{decimals:0<3}").parse().ok().filter(|permille| *permille <= 1_000)
}
