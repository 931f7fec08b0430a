//! Compares lists of address ranges, such as `10.0.0.0/8`.

use std::net::IpAddr;

/// What an empty list stands for. A list with it has not been narrowed on purpose, even if it lacks IPv6.
const ALL: &str = "0.0.0.0/0";

/// Whether a range is one of IPv6, and its first and last address.
fn parse(range: &str) -> Option<(bool, u128, u128)> {
    let (address, prefix) = range.trim().split_once('/')?;
    let (is_v6, number, bits) = match address.parse::<IpAddr>().ok()? {
        IpAddr::V4(address) => (false, u128::from(address.to_bits()), 32_u32),
        IpAddr::V6(address) => (true, address.to_bits(), 128),
    };
    let host_bits = bits.checked_sub(prefix.parse().ok()?)?;
    let hosts = u128::MAX.checked_shr(128 - host_bits).unwrap_or(0);
    Some((is_v6, number & !hosts, number | hosts))
}

/// The ranges in `old` with an address that `new` lacks. An empty list has all addresses.
pub(super) fn lost(old: &[String], new: &[String]) -> Vec<String> {
    if new.is_empty() {
        return Vec::new();
    }
    let mut kept: Vec<_> = new.iter().filter_map(|range| parse(range)).collect();
    kept.sort_unstable();
    let is_covered = |(is_v6, mut next, last): (bool, u128, u128)| {
        for &(_, start, end) in kept.iter().filter(|range| range.0 == is_v6) {
            if (start..=end).contains(&next) {
                if end >= last {
                    return true;
                }
                next = end + 1;
            }
        }
        false
    };
    let mut lost = if old.is_empty() { vec![ALL.to_owned()] } else { old.to_vec() };
    lost.retain(|range| !new.contains(range) && !parse(range).is_some_and(is_covered));
    lost
}
