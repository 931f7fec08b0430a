//! What `topic alter` changed.

use std::collections::BTreeSet;

use tidemill_client::v1;

/// One line for each change, and for each requested number that the cluster replaced.
pub(super) fn lines(before: &v1::Topic, after: &v1::Topic, requested: &[(String, String)]) -> Vec<String> {
    let mut lines = Vec::new();
    if before.partitions.len() != after.partitions.len() {
        lines.push(format!("partitions: {} -> {}", before.partitions.len(), after.partitions.len()));
    }
    for key in before.config.keys().chain(after.config.keys()).collect::<BTreeSet<_>>() {
        let [old, new] = [before, after]
            .map(|t| t.config.get(key).filter(|v| !v.is_empty()).map_or("unset", String::as_str));
        let wanted =
            requested.iter().rfind(|(name, _)| name == key).and_then(|(_, value)| value.parse::<u64>().ok());
        match wanted.filter(|wanted| new.parse::<u64>().is_ok_and(|new| new != *wanted)) {
            Some(wanted) => {
                lines
                    .push(format!("{key}: {old} -> {new} ({wanted} was clamped to what the cluster allows)"));
            }
            None if old != new => lines.push(format!("{key}: {old} -> {new}")),
            None => {}
        }
    }
    if lines.is_empty() {
        lines.push("nothing changed".to_owned());
    }
    lines
}
