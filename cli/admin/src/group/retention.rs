//! `group alter`, and what `group describe` says about the retention of offsets and records.

use std::collections::BTreeMap;

use tidemill_cli_common::{connect::lookup_failed, error::CliError, output};
use tidemill_client::{ErrorCode, Groups, v1};
use tidemill_types::{
    group::{UNLIMITED_OFFSETS_RETENTION_MS, offsets_retention_limit},
    hold::RESTORE_HOLD,
    text::escape,
    units::{format_millis, is_unlimited, parse_millis},
};

/// The `offsets_retention_ms` of a group that sets none.
const DEFAULT: u64 = 0;

/// Parses `--offsets-retention` into the `offsets_retention_ms` of a configuration.
pub(super) fn parse(text: &str) -> Result<u64, String> {
    if is_unlimited(text) {
        return Ok(UNLIMITED_OFFSETS_RETENTION_MS);
    }
    if text.trim().eq_ignore_ascii_case("default") {
        return Ok(DEFAULT);
    }
    match parse_millis(text) {
        Ok(0) => Err("expected a duration above 0, unlimited or default".to_owned()),
        Ok(ms) => Ok(ms),
        Err(e) => Err(format!("{e}; unlimited and default are also allowed")),
    }
}

pub(super) fn is_queue(config: &v1::GroupConfig) -> bool {
    !matches!(config.mode.as_str(), "" | "stream")
}

/// Sets the retention of an existing group's offsets, and keeps the rest of its configuration.
pub(super) async fn alter(groups: &Groups, name: &str, ms: u64) -> Result<(), CliError> {
    let stored = groups.config(name).await.map_err(|e| lookup_failed(&e, "manage:group"))?;
    let claim = match groups.describe(name).await {
        Ok(described) => described.declaration.and_then(|declaration| declaration.claim),
        // A group can be configured before its first member joins.
        Err(e) if e.code == Some(ErrorCode::UnknownGroup) && stored.is_some() => None,
        Err(e) => return Err(e.into()),
    };
    let (config, version) = stored.unwrap_or_default();
    if is_queue(&config) {
        let why = "it is a queue, which has no committed offsets";
        return Err(CliError::usage(format!("alter group {name}"), why)
            .help("`tidemill queue alter` changes the settings of a queue"));
    }
    if config.offsets_retention_ms == ms && !config.settings.contains_key(RESTORE_HOLD) {
        return Ok(());
    }
    let config = v1::GroupConfig { offsets_retention_ms: ms, ..config };
    groups.configure(name, Some(config), Some(version)).await?;
    if let Some(claim) = claim {
        let in_manifest = tidemill_crd::plan::is_manifest_uid(&claim.uid);
        let reverts = if in_manifest { "the next `tidemill apply`" } else { "the operator" };
        output::note(&format!(
            "warning: group {name} is managed by {}; {reverts} will restore its spec.offsetsRetention",
            escape(&claim.owner)
        ));
    }
    Ok(())
}

/// Whether the brokers' `offsets-retention-ms` applies to a group that sets no retention.
pub fn expires_by_default(described: &v1::DescribeGroupResponse) -> bool {
    let is_declared =
        described.declaration.as_ref().is_some_and(|d| d.claim.is_some() || !d.topics.is_empty());
    described.is_kafka_group && !is_declared
}

/// Warnings about the unread records that are deleted soon or were deleted.
pub(super) fn losses(offsets: &[v1::GroupOffset]) -> String {
    let mut lines = Vec::new();
    let mut warn = |what: &str, count: fn(&v1::GroupOffset) -> u64| {
        let mut topics = BTreeMap::<&str, u64>::new();
        for offset in offsets.iter().filter(|offset| count(offset) > 0) {
            *topics.entry(&offset.topic).or_default() += count(offset);
        }
        lines.extend(topics.into_iter().map(|(topic, n)| format!("warning: {what} in topic {topic}: {n}\n")));
    };
    warn("unread records that retention deletes soon", |offset| offset.expiring_records);
    warn("records that were deleted before the group read them", |offset| offset.lost_records);
    if lines.is_empty() { String::new() } else { format!("\n{}", lines.concat()) }
}

/// A group's retention as text and in ms, where -1 is unlimited and `None` the broker's default. A queue has none.
pub(super) fn shown(
    config: Option<&v1::GroupConfig>,
    described: &v1::DescribeGroupResponse,
) -> Option<(String, Option<i64>)> {
    if config.is_some_and(is_queue) {
        return None;
    }
    Some(match offsets_retention_limit(config.map_or(DEFAULT, |c| c.offsets_retention_ms)) {
        Some(DEFAULT) if expires_by_default(described) => ("default".to_owned(), None),
        Some(DEFAULT) | None => ("unlimited".to_owned(), Some(-1)),
        Some(ms) => (format_millis(ms), i64::try_from(ms).ok()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_flag_sets_is_shown() {
        let declaration = v1::GroupDeclaration { topics: vec!["orders".into()], ..Default::default() };
        let own = v1::DescribeGroupResponse::default();
        let kafka = v1::DescribeGroupResponse { is_kafka_group: true, ..own.clone() };
        let declared = v1::DescribeGroupResponse { declaration: Some(declaration), ..kafka.clone() };
        for (flag, group, text, ms) in [
            ("30 days", &own, "30d", Some(2_592_000_000)),
            ("1h", &declared, "1h", Some(3_600_000)),
            ("Unlimited", &kafka, "unlimited", Some(-1)),
            ("-1", &kafka, "unlimited", Some(-1)),
            ("default", &kafka, "default", None),
            ("default", &own, "unlimited", Some(-1)),
            ("default", &declared, "unlimited", Some(-1)),
        ] {
            let config = v1::GroupConfig { offsets_retention_ms: parse(flag).unwrap(), ..Default::default() };
            assert_eq!(shown(Some(&config), group), Some((text.to_owned(), ms)), "{flag}");
        }
        assert_eq!(shown(Some(&v1::GroupConfig { mode: "queue".into(), ..Default::default() }), &own), None);
    }

    #[test]
    fn zero_and_numbers_without_a_unit_are_rejected() {
        for text in ["0", "0s", "30", "-5d", ""] {
            assert!(parse(text).unwrap_err().contains("unlimited"), "{text}");
        }
    }
}
