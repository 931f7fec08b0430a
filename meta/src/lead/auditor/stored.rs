//! The ledgers that bookies store, in the order in which they are repaired. Pure.

use std::time::Duration;

use tidemill_ledger::{BookieInfo, BookieTable};
use tidemill_metadata::State;
use tidemill_partition_log::tier::{LocalTime, Policy, TierConfig};
use tidemill_runtime::defaults;
use tidemill_types::{BookieState, LedgerRecord, TopicConfig};

use super::sizes::Sizes;

/// Data that leaves the bookies within this time is not worth moving.
const SOON: Duration = Duration::from_hours(1);

/// A ledger that has replicas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored<'a> {
    pub(super) ledger: &'a LedgerRecord,
    /// What its largest replica takes on a disk.
    pub(super) bytes: u64,
    /// The bucket has it, and its owner drops it from a draining bookie.
    pub(super) is_offloaded: bool,
    /// It is expected to stay on the bookies for more than [`SOON`].
    pub(super) lasts: bool,
}

/// Those with the fewest safe replicas come first, and those that the bucket has come last. Equal ones are in order of ID.
pub(super) fn by_urgency<'a>(state: &'a State, table: &BookieTable, sizes: &Sizes) -> Vec<Stored<'a>> {
    let tiers = TierConfig::default();
    let stored = state.ledgers().filter(|l| !l.is_tier_only());
    let mut all: Vec<_> =
        stored.map(|ledger| classify(state, ledger, sizes.of_ledger(ledger), &tiers)).collect();
    all.sort_by_cached_key(|stored| (stored.is_offloaded, replicas(stored.ledger, table)));
    all
}

/// The replicas of the weakest fragment: those that are staying, and those that can be read.
fn replicas(ledger: &LedgerRecord, table: &BookieTable) -> (usize, usize) {
    let counts = ledger.fragments.iter().map(|fragment| {
        let live = || fragment.ensemble.iter().filter_map(|b| table.get(*b)).filter(|b| b.live);
        let is_staying = |b: &&BookieInfo| matches!(b.state, BookieState::Rw | BookieState::Ro);
        let staying = live().filter(is_staying).count();
        (staying, staying + live().filter(|b| b.state == BookieState::Draining).count())
    });
    counts.min().unwrap_or_default()
}

/// The quorum does not know the brokers' settings, so it assumes their defaults.
fn classify<'a>(state: &State, ledger: &'a LedgerRecord, bytes: u64, tiers: &TierConfig) -> Stored<'a> {
    let Some(topic) = state.topic(ledger.partition.topic).filter(|topic| !topic.deleting) else {
        return Stored { ledger, bytes, is_offloaded: false, lasts: false };
    };
    let soon_ms = state.wall_ms().saturating_add(millis(SOON));
    let is_retained =
        retention_ms(&topic.config).is_none_or(|ms| ledger.created_ms.saturating_add(ms) > soon_ms);
    let dropped = state
        .tier_segment(ledger.partition, ledger.id)
        .map(|segment| (segment, Policy::of(&topic.config, tiers, defaults::ROLL_BYTES)))
        .filter(|(_, policy)| policy.drops_local());
    let stays_local = dropped.is_none_or(|(segment, policy)| {
        policy.local_bytes.is_none()
            && matches!(policy.local_time, LocalTime::AfterAppend(ms) if segment.last_append_ms.saturating_add(ms) > soon_ms)
    });
    Stored { ledger, bytes, is_offloaded: dropped.is_some(), lasts: is_retained && stays_local }
}

fn retention_ms(topic: &TopicConfig) -> Option<i64> {
    let ms = topic.retention_ms.unwrap_or(millis(defaults::RETENTION));
    (topic.cleanup.policy.deletes() && ms >= 0).then_some(ms)
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
