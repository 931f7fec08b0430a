//! The settings of offloading: those of a broker, and those of a topic.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidemill_types::{LedgerId, TopicConfig};

/// Smallest ledger that is sealed for its size, bytes.
const LEAST_SEAL_BYTES: u64 = 1 << 20;
/// While a bookie is short of space, a ledger is sealed at this size, bytes.
const SEAL_BYTES_WHEN_FULL: u64 = 16 << 20;
/// With this many ledgers waiting for upload none is sealed early, so that an outage of the store cannot fill the chain.
const MAX_SEALED_BACKLOG: usize = 256;

/// Limits and times of offloading that all partitions of a broker share.
#[derive(Clone, Debug)]
pub struct TierConfig {
    /// How long bookies keep a ledger after its upload, unless the topic sets `local.retention.ms`.
    pub deletion_lag: Duration,
    /// How long a record waits for its ledger to be sealed, unless the topic sets `offload.max.wait.ms`.
    pub max_wait: Duration,
    /// A bookie with less free space loses its offloaded ledgers at once, bytes.
    pub min_free_bytes: u64,
    /// Ledgers that are uploaded at the same time.
    pub uploads: usize,
    /// This many consecutive tier-only ledgers are moved into a manifest.
    pub collapse_after: usize,
    /// How long an object stays after it was last needed, so that reads in progress can finish.
    pub garbage_delay: Duration,
    /// An object that the metadata does not name is deleted at this age.
    pub orphan_age: Duration,
    /// The ledgers whose loss was accepted in a restore. They have no object, and read as lost records.
    pub lost_ledgers: Arc<BTreeSet<LedgerId>>,
}

impl Default for TierConfig {
    fn default() -> Self {
        Self {
            // Time to notice a wrong bucket while the bookies still have everything.
            deletion_lag: Duration::from_hours(4),
            // The recovery point of a restore. A shorter wait means more and smaller objects.
            max_wait: Duration::from_hours(1),
            // Room for two ledgers of the default size.
            min_free_bytes: 2 << 30,
            uploads: 4,
            collapse_after: 32,
            garbage_delay: Duration::from_mins(1),
            orphan_age: Duration::from_hours(24),
            lost_ledgers: Arc::default(),
        }
    }
}

/// How long bookies keep an offloaded ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LocalTime {
    /// For this many ms after its upload.
    AfterUpload(i64),
    /// For this many ms after its last record was appended.
    AfterAppend(i64),
    /// Without a time limit.
    Unlimited,
}

/// What applies to one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Policy {
    /// Ledgers are uploaded, and dropped from the bookies.
    pub enabled: bool,
    /// Uploaded ledgers are dropped from the bookies even if no more are uploaded.
    pub always_drops_local: bool,
    /// How long bookies keep an offloaded ledger.
    pub local_time: LocalTime,
    /// Bookies keep this many of the partition's newest bytes. `None` is no limit.
    pub local_bytes: Option<u64>,
    /// A ledger is sealed when its first record has waited this long.
    pub seal_after: Duration,
    /// A ledger is sealed at this size, bytes.
    pub seal_bytes: u64,
    /// The length of a run of tier-only ledgers that is moved into a manifest. `None` for a compacted topic, whose ledgers are
    /// merged by compaction.
    pub collapse_after: Option<usize>,
}

