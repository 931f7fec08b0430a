//! Turns the settings of a source's topic into the configuration of its copy. Pure.

use std::collections::HashMap;

use tidemill_metadata::limits::MAX_HORIZON_MS;
use tidemill_partition_log::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, RETENTION_OVERFLOW};
use tidemill_types::{
    TopicConfig,
    mirror::{MIRROR_KEYS, READ_ONLY},
    topic_schema::{Keys, Part},
};

use crate::{
    api::{ChangedSetting, SettingDifferences, SourceSetting},
    config::BrokerConfig,
    error::RequestError,
    limits, topic_config,
    topic_settings::{DEDUP_WINDOW, DELETE_ON_ACK},
};

const POLICY: &str = "cleanup.policy";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The keys that follow the source. Replication, placement, offload and `read.only` belong to each cluster.
const COPIED: [&str; 12] = [
    POLICY,
    "min.cleanable.dirty.ratio",
    "delete.retention.ms",
    MIN_COMPACTION_LAG,
    MAX_COMPACTION_LAG,
    "retention.ms",
    "retention.bytes",
    RETENTION_OVERFLOW,
    "max.message.bytes",
    TIMESTAMP_TYPE,
    DELETE_ON_ACK,
    DEDUP_WINDOW,
];

pub(super) fn value_of<'a>(settings: &'a [SourceSetting], key: &str) -> Option<&'a str> {
    settings.iter().find(|setting| setting.key == key).map(|setting| setting.value.trim())
}

/// The nearest value that this cluster allows. It is empty if leaving the key unset means the same.
fn convert(key: &str, value: &str) -> String {
    let within = |n: i64, min: u64, max: u64| n.max(0).unsigned_abs().clamp(min, max).to_string();
    match (key, value.parse::<i64>()) {
        ("retention.ms", Ok(ms)) if ms < 0 || ms.unsigned_abs() > limits::MAX_MS => "-1".to_owned(),
        ("retention.bytes", Ok(..0)) => "-1".to_owned(),
        ("retention.ms" | "retention.bytes", Ok(0)) => "1".to_owned(),
        // Redpanda reports -1 if it never removes tombstones.
        ("delete.retention.ms", Ok(..0)) => MAX_HORIZON_MS.to_string(),
        ("delete.retention.ms", Ok(ms)) => within(ms, 0, MAX_HORIZON_MS),
        ("max.message.bytes", Ok(bytes)) => within(bytes, 1_024, limits::MAX_MESSAGE_CEILING.into()),
        (MIN_COMPACTION_LAG, Ok(0)) | (MAX_COMPACTION_LAG, Ok(i64::MAX)) => String::new(),
        (TIMESTAMP_TYPE, _) if value == "CreateTime" => String::new(),
        ("min.cleanable.dirty.ratio", _) => {
            value.parse::<f64>().map_or_else(|_| value.to_owned(), |ratio| format!("{ratio:.3}"))
        }
        _ => value.to_owned(),
    }
}

/// The change from `given` to `converted`, unless they are two spellings of one value.
fn change(key: &str, given: &str, converted: &str) -> Option<ChangedSetting> {
    let number = |text: &str| text.parse::<f64>().ok().map(f64::to_bits);
    let here = match converted {
        "" if key == POLICY => "delete",
        "" => return None,
        _ if given == converted || number(given).is_some_and(|n| Some(n) == number(converted)) => {
            return None;
        }
        _ => converted,
    };
    Some(ChangedSetting { key: key.to_owned(), source: given.to_owned(), here: here.to_owned() })
}

/// What a mirror skips and changes when it copies a topic with these settings.
///
/// # Errors
/// The mirror would not create the topic, because its cleanup policy or its retention is missing or not understood.
pub fn setting_differences(
    settings: &[SourceSetting],
    broker: &BrokerConfig,
) -> Result<SettingDifferences, RequestError> {
    let mut differences = SettingDifferences::default();
    copy(&TopicConfig::default(), settings, broker, &mut differences)?;
    Ok(differences)
}

