//! Whether the other bookies have room for what a bookie stores. Pure.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tidemill_ledger::{BookieInfo, BookieTable};
use tidemill_types::{BookieId, BookieState};

use super::loads::Loads;

/// A bookie checks its disks every second, and reports with its next renewal. Copies that are newer may be missing from its report.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// What each bookie stored during the last passes, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Arrivals(BTreeMap<BookieId, VecDeque<(Duration, u64)>>);

impl Arrivals {
    /// Takes the replicas that have only just arrived off the bookies' room.
    pub(super) fn see(&mut self, table: &BookieTable, loads: &mut Loads, now: Duration) {
        self.0.retain(|bookie, _| table.get(*bookie).is_some());
        for bookie in table.iter() {
            let Some(stored) = loads.get(bookie.id).map(|load| load.stored) else { continue };
            let history = self.0.entry(bookie.id).or_default();
            while history.get(1).is_some_and(|(at, _)| *at + REPORT_DELAY <= now) {
                history.pop_front();
            }
            history.push_back((now, stored));
            let least = history.iter().map(|(_, bytes)| *bytes).min().unwrap_or(stored);
            loads.take_room(bookie.id, stored - least);
        }
    }
}

/// How many of the `stored` bytes that a drain of `source` has to copy would find no room. It does not consider pools and nodes.
pub(super) fn missing_bytes(table: &BookieTable, loads: &Loads, source: &BookieInfo, stored: u64) -> u64 {
    let Some(load) = loads.get(source.id) else { return 0 };
    let (mut in_zone, mut elsewhere) = (0_u64, 0_u64);
    // A replica leaves its zone only if no bookie there can have it.
    let mut leaving_zone = stored;
    for other in table.iter().filter(|b| b.id != source.id && b.state == BookieState::Rw) {
        let shared = load.shared.get(&other.id).copied().unwrap_or(0);
        let taken = loads.room_for_drain(other.id, source.id).min(stored.saturating_sub(shared));
        if other.zone == source.zone {
            in_zone = in_zone.saturating_add(taken);
            leaving_zone = leaving_zone.min(shared);
        } else {
            elsewhere = elsewhere.saturating_add(taken);
        }
    }
    stored.saturating_sub(in_zone).saturating_sub(elsewhere.min(leaving_zone))
}
