//! Compares lists of address ranges, such as `10.0.0.0/8`.

use ipnet::IpNet;

/// What an empty list stands for. A list with it has not been narrowed on purpose, even if it lacks IPv6.
const ALL: &str = "0.0.0.0/0";

/// The ranges in `old` with an address that `new` lacks. An empty list has all addresses.
pub(super) fn lost(old: &[String], new: &[String]) -> Vec<String> {
    if new.is_empty() {
        return Vec::new();
    }
    let parse = |range: &String| range.trim().parse::<IpNet>().ok();
    let kept = IpNet::aggregate(&new.iter().filter_map(parse).collect());
    let is_covered = |range: IpNet| kept.iter().any(|wide| wide.contains(&range));
    let mut lost = if old.is_empty() { vec![ALL.to_owned()] } else { old.to_vec() };
    lost.retain(|range| !new.contains(range) && !parse(range).is_some_and(is_covered));
    lost
}
