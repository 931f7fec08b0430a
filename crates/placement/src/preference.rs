//! A topic's placement settings: the bookie pools that should store it and the brokers that should own its partitions.

use tidemill_types::{Member, Settings};

/// Topic key that lists bookie pools.
pub const BOOKIE_POOLS: &str = "placement.bookie.pools";
/// Topic key that lists the zones of preferred owners.
pub const OWNER_ZONES: &str = "placement.owner.zones";
/// Topic key that lists preferred owners by name.
pub const OWNER_BROKERS: &str = "placement.owner.brokers";
/// What [`is_name_list`] accepts, for error messages.
pub const NAME_LIST: &str = "a comma-separated list of names from a-z, A-Z, 0-9, '.', '_' and '-', with at most 1024 characters in all";

/// Whether `value` is valid for one of the placement keys.
#[must_use]
pub fn is_name_list(value: &str) -> bool {
    let valid = |name: &str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
    };
    value.len() <= 1024 && value.split(',').all(valid)
}

/// The pool of the bookie with this name: the name without its ordinal and without the prefix `CLUSTER-bookie-`. Both
/// `demo-bookie-ssd-2` and `ssd-2` are in the pool `ssd`.
#[must_use]
pub fn pool_of(name: &str) -> &str {
    let stem = match name.rsplit_once('-') {
        Some((stem, ordinal)) if ordinal.parse::<u32>().is_ok() => stem,
        _ => name,
    };
    stem.split_once("-bookie-").map_or(stem, |(_, pool)| pool)
}

/// The placement settings of one topic. An empty list means no preference.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preference<'a> {
    /// Pools whose bookies should store the topic.
    pub pools: Vec<&'a str>,
    /// Zones whose brokers should own its partitions.
    pub zones: Vec<&'a str>,
    /// Further brokers that should own them.
    pub brokers: Vec<&'a str>,
}

impl<'a> Preference<'a> {
    /// Reads the placement keys.
    #[must_use]
    pub fn of(settings: &'a Settings) -> Self {
        let list = |key| settings.get(key).map_or_else(Vec::new, |value| value.split(',').collect());
        Self { pools: list(BOOKIE_POOLS), zones: list(OWNER_ZONES), brokers: list(OWNER_BROKERS) }
    }

    /// Whether the topic prefers some brokers to others.
    #[must_use]
    pub fn has_owners(&self) -> bool {
        !self.zones.is_empty() || !self.brokers.is_empty()
    }

    /// Whether this broker is in a listed zone or is listed by name.
    #[must_use]
    pub fn prefers_owner(&self, broker: &Member) -> bool {
        self.zones.contains(&broker.zone.as_str()) || self.brokers.contains(&broker.name.as_str())
    }

    /// Whether this bookie is in a listed pool.
    #[must_use]
    pub fn prefers_bookie(&self, bookie: &Member) -> bool {
        self.pools.contains(&pool_of(&bookie.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_derived_from_the_name() {
        for (name, pool) in [
            ("demo-bookie-ssd-2", "ssd"),
            ("my-demo-bookie-big-hdd-2-10", "big-hdd-2"),
            ("demo-bookie-old-bookie-ssd-0", "old-bookie-ssd"),
            ("ssd-2", "ssd"),
            ("rack-a", "rack-a"),
        ] {
            assert_eq!(pool_of(name), pool);
        }
    }

    #[test]
    fn lists_are_validated() {
        assert!(is_name_list("eu-west-1a,Zone_2.b"));
        for bad in ["", "a,", "a,,b", "a, b", "a\n", &"a".repeat(1025)] {
            assert!(!is_name_list(bad), "{bad:?}");
        }
    }
}
