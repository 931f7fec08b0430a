//! What happens to old records of a topic, and the bytes of a topic's configuration.

use std::{fmt, time::Duration};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, SeqAccess, Visitor},
    ser::SerializeStruct,
};

use crate::{Replication, Settings, TopicConfig};

/// Topic key: how long a record stays uncompacted at least, in ms.
pub const MIN_COMPACTION_LAG: &str = "min.compaction.lag.ms";
/// Topic key: after how long a record is compacted whatever the dirty ratio, in ms. It requires feature level 12.
pub const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";
/// The topic key that chooses what happens at `retention.bytes`.
pub const RETENTION_OVERFLOW: &str = "retention.overflow";
/// The value of [`RETENTION_OVERFLOW`] with which a partition refuses new records instead of dropping its oldest ones.
pub const OVERFLOW_REJECT: &str = "reject";
/// Compaction begins when so many thousandths of the closed ledgers were not compacted yet: Kafka's half.
pub const MIN_DIRTY_PERMILLE: u16 = 500;
/// Tombstones live so long after they were first compacted: Kafka's.
pub const DELETE_HORIZON: Duration = Duration::from_secs(24 * 3600);

/// How old records are removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CleanupPolicy {
    /// Records are deleted by age and size.
    #[default]
    Delete,
    /// The latest record of each key is kept indefinitely.
    Compact,
    /// Both compaction and deletion apply.
    CompactAndDelete,
}

impl CleanupPolicy {
    /// Whether the last record of a key replaces those before it.
    #[must_use]
    pub fn compacts(self) -> bool {
        self != Self::Delete
    }

    /// Whether records go by time, size, or order.
    #[must_use]
    pub fn deletes(self) -> bool {
        self != Self::Compact
    }
}

/// Cleanup settings of a topic. `None` means the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Cleanup {
    /// The cleanup policy.
    pub policy: CleanupPolicy,
    /// Compaction starts when this share of the closed ledgers' bytes, in thousandths, is not yet compacted; `None` = 500.
    pub min_dirty_permille: Option<u16>,
    /// How long tombstones are kept after they are first compacted, in ms; `None` = 24 h.
    pub delete_horizon_ms: Option<u64>,
}

/// Set in the first byte when the fields of [`Cleanup`] follow the others: a configuration without them has the bytes that
/// it had before they existed.
const WITH_CLEANUP: u8 = 0x80;
/// Set in the first byte when settings follow all other fields.
const WITH_SETTINGS: u8 = 0x40;
const FIELDS: [&str; 9] = [
    "copies",
    "ack_quorum",
    "retention_ms",
    "retention_bytes",
    "max_message_bytes",
    "roll_bytes",
    "roll_ms",
    "cleanup",
    "settings",
];

impl Serialize for TopicConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let more = self.cleanup != Cleanup::default();
        if self.replication.copies >= WITH_SETTINGS {
            return Err(serde::ser::Error::custom("copies is above 63"));
        }
        let settings = !self.settings.is_empty();
        let count = FIELDS.len() - usize::from(!more) - usize::from(!settings);
        let mut s = serializer.serialize_struct("TopicConfig", count)?;
        let flag = if more { WITH_CLEANUP } else { 0 } | if settings { WITH_SETTINGS } else { 0 };
        s.serialize_field(FIELDS[0], &(self.replication.copies | flag))?;
        s.serialize_field(FIELDS[1], &self.replication.ack_quorum)?;
        s.serialize_field(FIELDS[2], &self.retention_ms)?;
        s.serialize_field(FIELDS[3], &self.retention_bytes)?;
        s.serialize_field(FIELDS[4], &self.max_message_bytes)?;
        s.serialize_field(FIELDS[5], &self.roll_bytes)?;
        s.serialize_field(FIELDS[6], &self.roll_ms)?;
        if more {
            s.serialize_field(FIELDS[7], &self.cleanup)?;
        }
        if settings {
            s.serialize_field(FIELDS[8], &self.settings)?;
        }
        s.end()
    }
}

impl<'de> Deserialize<'de> for TopicConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("TopicConfig", &FIELDS, Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = TopicConfig;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the fields of a topic's configuration in order")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<TopicConfig, A::Error> {
        let (copies, ack_quorum): (u8, u8) = (next(&mut seq, 0)?, next(&mut seq, 1)?);
        let mut config = TopicConfig {
            replication: Replication { copies: copies & !(WITH_CLEANUP | WITH_SETTINGS), ack_quorum },
            retention_ms: next(&mut seq, 2)?,
            retention_bytes: next(&mut seq, 3)?,
            max_message_bytes: next(&mut seq, 4)?,
            roll_bytes: next(&mut seq, 5)?,
            roll_ms: next(&mut seq, 6)?,
            cleanup: Cleanup::default(),
            settings: Settings::default(),
        };
        if copies & WITH_CLEANUP != 0 {
            config.cleanup = next(&mut seq, 7)?;
            if config.cleanup == Cleanup::default() {
                return Err(de::Error::custom("fields of the cleanup that need not be there"));
            }
        }
        if copies & WITH_SETTINGS != 0 {
            config.settings = next(&mut seq, 8)?;
            if config.settings.is_empty() {
                return Err(de::Error::custom("the settings flag is set, but there are no settings"));
            }
        }
        Ok(config)
    }
}

pub(crate) fn next<'de, A: SeqAccess<'de>, T: Deserialize<'de>>(
    seq: &mut A,
    at: usize,
) -> Result<T, A::Error> {
    seq.next_element()?.ok_or_else(|| de::Error::invalid_length(at, &"a field more"))
}
