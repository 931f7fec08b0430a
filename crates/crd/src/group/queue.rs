//! The fields of a ConsumerGroup that become the settings of its queue.

use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tidemill_queue::{OptionError, Options, TABLE};

use super::{ConsumerGroupSpec, GroupMode};
use crate::{shared::setting_field::values_of, topic::Violation};

/// Selects the records that become messages of the queue. A record must match both `keys` and `headers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Filter {
    /// Key patterns, of which one must match, such as `orders.*.eu`. Words are separated by dots; `*` matches one word and `#` any number.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 64), inner(regex(pattern = "^[^,]+$"), length(min = 1, max = 255)))
    )]
    pub keys: Vec<String>,
    /// Values that headers must have, by header name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Whether All of `headers` must match, which is the default, or Any of them.
    #[serde(rename = "match", skip_serializing_if = "Option::is_none")]
    pub match_: Option<HeaderMatch>,
}

/// How many header conditions must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum HeaderMatch {
    /// Every one.
    All,
    /// At least one.
    Any,
}

/// Where a deduplication ID must be unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum DedupScope {
    /// In the whole queue.
    Queue,
    /// In its message group.
    MessageGroup,
}

/// What a queue does with a message that is given up and reaches no destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum GivenUp {
    /// It keeps the message among its own dead letters.
    Keep,
    /// It destroys the message.
    Drop,
}

/// What a queue does at its length limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum Overflow {
    /// It removes its oldest messages.
    DropHead,
    /// It refuses new messages.
    RejectPublish,
    /// New messages become dead letters.
    RejectPublishDeadLetter,
}

/// The settings of the queue; empty in mode Stream.
///
/// # Errors
/// The first field whose value the queue would refuse.
pub(crate) fn settings(spec: &ConsumerGroupSpec) -> Result<BTreeMap<String, String>, Violation> {
    let mut all: BTreeMap<String, String> = BTreeMap::new();
    if spec.mode == GroupMode::Stream {
        return Ok(all);
    }
    let mut spec = spec.clone();
    let mut seen = BTreeSet::new();
    spec.topics.retain(|topic| seen.insert(topic.clone()));
    let spec = json!(spec);
    for setting in TABLE.iter().map(|row| &row.setting) {
        for (key, value) in values_of(setting, &spec) {
            // What is no duration or size is passed on, and is refused as no number.
            all.insert(key, value.unwrap_or_else(|error| format!("'{}'", error.text)));
            // Some settings are valid only together with earlier ones.
            if let Err(error) = Options::parse(&all.iter().collect()) {
                let why = match error {
                    OptionError::Invalid { allowed, .. } if setting.key.ends_with(".ms") => {
                        format!("must be {allowed} milliseconds")
                    }
                    OptionError::Invalid { allowed, .. } => format!("must be {allowed}"),
                    OptionError::UnknownKey(_) => "a name must not be empty".to_owned(),
                };
                return Err(Violation::new(&format!("spec.{}", setting.field.unwrap_or_default()), why));
            }
        }
    }
    Ok(all)
}
