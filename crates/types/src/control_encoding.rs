//! The stored form of a topic's control record. Without growths, the bytes are those of feature level 3.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Claim, Tombstone, TopicControl, TopicId, Version, growth::Growths};

/// The last fields. Its first two variants are the encoding of an optional tombstone.
#[derive(Serialize, Deserialize)]
enum ControlEnd<T, G> {
    Live,
    Deleted(T),
    Grown(Option<T>, G),
}

impl Serialize for TopicControl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let end = match (&self.tombstone, self.growths.0.is_empty()) {
            (None, true) => ControlEnd::Live,
            (Some(tombstone), true) => ControlEnd::Deleted(tombstone),
            (tombstone, false) => ControlEnd::Grown(tombstone.as_ref(), &self.growths),
        };
        (self.topic, self.version, &self.claim, end).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TopicControl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (topic, version, claim, end) =
            <(TopicId, Version, Option<Claim>, ControlEnd<Tombstone, Growths>)>::deserialize(deserializer)?;
        let (tombstone, growths) = match end {
            ControlEnd::Live => (None, Growths::default()),
            ControlEnd::Deleted(tombstone) => (Some(tombstone), Growths::default()),
            ControlEnd::Grown(tombstone, growths) => (tombstone, growths),
        };
        Ok(Self { topic, version, claim, tombstone, growths })
    }
}
