//! `group alter`, and the retention of offsets in `group describe`.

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

/// A group's retention as text and in ms, where -1 is unlimited and `None` the broker's default. A queue has none.
pub(super) fn shown(
    config: Option<&v1::GroupConfig>,
    declaration: Option<&v1::GroupDeclaration>,
) -> Option<(String, Option<i64>)> {
    if config.is_some_and(is_queue) {
        return None;
    }
    let declared = declaration.is_some_and(|d| d.claim.is_some() || !d.topics.is_empty());
    Some(match offsets_retention_limit(config.map_or(DEFAULT, |c| c.offsets_retention_ms)) {
        Some(DEFAULT) if !declared => ("default".to_owned(), None),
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
        for (flag, declared, text, ms) in [
            ("30 days", None, "30d", Some(2_592_000_000)),
            ("1h", Some(&declaration), "1h", Some(3_600_000)),
            ("Unlimited", None, "unlimited", Some(-1)),
            ("-1", None, "unlimited", Some(-1)),
            ("default", None, "default", None),
            ("default", Some(&declaration), "unlimited", Some(-1)),
        ] {
            let config = v1::GroupConfig { offsets_retention_ms: parse(flag).unwrap(), ..Default::default() };
            assert_eq!(shown(Some(&config), declared), Some((text.to_owned(), ms)), "{flag}");
        }
        assert_eq!(shown(Some(&v1::GroupConfig { mode: "queue".into(), ..Default::default() }), None), None);
    }

    #[test]
    fn zero_and_numbers_without_a_unit_are_rejected() {
        for text in ["0", "0s", "30", "-5d", ""] {
            assert!(parse(text).unwrap_err().contains("unlimited"), "{text}");
        }
    }
}
