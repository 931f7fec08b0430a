//! Turns the settings of a source's topic into the configuration of its copy. Pure.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
};

use tidemill_metadata::limits::MAX_HORIZON_MS;
use tidemill_topic_config::{TABLE, apply, limits};
use tidemill_types::{
    FieldError, TopicConfig,
    cleanup::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG},
    mirror::{MIRROR_KEYS, READ_ONLY},
    text::quoted,
    topic_schema,
};

const POLICY: &str = "cleanup.policy";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The keys that follow the source.
fn mirrored() -> impl Iterator<Item = &'static str> {
    TABLE.iter().filter(|row| row.setting.is_mirrored).map(|row| row.setting.key)
}

fn is_of_schema(key: &str) -> bool {
    key.starts_with(topic_schema::PREFIX)
}

/// A setting of a source's topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSetting {
    /// Its key, such as `retention.ms`.
    pub key: String,
    /// Its value.
    pub value: String,
    /// Whether it is set on the topic itself. Only such keys are reported when they are skipped.
    pub is_explicit: bool,
}

/// How the settings of a topic's copy differ from the source's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingDifferences {
    /// The keys that are not copied: those that the source's topic sets itself, and those whose values are not understood.
    pub skipped: BTreeSet<String>,
    /// The keys that are copied with another value.
    pub changed: Vec<ChangedSetting>,
}

/// A setting whose value at the source is not allowed here, or has another meaning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangedSetting {
    /// Its key.
    pub key: String,
    /// The source's value.
    pub source: String,
    /// The copy's value.
    pub here: String,
}

impl fmt::Display for ChangedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {} at the source and {} here", self.key, quoted(&self.source), quoted(&self.here))
    }
}

/// The value of `key`, without spaces around it.
#[must_use]
pub fn value_of<'a>(settings: &'a [SourceSetting], key: &str) -> Option<&'a str> {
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
pub fn setting_differences(settings: &[SourceSetting]) -> Result<SettingDifferences, FieldError> {
    let mut differences = SettingDifferences::default();
    copy(&TopicConfig::default(), settings, &mut differences)?;
    Ok(differences)
}

/// `base` with the source's values for the keys that are copied. It adds what it skips or changes to `differences`.
///
/// # Errors
/// A value that decides when records are deleted is missing or not understood. A default could then delete too much.
pub fn copy(
    base: &TopicConfig,
    settings: &[SourceSetting],
    differences: &mut SettingDifferences,
) -> Result<TopicConfig, FieldError> {
    let SettingDifferences { skipped, changed } = differences;
    let mut copied: Vec<&str> = mirrored().filter(|key| !is_of_schema(key)).collect();
    // An error names the policy first, because it decides what the retention means.
    copied.sort_by_key(|key| *key != POLICY);
    let set = |config: TopicConfig, key: &str, value: String| {
        apply(config, &HashMap::from([(key.to_owned(), value)]))
    };
    let reset: HashMap<String, String> =
        copied.iter().map(|key| ((*key).to_owned(), String::new())).collect();
    let mut config = apply(base.clone(), &reset)?;
    // An empty policy deletes nothing.
    let keeps_all = value_of(settings, POLICY) == Some("");
    for &key in &copied {
        let (is_retention, given) =
            (matches!(key, "retention.ms" | "retention.bytes"), value_of(settings, key));
        let value = match given {
            _ if keeps_all && is_retention => "-1".to_owned(),
            Some(value) => convert(key, value),
            None if matches!(key, POLICY | "retention.ms") => {
                return Err(FieldError::missing(key, "a value"));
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
    if let Ok(next) = apply(config.clone(), &schema_keys) {
        config = next;
    } else {
        skipped.extend(schema_keys.iter().filter(|(_, value)| !value.is_empty()).map(|(key, _)| key.clone()));
    }
    let is_known = |key: &str| {
        copied.contains(&key)
            || schema_keys.contains_key(key)
            || MIRROR_KEYS.contains(&key)
            || key == READ_ONLY
            || key == tidemill_types::growth::UNORDERED_KEY
            || key == tidemill_types::rebuild::RESTORE_SETTINGS
            || key == tidemill_types::hold::RESTORE_HOLD
    };
    skipped.extend(settings.iter().filter(|s| s.is_explicit && !is_known(&s.key)).map(|s| s.key.clone()));
    Ok(config)
}

/// Every `schema.*` key, with an empty value unless the source's topic sets it.
fn schema_settings(settings: &[SourceSetting]) -> HashMap<String, String> {
    let value = |key: &str| settings.iter().find(|s| s.is_explicit && s.key == key).map(|s| s.value.clone());
    mirrored()
        .filter(|key| is_of_schema(key))
        .map(|key| (key.to_owned(), value(key).unwrap_or_default()))
        .collect()
}