impl Policy {
    /// The policy of a topic. `roll_bytes` is the broker's default ledger size.
    #[must_use]
    pub fn of(topic: &TopicConfig, config: &TierConfig, roll_bytes: u64) -> Self {
        let settings = &topic.settings;
        let local_bytes = settings.parse::<u64>("local.retention.bytes");
        let max_wait = settings.parse("offload.max.wait.ms").map_or(config.max_wait, Duration::from_millis);
        // Without offloading, ledgers are never smaller than a 32nd of the retention, to keep the chain short. Manifests do that here.
        let roll_age = topic.roll_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis);
        let for_retention = local_bytes.map_or(u64::MAX, |bytes| (bytes / 4).max(LEAST_SEAL_BYTES));
        Self {
            enabled: is_enabled(topic),
            // A full disk needs a remedy while the settings are unknown.
            always_drops_local: topic.is_unknown() && settings.parse("offload.enabled").unwrap_or(true),
            local_time: match settings.parse::<i64>("local.retention.ms") {
                None => LocalTime::AfterUpload(millis(config.deletion_lag)),
                Some(ms) if ms < 0 => LocalTime::Unlimited,
                Some(ms) => LocalTime::AfterAppend(ms),
            },
            local_bytes,
            seal_after: roll_age.map_or(max_wait, |age| age.min(max_wait)),
            seal_bytes: topic.roll_bytes.unwrap_or(roll_bytes).min(for_retention),
            collapse_after: (!topic.cleanup.policy.compacts()).then_some(config.collapse_after.max(2)),
        }
    }

    /// Whether bookies drop an uploaded ledger sooner or later. A drain then drops it early instead of copying it.
    #[must_use]
    pub fn drops_local(&self) -> bool {
        (self.enabled || self.always_drops_local)
            && (self.local_time != LocalTime::Unlimited || self.local_bytes.is_some())
    }

    /// Whether to seal an open ledger that has records. `backlog` is the number of sealed ledgers that wait for upload.
    #[must_use]
    pub fn seals(&self, bytes: u64, waited: Duration, short_of_space: bool, backlog: usize) -> bool {
        let limit = if short_of_space { self.seal_bytes.min(SEAL_BYTES_WHEN_FULL) } else { self.seal_bytes };
        self.enabled && backlog < MAX_SEALED_BACKLOG && (bytes >= limit || waited >= self.seal_after)
    }

    /// [`Self::seals`] while the disks refuse records. The ledger cannot grow, and only its upload can free its space.
    pub(crate) fn seals_on_full_disks(&self, bytes: u64, backlog: usize) -> bool {
        self.enabled && backlog < MAX_SEALED_BACKLOG && bytes >= LEAST_SEAL_BYTES
    }
}

/// False if the topic has opted out of offloading.
#[must_use]
pub fn is_enabled(topic: &TopicConfig) -> bool {
    // A topic whose settings are unknown may have had `offload.enabled=false`.
    !topic.is_unknown() && topic.settings.parse("offload.enabled").unwrap_or(true)
}

pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(settings: &[(&str, &str)]) -> Policy {
        let mut topic = TopicConfig::default();
        for (key, value) in settings {
            topic.settings.set(key, Some((*value).to_owned()));
        }
        Policy::of(&topic, &TierConfig::default(), 1 << 30)
    }

    #[test]
    fn settings_override_the_defaults() {
        let default = policy(&[]);
        assert!(default.enabled);
        assert_eq!((default.local_time, default.local_bytes), (LocalTime::AfterUpload(14_400_000), None));
        let unlimited = policy(&[("local.retention.ms", "-1"), ("local.retention.bytes", "-1")]);
        assert_eq!((unlimited.local_time, unlimited.local_bytes), (LocalTime::Unlimited, None));
        assert_eq!(policy(&[("local.retention.bytes", "41943040")]).seal_bytes, 10 << 20);
        assert_eq!(policy(&[("local.retention.bytes", "0")]).seal_bytes, 1 << 20);
    }

    #[test]
    fn a_ledger_is_sealed_by_age_size_or_a_full_bookie_but_not_during_a_long_outage() {
        let (p, second) = (policy(&[("offload.max.wait.ms", "5000")]), Duration::from_secs(1));
        assert!(!p.seals(20 << 20, 4 * second, false, 0));
        assert!(p.seals(1, 5 * second, false, 0) && p.seals(1 << 30, second, false, 0));
        assert!(p.seals(20 << 20, second, true, 0) && !p.seals(1 << 20, second, true, 0));
        assert!(!p.seals(1, 5 * second, false, MAX_SEALED_BACKLOG));
        assert!(!policy(&[("offload.enabled", "false")]).seals(1 << 30, second, true, 0));
    }
}