/// `base` with the source's values for the copied keys. It adds what it skips or changes to `differences`.
///
/// # Errors
/// A value that decides when records are deleted is missing or not understood. A default could then delete too much.
pub(super) fn copy(
    base: &TopicConfig,
    settings: &[SourceSetting],
    broker: &BrokerConfig,
    differences: &mut SettingDifferences,
) -> Result<TopicConfig, RequestError> {
    let SettingDifferences { skipped, changed } = differences;
    let set = |config: TopicConfig, key: &str, value: String| {
        topic_config::apply(config, &HashMap::from([(key.to_owned(), value)]), broker)
    };
    let reset: HashMap<String, String> =
        COPIED.iter().map(|key| ((*key).to_owned(), String::new())).collect();
    let mut config = topic_config::apply(base.clone(), &reset, broker)?;
    // An empty policy deletes nothing.
    let keeps_all = value_of(settings, POLICY) == Some("");
    for key in COPIED {
        let (is_retention, given) =
            (matches!(key, "retention.ms" | "retention.bytes"), value_of(settings, key));
        let value = match given {
            _ if keeps_all && is_retention => "-1".to_owned(),
            Some(value) => convert(key, value),
            None if matches!(key, POLICY | "retention.ms") => {
                return Err(RequestError::missing(key, "a value"));
            }
            None => continue,
        };
        let change = given.and_then(|given| change(key, given, &value));
        match set(config.clone(), key, value) {
            Ok(next) => {
                config = next;
                changed.extend(change);
            }
            Err(error) if is_retention || key == POLICY => return Err(error),
            Err(_) => {
                skipped.insert(key.to_owned());
            }
        }
    }
    // These keys restrict each other, so they are set together. Their subjects need not have been copied yet.
    let schema_keys = schema_settings(settings);
    if let Ok(next) = topic_config::apply(config.clone(), &schema_keys, broker) {
        config = next;
    } else {
        skipped.extend(schema_keys.iter().filter(|(_, value)| !value.is_empty()).map(|(key, _)| key.clone()));
    }
    let is_known = |key: &str| {
        COPIED.contains(&key)
            || schema_keys.contains_key(key)
            || MIRROR_KEYS.contains(&key)
            || key == READ_ONLY
    };
    skipped.extend(settings.iter().filter(|s| s.is_explicit && !is_known(&s.key)).map(|s| s.key.clone()));
    Ok(config)
}

/// Every `schema.*` key, with an empty value unless the source's topic sets it.
fn schema_settings(settings: &[SourceSetting]) -> HashMap<String, String> {
    let keys = Part::BOTH
        .map(Part::keys)
        .map(|Keys { subject, validation, framing, message }| [subject, validation, framing, message]);
    let value = |key: &str| settings.iter().find(|s| s.is_explicit && s.key == key).map(|s| s.value.clone());
    keys.into_iter().flatten().map(|key| (key.to_owned(), value(key).unwrap_or_default())).collect()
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
    // -1 and an unset size mean no limit.
    let limit = |all: &HashMap<String, String>, key: &str| shown(all, key).parse::<u64>().unwrap_or(u64::MAX);
    let deletes = own.cleanup.policy.deletes();
    let differs = |key: &&str| match *key {
        POLICY => own.cleanup.policy != theirs.cleanup.policy,
        DELETE_ON_ACK => shown(&here, key) == "true" && shown(&there, key) != "true",
        RETENTION_OVERFLOW => {
            own.retention_bytes.is_some() && shown(&there, key) == "reject" && shown(&here, key) != "reject"
        }
        _ => deletes && limit(&here, key) < limit(&there, key),
    };
    [POLICY, "retention.ms", "retention.bytes", RETENTION_OVERFLOW, DELETE_ON_ACK]
        .into_iter()
        .filter(differs)
        .map(|key| format!("{key} is {} here and {} at the source", shown(&here, key), shown(&there, key)))
        .collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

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
            let found = setting_differences(&settings(&[(key, given)]), &BrokerConfig::default()).unwrap();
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
