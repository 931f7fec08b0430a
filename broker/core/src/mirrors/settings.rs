//! The configuration of a copy in this cluster, and how a claimed topic's own differs from it. Pure.

use std::collections::HashMap;

use tidemill_broker_base::{
    api::{SettingDifferences, SourceSetting},
    config::BrokerConfig,
    topic_config,
};
pub(super) use tidemill_kafka_client::settings::value_of;
use tidemill_topic_config::{Defaults, deletions};
use tidemill_types::{FieldError, TopicConfig};

/// [`tidemill_kafka_client::settings::copy`], with the replication clamped to what the cluster can hold. A default retention
/// stays a default if this cluster has the same, so that it waits for the topic's queues after a promotion.
pub(super) fn copy(
    base: &TopicConfig,
    settings: &[SourceSetting],
    broker: &BrokerConfig,
    differences: &mut SettingDifferences,
) -> Result<TopicConfig, FieldError> {
    let mut config = tidemill_kafka_client::settings::copy(base, settings, differences)?;
    let is_explicit = settings.iter().any(|setting| setting.key == "retention.ms" && setting.is_explicit);
    if !is_explicit && config.retention_ms == i64::try_from(broker.retention_ms).ok() {
        config.retention_ms = None;
    }
    Ok(TopicConfig { replication: broker.clamp(config.replication), ..config })
}

/// The keys with which `own` can delete records that the source keeps, each with both values.
pub(super) fn overridden(
    own: &TopicConfig,
    settings: &[SourceSetting],
    broker: &BrokerConfig,
) -> Vec<String> {
    let Ok(theirs) = copy(own, settings, broker, &mut SettingDifferences::default()) else {
        return Vec::new();
    };
    let (here, there) = (topic_config::effective(own, broker), topic_config::effective(&theirs, broker));
    let shown = |all: &HashMap<String, String>, key: &str| {
        all.get(key).filter(|value| !value.is_empty()).map_or("unset", String::as_str).to_owned()
    };
    deletions(&theirs, own, Defaults::new(broker.retention_ms))
        .into_iter()
        .map(|deletion| deletion.key)
        .map(|key| format!("{key} is {} here and {} at the source", shown(&here, key), shown(&there, key)))
        .collect()
}

