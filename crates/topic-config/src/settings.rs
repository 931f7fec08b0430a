//! The topic keys that code refers to, and the rules that concern more than one key.

pub use tidemill_placement::{OWNER_PARTITIONS, Pins};
use tidemill_types::{
    ErrorCode, FieldError, Settings,
    cleanup::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG},
    topic_schema::Part,
};

/// Frees the records that no queue needs.
pub const DELETE_ON_ACK: &str = tidemill_types::protection::DELETE_ON_ACK;
/// Enables deduplication.
pub const DEDUP_WINDOW: &str = "dedup.window.ms";
/// With `false`, Kafka consumers get the batches as they were written.
pub const MERGE_BATCHES: &str = "fetch.merge.batches";
/// With [`KEYLESS_ZONE`], records without a key go to partitions that are owned in the zone where they arrive.
pub const KEYLESS_ROUTING: &str = "keyless.routing";
/// The value of [`KEYLESS_ROUTING`] that keeps records in their zone.
pub const KEYLESS_ZONE: &str = "zone";
/// With `true`, the quorum refuses to delete the topic or its records.
pub const DELETION_PROTECTION: &str = tidemill_types::protection::TOPIC_KEY;

/// A key that starts with this is an annotation: text that a front stores with a topic. It has no effect, and is not part of the
/// effective configuration.
pub const ANNOTATION_PREFIX: &str = "annotation.";

/// Whether `key` is an annotation.
#[must_use]
pub fn is_annotation(key: &str) -> bool {
    key.starts_with(ANNOTATION_PREFIX)
}

/// The refusal of more partitions for a compacted topic that has records.
#[must_use]
pub fn compacted_growth(topic: &str) -> FieldError {
    let why = format!(
        "topic {topic} has records, and with compaction, the keys that move would keep their old values for ever"
    );
    FieldError::rejected(
        ErrorCode::InvalidArgument,
        "partitions",
        &why,
        &copy_instead("partition count", topic),
    )
}

/// The refusal of compaction for a topic that still has records from before it gained partitions.
#[must_use]
pub fn grown_compaction(topic: &str) -> FieldError {
    let why = format!(
        "topic {topic} has records from before it gained partitions, and with compaction, the keys that have moved would keep \
         their old values for ever"
    );
    FieldError::rejected(ErrorCode::InvalidArgument, "cleanup.policy", &why, &copy_instead("policy", topic))
}

fn copy_instead(unchanged: &str, topic: &str) -> String {
    format!(
        "an unchanged {unchanged}; create a new topic instead, and fill it with `tidemill copy {topic} NEW --group move \
         --transactional-id move --until-end`"
    )
}

/// Checks the rules that concern more than one key.
pub(crate) fn check_together(settings: &Settings) -> Result<(), FieldError> {
    let lag = |key: &str| settings.parse::<i64>(key);
    if let (Some(min), Some(max)) = (lag(MIN_COMPACTION_LAG), lag(MAX_COMPACTION_LAG))
        && max < min
    {
        let allowed = format!("at least {MIN_COMPACTION_LAG} ({min})");
        return Err(FieldError::invalid(&format!("config.{MAX_COMPACTION_LAG}"), max, &allowed));
    }
    for keys in Part::BOTH.map(Part::keys) {
        if settings.get(keys.validation) == Some("Id") && settings.get(keys.framing) == Some("None") {
            let allowed =
                format!("None or Payload, because records have no id while {} is None", keys.framing);
            return Err(FieldError::invalid(&format!("config.{}", keys.validation), "Id", &allowed));
        }
        if let Some(strategy) = settings.get(keys.strategy).filter(|strategy| *strategy != "TopicName")
            && (settings.get(keys.subject).is_some() || settings.get(keys.framing) == Some("None"))
        {
            let allowed = format!("TopicName while {} is set or {} is None", keys.subject, keys.framing);
            return Err(FieldError::invalid(&format!("config.{}", keys.strategy), strategy, &allowed));
        }
    }
    if !settings.is_within_limits() {
        let allowed = format!("at most {} keys and {} bytes", Settings::MAX_KEYS, Settings::MAX_BYTES);
        return Err(FieldError::rejected(ErrorCode::InvalidArgument, "config", "it is too large", &allowed));
    }
    Ok(())
}
