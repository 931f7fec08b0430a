//! The progress of each drain, and the estimate for each bookie that is not draining. Pure.

use std::{collections::BTreeMap, time::Duration};

use tidemill_ledger::BookieTable;
use tidemill_metadata::State;
use tidemill_proto::meta::DrainStatus;
use tidemill_types::{BookieId, BookieState, LedgerRecord};

use super::{
    loads::{Load, Loads, members},
    room::missing_bytes,
    sizes::Sizes,
};
use crate::lead::placement::Capacity;

/// The copy rate until a bookie has measured one, in bytes per second. The smallest network volumes of the clouds are a little faster.
const ASSUMED_RATE: u64 = 100 << 20;
/// What a ledger takes however small it is, because each needs two commands and a turn.
const MS_PER_LEDGER: u64 = 20;
/// A drain has stalled if no ledger has left for this long, and the current ones are overdue.
const STALLED_AFTER: Duration = Duration::from_mins(5);

/// The drains that are running.
#[derive(Debug, Default)]
pub(super) struct Drains {
    running: BTreeMap<BookieId, Drain>,
    /// What the brokers' open ledgers store on each bookie. A drain closes and copies those too.
    pub(super) open_bytes: BTreeMap<BookieId, u64>,
}

#[derive(Debug)]
struct Drain {
    started: Duration,
    progressed: Duration,
    /// What the bookie had at the last pass.
    ledgers: u64,
    bytes: u64,
    moved_bytes: u64,
}

/// A copy rate, in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rate {
    bytes: u64,
    is_measured: bool,
}

impl Drains {
    pub(super) fn see(&mut self, table: &BookieTable, loads: &Loads, now: Duration) {
        self.running.retain(|id, _| table.get(*id).is_some_and(|b| b.state == BookieState::Draining));
        for bookie in table.iter().filter(|b| b.state == BookieState::Draining) {
            let Some(load) = loads.get(bookie.id) else { continue };
            let (ledgers, bytes) = (load.ledgers, load.to_copy + load.offloaded);
            let new = Drain { started: now, progressed: now, ledgers, bytes, moved_bytes: 0 };
            let drain = self.running.entry(bookie.id).or_insert(new);
            if ledgers < drain.ledgers {
                drain.progressed = now;
            }
            drain.moved_bytes += drain.bytes.saturating_sub(bytes);
            (drain.ledgers, drain.bytes) = (ledgers, bytes);
        }
    }

    /// When the latest drain of one of the ledger's bookies started. `None` if there is none, or if a replica is unavailable, which
    /// leaves no time to wait for anything.
    pub(super) fn planned_since(&self, ledger: &LedgerRecord, table: &BookieTable) -> Option<Duration> {
        if self.running.is_empty() {
            return None;
        }
        let members = members(ledger);
        let is_available = |id: &BookieId| {
            table.get(*id).is_some_and(|b| {
                b.live && matches!(b.state, BookieState::Rw | BookieState::Ro | BookieState::Draining)
            })
        };
        let started = members.iter().filter_map(|id| self.running.get(id)).map(|drain| drain.started).max();
        started.filter(|_| members.iter().all(is_available))
    }

    pub(super) fn status(
        &self,
        state: &State,
        table: &BookieTable,
        loads: &Loads,
        sizes: &Sizes,
        reports: &BTreeMap<BookieId, Capacity>,
        now: Duration,
    ) -> Vec<DrainStatus> {
        let fastest = reports.values().map(|c| c.report.copy_bytes_per_second).max().unwrap_or(0);
        let rate_to = |bookie: BookieId| receiving_rate(reports.get(&bookie), fastest);
        // The bookie that will receive a drain may not exist yet, so it is taken to be like the slowest one of the zone.
        let mut zones: BTreeMap<&str, Rate> = BTreeMap::new();
        for bookie in table.iter().filter(|b| b.state == BookieState::Rw && b.live) {
            let rate = rate_to(bookie.id);
            zones.entry(&bookie.zone).and_modify(|slowest| *slowest = rate.min(*slowest)).or_insert(rate);
        }
        let mut all = Vec::new();
        for bookie in table.iter().filter(|b| !matches!(b.state, BookieState::Lost | BookieState::Retired)) {
            let (Some(load), Some(member)) = (loads.get(bookie.id), state.member(bookie.id)) else {
                continue;
            };
            let rate = (load.receivers.iter().map(|b| rate_to(*b)))
                .reduce(|a, b| Rate {
                    bytes: a.bytes.saturating_add(b.bytes),
                    is_measured: a.is_measured && b.is_measured,
                })
                .or_else(|| zones.get(bookie.zone.as_str()).copied())
                .unwrap_or_else(|| rate_to(bookie.id));
            let drain = self.running.get(&bookie.id);
            let open_bytes = self.open_bytes.get(&bookie.id).copied().unwrap_or(0);
            let remaining_bytes = load.to_copy.saturating_add(open_bytes);
            let stored_bytes = if sizes.has_listing(bookie.id) {
                load.stored_to_copy
            } else {
                // These are lengths, which can be far more than its disks hold.
                let used = reports.get(&bookie.id).map(|c| c.report.total_bytes.saturating_sub(c.free_bytes));
                load.stored_to_copy.saturating_add(open_bytes).min(used.unwrap_or(u64::MAX))
            };
            let missing_bytes = missing_bytes(table, loads, bookie, stored_bytes);
            let lacks_room = load.waits_for_room || missing_bytes > 0;
            all.push(DrainStatus {
                bookie: bookie.id.0.as_bytes().to_vec(),
                name: member.name.clone(),
                draining: drain.is_some(),
                ledgers: load.ledgers,
                remaining_bytes,
                offloaded_bytes: load.offloaded,
                moved_bytes: drain.map_or(0, |drain| drain.moved_bytes),
                remaining_ms: rate.ms_for(remaining_bytes).max(load.ledgers * MS_PER_LEDGER),
                bytes_per_second: rate.bytes,
                measured: rate.is_measured,
                stalled: drain.is_some_and(|drain| drain.is_stalled(load, rate, now)),
                stored_bytes,
                missing_bytes,
                paused: drain.is_some() && lacks_room && load.receivers.is_empty(),
            });
        }
        all
    }
}

impl Drain {
    fn is_stalled(&self, load: &Load, rate: Rate, now: Duration) -> bool {
        let current = Duration::from_millis(rate.ms_for(load.to_copy.saturating_sub(load.unassigned)));
        load.ledgers > 0
            && now.saturating_sub(self.progressed) >= STALLED_AFTER.max(current.saturating_mul(2))
    }
}

impl Rate {
    fn ms_for(self, bytes: u64) -> u64 {
        bytes.saturating_mul(1_000).div_ceil(self.bytes)
    }
}

/// The bookie's own measurement, or else the `fastest` of the others, within its limit. It is above 0.
fn receiving_rate(capacity: Option<&Capacity>, fastest: u64) -> Rate {
    let (own, limit) =
        capacity.map_or((0, 0), |c| (c.report.copy_bytes_per_second, c.report.copy_limit_bytes_per_second));
    let measured = [own, fastest].into_iter().find(|rate| *rate > 0);
    let bytes = measured.unwrap_or(ASSUMED_RATE);
    Rate { bytes: if limit > 0 { bytes.min(limit) } else { bytes }, is_measured: measured.is_some() }
}