#[cfg(test)]
pub(super) mod tests {
    use tidemill_broker_base::topic_settings::{DELETE_ON_ACK, MERGE_BATCHES};
    use tidemill_kafka_client::settings::setting_differences;
    use tidemill_partition_log::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, RETENTION_OVERFLOW};
    use tidemill_types::mirror::READ_ONLY;

    use super::*;

    const POLICY: &str = "cleanup.policy";
    const TIMESTAMP_TYPE: &str = "message.timestamp.type";

    /// The settings of a topic that sets `explicit`, and has defaults for the two required keys.
    pub(in crate::mirrors) fn settings(explicit: &[(&str, &str)]) -> Vec<SourceSetting> {
        let setting = |&(key, value): &(&str, &str), is_explicit| SourceSetting {
            key: key.to_owned(),
            value: value.to_owned(),
            is_explicit,
        };
        let defaults = [(POLICY, "delete"), ("retention.ms", "3600000"), ("flush.ms", "1")];
        explicit.iter().map(|s| setting(s, true)).chain(defaults.iter().map(|s| setting(s, false))).collect()
    }

    fn copied(base: &TopicConfig, explicit: &[(&str, &str)]) -> (HashMap<String, String>, Vec<String>) {
        let (broker, mut found) = (BrokerConfig::default(), SettingDifferences::default());
        let config = copy(base, &settings(explicit), &broker, &mut found).unwrap();
        (topic_config::effective(&config, &broker), found.skipped.into_iter().collect())
    }

    #[test]
    fn values_are_brought_into_range_without_deleting_more() {
        let unlimited = "9223372036854775807";
        for (key, given, shown) in [
            ("retention.ms", unlimited, Some("-1")),
            ("retention.ms", "0", Some("1")),
            ("retention.bytes", "-1", Some("")),
            ("delete.retention.ms", unlimited, Some("316224000000")),
            ("delete.retention.ms", "-1", Some("316224000000")),
            ("max.message.bytes", "10", Some("1024")),
            ("min.cleanable.dirty.ratio", "1.0E-2", Some("0.01")),
            (MAX_COMPACTION_LAG, unlimited, None),
            (POLICY, "delete,compact", Some("compact,delete")),
        ] {
            let (effective, skipped) = copied(&TopicConfig::default(), &[(key, given)]);
            assert_eq!((effective.get(key).map(String::as_str), skipped.len()), (shown, 0), "{key}={given}");
        }
        assert_eq!(copied(&TopicConfig::default(), &[(POLICY, "")]).0["retention.ms"], "-1");
    }

    #[test]
    fn a_default_retention_that_both_clusters_have_stays_a_default() {
        let broker = BrokerConfig { retention_ms: 3_600_000, ..BrokerConfig::default() };
        let stored = |explicit: &[(&str, &str)]| {
            let differences = &mut SettingDifferences::default();
            copy(&TopicConfig::default(), &settings(explicit), &broker, differences).unwrap().retention_ms
        };
        assert_eq!([stored(&[]), stored(&[("retention.ms", "3600000")])], [None, Some(3_600_000)]);
    }

    #[test]
    fn the_sources_defaults_are_copied_and_this_clusters_own_keys_stay() {
        let own = [("offload.enabled", "false"), (DELETE_ON_ACK, "true")];
        let base = TopicConfig { settings: own.into_iter().collect(), ..TopicConfig::default() };
        let source =
            [(READ_ONLY, "true"), ("offload.enabled", "true"), ("segment.ms", "5"), (TIMESTAMP_TYPE, "x")];
        let (effective, skipped) = copied(&base, &source);
        assert_eq!(
            (effective["retention.ms"].as_str(), effective["offload.enabled"].as_str()),
            ("3600000", "false")
        );
        assert!(!effective.contains_key(READ_ONLY) && !effective.contains_key(DELETE_ON_ACK));
        assert_eq!(skipped, [TIMESTAMP_TYPE, "offload.enabled", "segment.ms"]);
    }

    #[test]
    fn the_merging_of_batches_follows_the_source() {
        let broker = BrokerConfig::default();
        let follow = |base: &TopicConfig, explicit: &[(&str, &str)]| {
            let mut found = SettingDifferences::default();
            let config = copy(base, &settings(explicit), &broker, &mut found).unwrap();
            (config, found.skipped.contains(MERGE_BATCHES))
        };
        let unmerged = [(MERGE_BATCHES, "false")];
        let plain = follow(&TopicConfig::default(), &[]).0;
        let (config, is_skipped) = follow(&plain, &unmerged);
        assert_eq!((config.settings.get(MERGE_BATCHES), is_skipped), (Some("false"), false));
        assert_eq!(follow(&config, &[]).0, plain);
    }

    #[test]
    fn own_settings_are_named_if_they_can_delete_what_the_source_keeps() {
        let broker = BrokerConfig::default();
        let named = |own: &[(&str, &str)], source: &[(&str, &str)]| {
            let own =
                copy(&TopicConfig::default(), &settings(own), &broker, &mut SettingDifferences::default())
                    .unwrap();
            overridden(&own, &settings(source), &broker).join("; ")
        };
        let (compact, size) = ((POLICY, "compact"), ("retention.bytes", "1048576"));
        assert_eq!(named(&[], &[compact]), "cleanup.policy is delete here and compact at the source");
        assert_eq!(
            named(&[], &[("retention.ms", "-1")]),
            "retention.ms is 3600000 here and -1 at the source"
        );
        assert_eq!(named(&[size], &[]), "retention.bytes is 1048576 here and unset at the source");
        assert_eq!(
            named(&[size], &[size, (RETENTION_OVERFLOW, "reject")]),
            "retention.overflow is unset here and reject at the source"
        );
        assert_eq!(
            named(&[(DELETE_ON_ACK, "true")], &[]),
            "delete.on.ack is true here and unset at the source"
        );
        assert_eq!(
            named(&[compact], &[compact, (MIN_COMPACTION_LAG, "5")]),
            "min.compaction.lag.ms is unset here and 5 at the source"
        );
        assert_eq!(named(&[("retention.ms", "-1")], &[size]), "");
        assert_eq!(named(&[compact], &[compact, ("retention.ms", "-1")]), "");
    }

    #[test]
    fn every_changed_value_is_reported_and_another_spelling_is_not() {
        for (key, given, expected) in [
            ("delete.retention.ms", "-1", "delete.retention.ms=316224000000"),
            ("retention.ms", "0", "retention.ms=1"),
            ("retention.ms", "9223372036854775807", "retention.ms=-1"),
            ("max.message.bytes", "10", "max.message.bytes=1024"),
            ("min.cleanable.dirty.ratio", "0.12345", "min.cleanable.dirty.ratio=0.123"),
            (POLICY, "", "cleanup.policy=delete retention.ms=-1"),
            ("min.cleanable.dirty.ratio", "1.0E-2", ""),
            ("retention.bytes", "-1", ""),
            (MAX_COMPACTION_LAG, "9223372036854775807", ""),
            (TIMESTAMP_TYPE, "CreateTime", ""),
        ] {
            let found = setting_differences(&settings(&[(key, given)])).unwrap();
            let changed: Vec<_> = found.changed.iter().map(|c| format!("{}={}", c.key, c.here)).collect();
            assert_eq!(changed.join(" "), expected, "{key}={given}");
        }
    }

    #[test]
    fn an_unknown_cleanup_is_an_error() {
        let fails = |settings: &[SourceSetting]| {
            copy(
                &TopicConfig::default(),
                settings,
                &BrokerConfig::default(),
                &mut SettingDifferences::default(),
            )
            .is_err()
        };
        assert!(
            fails(&[]) && fails(&settings(&[(POLICY, "burn")])) && fails(&settings(&[("retention.ms", "x")]))
        );
    }
}
