//! The configuration of a topic as keys and values.

use std::collections::HashMap;

use tidemill_runtime::defaults;
use tidemill_types::{
    CleanupPolicy, Replication, TopicConfig, mirror::MIRROR_KEYS, protection::RETENTION_FLOOR_KEY,
};

use crate::{config::BrokerConfig, error::RequestError, limits, topic_settings};

/// The replication, as `COPIES/ACK_QUORUM`, of a topic that has a single replica only because the brokers allow no more.
pub const WANTED_REPLICATION: &str = "annotation.wanted-replication";

/// [`tidemill_topic_config::apply`], with the replication clamped to what the cluster can hold. A topic that was clamped to a single
/// replica gets what it asked for as soon as that fits. A protected topic remembers its default retention.
pub fn apply(
    mut config: TopicConfig,
    changes: &HashMap<String, String>,
    broker: &BrokerConfig,
) -> Result<TopicConfig, RequestError> {
    RequestError::check_count("config", changes.len(), 0, limits::MAX_CONFIG_KEYS)?;
    if config.replication.copies == 1 {
        config.replication = wanted_replication(&config).unwrap_or(config.replication);
    }
    let default_ms = config.default_retention_ms(broker.retention_ms);
    let mut config = tidemill_topic_config::apply(config, changes)?;
    config.set_retention_floor(default_ms);
    let Replication { copies, ack_quorum } = config.replication;
    config.replication = broker.clamp(config.replication);
    let is_lowered = config.replication.copies == 1 && copies > 1;
    config.settings.set(WANTED_REPLICATION, is_lowered.then(|| format!("{copies}/{ack_quorum}")));
    Ok(config)
}

fn wanted_replication(config: &TopicConfig) -> Option<Replication> {
    let (copies, ack_quorum) = config.settings.get(WANTED_REPLICATION)?.split_once('/')?;
    let wanted = Replication { copies: copies.parse().ok()?, ack_quorum: ack_quorum.parse().ok()? };
    wanted.is_valid().then_some(wanted)
}

/// Replaces the annotations and the mirror's keys of `config` with those of `stored`, so that comparing the two ignores them.
pub fn with_annotations_of(mut config: TopicConfig, stored: &TopicConfig) -> TopicConfig {
    let is_kept = |key: &str| topic_settings::is_annotation(key) || MIRROR_KEYS.contains(&key);
    let own = config.settings.iter().filter(|(key, _)| !is_kept(key));
    let annotations = stored.settings.iter().filter(|(key, _)| is_kept(key));
    config.settings = own.chain(annotations).collect();
    config
}

/// The age at which a topic's records are deleted, if there is one.
pub fn retention_ms(config: &TopicConfig, broker: &BrokerConfig) -> Option<u64> {
    let own = config.retention_ms.and_then(|ms| u64::try_from(ms).ok());
    (config.cleanup.policy.deletes() && config.retention_ms != Some(i64::MAX))
        .then_some(own.unwrap_or(config.default_retention_ms(broker.retention_ms)))
}

/// The age at which a record can be deleted although a group has not read it. Acknowledgements wait only for the default retention.
pub fn unread_retention_ms(config: &TopicConfig, broker: &BrokerConfig) -> Option<u64> {
    let deletes_on_ack = config.settings.parse(topic_settings::DELETE_ON_ACK) == Some(true);
    let waited_ms = deletes_on_ack.then(|| config.default_retention_ms(broker.retention_ms));
    retention_ms(config, broker).into_iter().chain(waited_ms).min()
}

/// All keys with their effective values. No limit is told as an empty value.
pub fn effective(config: &TopicConfig, broker: &BrokerConfig) -> HashMap<String, String> {
    let or = |v: Option<u64>, default: u64| v.unwrap_or(default).to_string();
    let positive = |v: Option<i64>| v.and_then(|v| u64::try_from(v).ok());
    let default_ms = config.default_retention_ms(broker.retention_ms);
    // Clients need a floor that is in effect to predict what a change deletes.
    let has_floor = config.retention_ms.is_none() && default_ms > broker.retention_ms;
    let is_shown =
        |key: &str| !topic_settings::is_annotation(key) || (has_floor && key == RETENTION_FLOOR_KEY);
    let settings = config.settings.iter().filter(|(key, _)| is_shown(key));
    [
        ("copies", config.replication.copies.to_string()),
        ("ackQuorum", config.replication.ack_quorum.to_string()),
        (
            "retention.ms",
            match config.retention_ms {
                Some(i64::MAX) => "-1".to_owned(),
                bound => or(positive(bound), default_ms),
            },
        ),
        ("retention.bytes", config.retention_bytes.map(|v| v.to_string()).unwrap_or_default()),
        ("max.message.bytes", or(config.max_message_bytes.map(u64::from), broker.max_message_bytes.into())),
        ("roll.bytes", tidemill_partition_log::roll_bytes(config, broker.roll_bytes).to_string()),
        ("cleanup.policy", policy_name(config.cleanup.policy).to_owned()),
        (
            "min.cleanable.dirty.ratio",
            ratio(config.cleanup.min_dirty_permille.unwrap_or(defaults::MIN_DIRTY_PERMILLE)),
        ),
        (
            "delete.retention.ms",
            or(
                config.cleanup.delete_horizon_ms,
                u64::try_from(defaults::DELETE_HORIZON.as_millis()).unwrap_or(0),
            ),
        ),
        ("roll.ms", tidemill_partition_log::roll_ms(config, broker.roll_ms, broker.retention_ms).to_string()),
    ]
    .into_iter()
    .chain(settings.map(|(key, value)| (key, value.to_owned())))
    .map(|(k, v)| (k.to_owned(), v))
    .collect()
}

