//! Validates changes of a topic's configuration, and applies them.

use std::collections::HashMap;

use tidemill_types::{
    ErrorCode, FieldError, TopicConfig, mirror::MIRROR_KEYS, protection::RETENTION_FLOOR_KEY, text::quoted,
};

use crate::{Row, TABLE, settings as topic_settings};

/// Applies `changes` to `config`; an empty value resets a key.
///
/// # Errors
/// `UNKNOWN_CONFIG_KEY` with the known ones; `INVALID_ARGUMENT` with key and allowed values.
pub fn apply(mut config: TopicConfig, changes: &HashMap<String, String>) -> Result<TopicConfig, FieldError> {
    // In order of key, so that of several wrong ones always the same is named.
    let mut sorted: Vec<_> = changes.iter().collect();
    sorted.sort();
    for (key, value) in sorted {
        match Row::find(key) {
            Some(row) => row.set(&mut config, value)?,
            None => set_other(&mut config, key, (!value.is_empty()).then_some(value.as_str()))?,
        }
    }
    topic_settings::check_together(&config.settings)?;
    // A single copy asked for without a word on the quorum means what it can mean.
    let is_given = |key: &str| changes.get(key).is_some_and(|value| !value.is_empty());
    let r = &mut config.replication;
    if is_given("copies") && !is_given("ackQuorum") {
        r.ack_quorum = r.ack_quorum.min(r.copies);
    }
    if !r.is_valid() {
        let allowed = format!("1 to copies ({})", r.copies);
        return Err(FieldError::invalid("config.ackQuorum", r.ack_quorum, &allowed));
    }
    Ok(config)
}

/// `config` with those of `changes` that this version understands, in their order. A client predicts a change with it, because its
/// brokers may be newer and allow more.
pub fn predict<'a>(
    mut config: TopicConfig,
    changes: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> TopicConfig {
    for (key, value) in changes {
        let _understood = Row::find(key).map(|row| row.set(&mut config, value));
    }
    config
}

/// The configuration of a topic that a broker describes with these effective values. If the description withholds the retention,
/// it is unlimited.
pub fn described<'a>(values: impl IntoIterator<Item = (&'a String, &'a String)>) -> TopicConfig {
    let values: Vec<_> = values.into_iter().collect();
    let floor =
        values.iter().find(|(key, _)| *key == RETENTION_FLOOR_KEY).and_then(|(_, ms)| ms.parse().ok());
    let mut config = predict(TopicConfig { retention_ms: Some(i64::MAX), ..TopicConfig::default() }, values);
    // A description has a floor only if that is the retention.
    if let Some(floor_ms) = floor {
        config.retention_ms = None;
        config.set_retention_floor(floor_ms);
    }
    config
}

/// Handles a key that is not a setting.
fn set_other(config: &mut TopicConfig, key: &str, value: Option<&str>) -> Result<(), FieldError> {
    match key {
        // The quorum keeps these keys, so a tool may write back what it has read, or reset every key.
        _ if MIRROR_KEYS.contains(&key) => {
            if value.is_some() && value != config.settings.get(key) {
                let (field, why) = (format!("config.{key}"), "only a mirror sets this key");
                return Err(FieldError::rejected(ErrorCode::InvalidArgument, &field, why, "no value"));
            }
        }
        // Only a restore sets them, and a user's change removes them. A tool may write back what it has read.
        tidemill_types::rebuild::RESTORE_SETTINGS | tidemill_types::hold::RESTORE_HOLD => {}
        _ if topic_settings::is_annotation(key) => config.settings.set(key, value.map(str::to_owned)),
        _ => {
            let known = TABLE.iter().map(|row| row.setting.key).collect::<Vec<_>>().join(", ");
            let field = format!("config.{}", key.chars().take(64).collect::<String>());
            let why = format!("unknown key {}", quoted(key));
            return Err(FieldError::rejected(ErrorCode::UnknownConfigKey, &field, &why, &known));
        }
    }
    Ok(())
}
