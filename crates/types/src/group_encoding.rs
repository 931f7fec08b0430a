//! The stored form of a group's configuration.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, SeqAccess, Visitor},
    ser::SerializeTuple,
};

use crate::{GroupConfig, GroupMode, Settings, cleanup::next};

/// Set in the mode's byte when settings follow the other fields. Without settings, the bytes are those of feature level 2.
const WITH_SETTINGS: u8 = 0x40;
/// Number of fields, including the settings.
const FIELDS: usize = 9;

impl Serialize for GroupConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let plain = self.settings.is_empty();
        let mode: u8 = match self.mode {
            GroupMode::Stream => 0,
            GroupMode::Queue => 1,
            GroupMode::FifoQueue => 2,
        };
        let mut s = serializer.serialize_tuple(FIELDS - usize::from(plain))?;
        s.serialize_element(&if plain { mode } else { mode | WITH_SETTINGS })?;
        s.serialize_element(&self.assignor)?;
        s.serialize_element(&self.static_assignment)?;
        s.serialize_element(&self.start_at)?;
        s.serialize_element(&self.session_ms)?;
        s.serialize_element(&self.rebalance_ms)?;
        s.serialize_element(&self.offsets_retention_ms)?;
        s.serialize_element(&self.last_reset)?;
        if !plain {
            s.serialize_element(&self.settings)?;
        }
        s.end()
    }
}

impl<'de> Deserialize<'de> for GroupConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(FIELDS, Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = GroupConfig;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the fields of a group's configuration in order")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<GroupConfig, A::Error> {
        let first: u8 = next(&mut seq, 0)?;
        let mode = match first & !WITH_SETTINGS {
            0 => GroupMode::Stream,
            1 => GroupMode::Queue,
            2 => GroupMode::FifoQueue,
            _ => return Err(de::Error::custom("unknown group mode")),
        };
        let mut config = GroupConfig {
            mode,
            assignor: next(&mut seq, 1)?,
            static_assignment: next(&mut seq, 2)?,
            start_at: next(&mut seq, 3)?,
            session_ms: next(&mut seq, 4)?,
            rebalance_ms: next(&mut seq, 5)?,
            offsets_retention_ms: next(&mut seq, 6)?,
            last_reset: next(&mut seq, 7)?,
            settings: Settings::default(),
        };
        if first & WITH_SETTINGS != 0 {
            config.settings = next(&mut seq, 8)?;
            if config.settings.is_empty() {
                return Err(de::Error::custom("the settings flag is set, but there are no settings"));
            }
        }
        Ok(config)
    }
}