fn policy_name(policy: CleanupPolicy) -> &'static str {
    match policy {
        CleanupPolicy::Delete => "delete",
        CleanupPolicy::Compact => "compact",
        CleanupPolicy::CompactAndDelete => "compact,delete",
    }
}

/// The shortest text of thousandths.
fn ratio(permille: u16) -> String {
    (f64::from(permille.min(1_000)) / 1_000.0).to_string()
}

#[cfg(test)]
mod tests {
    use tidemill_types::{ErrorCode, Replication};

    use super::*;

    fn with(pairs: &[(&str, &str)]) -> Result<TopicConfig, RequestError> {
        let map = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        apply(TopicConfig::default(), &map, &BrokerConfig::default())
    }

    #[test]
    fn every_key_is_read_and_shown() {
        let pairs = [
            ("copies", "5"),
            ("ackQuorum", "3"),
            ("retention.ms", "1000"),
            ("retention.bytes", "77"),
            ("max.message.bytes", "2048"),
            ("roll.bytes", "1048576"),
            ("roll.ms", "60000"),
            ("cleanup.policy", "compact,delete"),
            ("min.cleanable.dirty.ratio", "0.25"),
            ("delete.retention.ms", "0"),
        ];
        assert_eq!(pairs.len(), effective(&TopicConfig::default(), &BrokerConfig::default()).len());
        let c = with(&pairs).unwrap();
        let shown = effective(&c, &BrokerConfig::default());
        for (k, v) in pairs {
            assert_eq!(shown[k], v, "{k}");
        }
        let reset: HashMap<_, _> = pairs.iter().map(|(k, _)| ((*k).to_owned(), String::new())).collect();
        assert_eq!(apply(c, &reset, &BrokerConfig::default()).unwrap(), TopicConfig::default());
    }

    #[test]
    fn wrong_values_name_the_key_and_what_is_allowed() {
        for (key, value) in [
            ("copies", "0"),
            ("copies", "8"),
            ("ackQuorum", "4"),
            ("retention.ms", "-2"),
            ("retention.bytes", "-2"),
            ("max.message.bytes", "99999999999"),
            ("roll.bytes", "5"),
            ("roll.ms", "x"),
            ("min.cleanable.dirty.ratio", "1.001"),
            ("min.cleanable.dirty.ratio", "0.0001"),
            ("min.cleanable.dirty.ratio", "-0.1"),
            ("min.cleanable.dirty.ratio", "half"),
            ("delete.retention.ms", "-1"),
        ] {
            let e = with(&[(key, value)]).unwrap_err();
            assert_eq!(e.code(), ErrorCode::InvalidArgument, "{key}={value}");
            let (field, allowed) = e.violation().unwrap();
            assert_eq!(field, format!("config.{key}"));
            assert!(allowed.contains('1'), "{allowed}");
        }
        let e = with(&[("retention", "1")]).unwrap_err();
        assert_eq!(e.code(), ErrorCode::UnknownConfigKey);
        assert!(e.to_string().contains("retention.ms"));
    }

    #[test]
    fn policies_and_ratios_are_read_as_kafka_writes_them() {
        for (given, shown_as) in [
            ("compact", "compact"),
            ("delete,compact", "compact,delete"),
            ("delete", "delete"),
            ("", "delete"),
        ] {
            let c = with(&[("cleanup.policy", given)]).unwrap();
            assert_eq!(effective(&c, &BrokerConfig::default())["cleanup.policy"], shown_as);
        }
        for bad in ["Compact", "compact,compact", "burn", "compact,"] {
            let e = with(&[("cleanup.policy", bad)]).unwrap_err();
            assert_eq!(e.violation().unwrap().0, "config.cleanup.policy", "{bad}");
        }
        for (given, permille, text) in [
            ("0", 0, "0"),
            ("1", 1_000, "1"),
            ("1.0", 1_000, "1"),
            (".5", 500, "0.5"),
            ("0.125", 125, "0.125"),
        ] {
            let c = with(&[("min.cleanable.dirty.ratio", given)]).unwrap();
            assert_eq!(c.cleanup.min_dirty_permille, Some(permille));
            assert_eq!(effective(&c, &BrokerConfig::default())["min.cleanable.dirty.ratio"], text);
        }
    }

