//! Partitions that are pinned to one broker each.

use std::{collections::BTreeMap, fmt};

use tidemill_types::Settings;

use crate::is_name_list;

/// Topic key that pins partitions to brokers, as in `broker-0:0,2;broker-1:1`. It requires feature level 12.
pub const OWNER_PARTITIONS: &str = "placement.owner.partitions";
/// What [`Pins::is_valid`] accepts, for error messages.
pub const PIN_LIST: &str = "BROKER:PARTITION,PARTITION;BROKER:PARTITION with each partition once, and at most 16384 characters in all";
/// The longest value, in bytes. It has room for about 3,000 partitions.
const MAX_BYTES: usize = 16 << 10;

/// The name of the broker that should own each pinned partition of a topic, by index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pins<'a>(pub BTreeMap<u32, &'a str>);

impl<'a> Pins<'a> {
    /// Reads [`OWNER_PARTITIONS`].
    #[must_use]
    pub fn of(settings: &'a Settings) -> Self {
        settings.get(OWNER_PARTITIONS).and_then(Self::parse).unwrap_or_default()
    }

    /// Whether `value` is valid for [`OWNER_PARTITIONS`].
    #[must_use]
    pub fn is_valid(value: &str) -> bool {
        value.len() <= MAX_BYTES && Pins::parse(value).is_some()
    }

    fn parse(value: &'a str) -> Option<Self> {
        let mut pins = BTreeMap::new();
        for entry in value.split(';') {
            let (broker, partitions) = entry.split_once(':')?;
            if !is_name_list(broker) || broker.contains(',') {
                return None;
            }
            for partition in partitions.split(',') {
                if pins.insert(partition.parse::<u32>().ok()?, broker).is_some() {
                    return None;
                }
            }
        }
        Some(Self(pins))
    }
}

/// The value of [`OWNER_PARTITIONS`]. It is empty without pins.
impl fmt::Display for Pins<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_broker = BTreeMap::<&str, Vec<String>>::new();
        for (partition, broker) in &self.0 {
            by_broker.entry(*broker).or_default().push(partition.to_string());
        }
        let entries: Vec<_> = by_broker
            .iter()
            .map(|(broker, partitions)| format!("{broker}:{}", partitions.join(",")))
            .collect();
        f.write_str(&entries.join(";"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pins_are_read_as_they_are_written() {
        let pins = Pins([(0, "b-1"), (1, "b-0"), (2, "b-1")].into());
        assert_eq!(pins.to_string(), "b-0:1;b-1:0,2");
        assert_eq!(Pins::parse("b-0:1;b-1:0,2"), Some(pins));
        for bad in ["", "b", "b:", ":1", "b:1;", "a,b:1", "a:1;b:1", "b:-1"] {
            assert!(!Pins::is_valid(bad), "{bad}");
        }
    }
}