    #[test]
    fn annotations_are_stored_but_neither_shown_nor_compared() {
        let (annotated, broker) = (with(&[("annotation.a", "b")]).unwrap(), BrokerConfig::default());
        assert_eq!(annotated.settings.get("annotation.a"), Some("b"));
        assert_eq!(effective(&annotated, &broker), effective(&TopicConfig::default(), &broker));
        assert_eq!(with_annotations_of(TopicConfig::default(), &annotated), annotated);
        let too_large = with(&[("annotation.a", "x".repeat(64 << 10).as_str())]).unwrap_err();
        assert_eq!(too_large.violation().unwrap().0, "config");
    }

    #[test]
    fn a_protected_topic_keeps_its_default_retention_until_it_is_lifted() {
        let (protected, default_ms) =
            (with(&[("deletion.protection", "true")]).unwrap(), BrokerConfig::default().retention_ms);
        let lowered = BrokerConfig { retention_ms: 1_000, ..BrokerConfig::default() };
        for (key, value, expected) in [
            ("roll.ms", "60000", default_ms),
            (RETENTION_FLOOR_KEY, "", default_ms),
            (RETENTION_FLOOR_KEY, "5", default_ms),
            ("retention.ms", "5000", 5_000),
            ("deletion.protection", "false", 1_000),
        ] {
            let config =
                apply(protected.clone(), &[(key.to_owned(), value.to_owned())].into(), &lowered).unwrap();
            assert_eq!(retention_ms(&config, &lowered), Some(expected), "{key}={value}");
            assert_eq!(effective(&config, &lowered)["retention.ms"], expected.to_string());
        }
    }

    #[test]
    fn the_keys_of_a_mirror_can_be_written_back_but_not_changed() {
        let settings = [("mirror.state", "mirroring")].into_iter().collect();
        let stored = TopicConfig { settings, ..TopicConfig::default() };
        let alter = |value: &str| {
            let changes = HashMap::from([("mirror.state".to_owned(), value.to_owned())]);
            apply(stored.clone(), &changes, &BrokerConfig::default())
        };
        assert_eq!([alter("mirroring"), alter("")], [Ok(stored.clone()), Ok(stored.clone())]);
        assert_eq!(alter("stopped").unwrap_err().violation().unwrap().0, "config.mirror.state");
        assert_eq!(with_annotations_of(TopicConfig::default(), &stored), stored);
    }

    #[test]
    fn the_maximum_compaction_lag_is_at_least_the_minimum() {
        let lags = |max| with(&[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", max)]);
        assert!(lags("10").is_ok());
        assert_eq!(lags("9").unwrap_err().violation().unwrap().0, "config.max.compaction.lag.ms");
    }

    #[test]
    fn no_bound_is_said_with_minus_one() {
        let c = with(&[("retention.ms", "-1"), ("retention.bytes", "-1")]).unwrap();
        let shown = effective(&c, &BrokerConfig::default());
        assert_eq!((shown["retention.ms"].as_str(), shown["retention.bytes"].as_str()), ("-1", ""));
    }

    #[test]
    fn one_copy_takes_its_quorum_along_and_the_clamp_is_stored() {
        assert_eq!(with(&[("copies", "1")]).unwrap().replication, Replication { copies: 1, ack_quorum: 1 });
        let broker = BrokerConfig { max_copies: Some(1), ..BrokerConfig::default() };
        let c = apply(TopicConfig::default(), &HashMap::new(), &broker).unwrap();
        assert_eq!(c.replication, Replication { copies: 1, ack_quorum: 1 });
        assert_eq!(effective(&c, &broker)["copies"], "1");
    }

    #[test]
    fn only_a_single_replica_that_nobody_chose_grows_with_the_cluster() {
        let single = BrokerConfig { max_copies: Some(1), ..BrokerConfig::default() };
        for (key, value, expected) in
            [("roll.ms", "60000", (3, 2)), ("copies", "5", (5, 2)), ("copies", "1", (1, 1))]
        {
            let created = apply(TopicConfig::default(), &HashMap::new(), &single).unwrap();
            let altered = apply(created, &[(key.to_owned(), value.to_owned())].into(), &single).unwrap();
            assert_eq!(altered.replication.copies, 1);
            let grown = apply(altered, &HashMap::new(), &BrokerConfig::default()).unwrap();
            assert_eq!((grown.replication.copies, grown.replication.ack_quorum), expected, "{key}={value}");
            assert_eq!(grown.settings.get(WANTED_REPLICATION), None);
        }
    }
}
