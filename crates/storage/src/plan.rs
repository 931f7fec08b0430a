//! Finds consecutive entries of a ledger without reading them. The ledger is locked once for many entries, not for each.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use crate::{
    format::{index::Place, record::RECORD_HEAD},
    lane::Lane,
    ledger::LedgerState,
    range::Wanted,
    segment::{Extent, Segment},
    shared::Shared,
    window::{MAX_GAP, bounds},
};

/// One read from the disk covers at most this many bytes.
const MAX_READ: u64 = 1 << 20;
/// The most entries of a plan.
const MAX_ENTRIES: usize = 16_384;
/// The most rows of the active segment that are planned at once. Adds wait for the same lock, and a read may have a lower priority.
const ROWS_PER_LOCK: usize = 256;
/// The most stretches of a plan, because each may cost a request to the disk.
const MAX_STRETCHES: usize = 1_024;

/// Entries that are stored close together in one segment.
pub(crate) struct Wave {
    pub(crate) segment: Arc<Segment>,
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// Its part of [`Plan::stretches`].
    pub(crate) stretches: Range<usize>,
}

pub(crate) enum Step {
    Memory(Bytes),
    Read(Wave),
}

/// Why a plan has no more entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It has as many entries as were wanted.
    Complete,
    /// The next entry would exceed the bytes that were wanted.
    Full,
    /// The next entry was not found. That says nothing about it (R14).
    NotFound,
}

/// Where consecutive entries are, in their order.
pub(crate) struct Plan {
    pub(crate) steps: Vec<Step>,
    /// A stretch is one or more entries or blocks with only record headers between them.
    pub(crate) stretches: Vec<Place>,
    pub(crate) entries: usize,
    pub(crate) end: End,
    /// The entry after the plan.
    pub(crate) next: i64,
    max_entries: usize,
    bytes_left: usize,
    entry_overhead: usize,
    /// What each further entry of a block counts towards the bytes that were wanted.
    packed_entry_bytes: usize,
    /// The segment's number and the place of the last entry, unless that is in memory.
    last_place: Option<(u32, Place)>,
}

/// The sealed segments that may have the next entry.
struct Sealed {
    /// The newest first.
    extents: Vec<Extent>,
    /// The entry before the next one that may also be stored elsewhere.
    last: i64,
}

impl Plan {
    /// The first and the last block may have more entries than the plan.
    pub(crate) fn new(shared: &Shared, wanted: Wanted<'_>, packed_entry_bytes: usize) -> Self {
        let mut plan = Self {
            steps: Vec::new(),
            stretches: Vec::new(),
            entries: 0,
            end: End::NotFound,
            next: wanted.first.0,
            max_entries: wanted.max_entries,
            bytes_left: wanted.max_bytes,
            entry_overhead: wanted.entry_overhead,
            packed_entry_bytes,
            last_place: None,
        };
        while plan.end == End::NotFound
            && shared.poisoned().is_none()
            && let Some(ledger) = shared.ledgers.get(wanted.ledger)
        {
            let lane = shared.lane_of(&ledger);
            let before = plan.entries;
            let state = ledger.state.lock();
            if state.dead {
                continue;
            }
            let sealed = plan.add_active(lane, &state);
            drop(state);
            let has_moved = sealed.is_some_and(|sealed| plan.add_sealed(shared, lane, &sealed).is_none());
            if plan.entries == before && !has_moved {
                break;
            }
        }
        plan
    }

    /// Adds the next entries that the active segment has. If it does not have the first of them, returns where else to look.
    fn add_active(&mut self, lane: &Lane, state: &LedgerState) -> Option<Sealed> {
        let mut last = i64::MAX;
        if let Some(active) = &state.active {
            let rows = &active.rows[active.rows.partition_point(|row| row.entry < self.next)..];
            if rows.first().is_some_and(|row| row.entry == self.next) {
                let segment = lane.segment(active.segment)?;
                for row in rows.iter().take(ROWS_PER_LOCK) {
                    let is_added = row.entry == self.next
                        && match &row.bytes {
                            Some(bytes) => self.add_memory(bytes),
                            None if self.last_place == Some((segment.number, row.place)) => {
                                self.add_packed(true)
                            }
                            None => self.add_place(&segment, row.place),
                        };
                    if !is_added {
                        break;
                    }
                }
                return None;
            }
            last = rows.first().map_or(last, |row| row.entry - 1);
        }
        let later = state.extents.iter().filter(|extent| extent.first > self.next);
        let last = later.map(|extent| extent.first - 1).fold(last, i64::min);
        let extents = state.extents.iter().rev().filter(|extent| extent.contains(self.next));
        Some(Sealed { extents: extents.copied().collect(), last })
    }

    /// Adds the next entries from the newest extent that has the first of them. Returns `None` if a segment was replaced meanwhile.
    ///
    /// It stops at an index page that cannot be read. The single read reports that, or finds a repaired entry in another segment (R24).
    fn add_sealed(&mut self, shared: &Shared, lane: &Lane, sealed: &Sealed) -> Option<()> {
        let mut last = sealed.last;
        for extent in &sealed.extents {
            let segment = lane.segment(extent.segment)?;
            let before = self.entries;
            let walked = segment.walk(&shared.cache, extent, self.next, |entry, place| {
                if entry > self.next {
                    // This extent replaces the older ones from that entry on.
                    last = last.min(entry - 1);
                }
                if self.last_place == Some((segment.number, place)) && self.entries > before {
                    return self.add_packed(entry == self.next && entry <= last);
                }
                entry == self.next && entry <= last && self.add_place(&segment, place)
            });
            if walked.is_err() || self.entries > before || self.end != End::NotFound {
                break;
            }
        }
        Some(())
    }

    /// Counts an entry of `len` bytes, or ends the plan before it.
    fn admit(&mut self, len: usize) -> bool {
        let cost = len + self.entry_overhead;
        if self.end == End::NotFound && self.entries > 0 && cost > self.bytes_left {
            self.end = End::Full;
        }
        if self.end != End::NotFound {
            return false;
        }
        self.bytes_left = self.bytes_left.saturating_sub(cost);
        self.entries += 1;
        self.next = self.next.saturating_add(1);
        if self.entries >= self.max_entries.min(MAX_ENTRIES) || self.stretches.len() >= MAX_STRETCHES {
            self.end = End::Complete;
        }
        true
    }

    /// Counts a further entry of the last block, which is read anyway. If the entry is not the current one, the plan ends, because
    /// only its last block may be cut short.
    fn add_packed(&mut self, is_current: bool) -> bool {
        let is_added = is_current && self.entries < self.max_entries;
        if is_added {
            self.bytes_left = self.bytes_left.saturating_sub(self.packed_entry_bytes);
            self.entries += 1;
            self.next = self.next.saturating_add(1);
        }
        if !is_added || self.entries >= self.max_entries.min(MAX_ENTRIES) {
            self.end = End::Complete;
        }
        is_added
    }

    fn add_memory(&mut self, bytes: &Bytes) -> bool {
        let is_admitted = self.admit(bytes.len());
        if is_admitted {
            self.steps.push(Step::Memory(bytes.clone()));
            self.last_place = None;
        }
        is_admitted
    }

    fn add_place(&mut self, segment: &Arc<Segment>, place: Place) -> bool {
        if !self.admit(place.len as usize) {
            return false;
        }
        self.last_place = Some((segment.number, place));
        let (start, end) = bounds(place);
        let index = self.stretches.len();
        match self.steps.last_mut() {
            Some(Step::Read(wave)) if wave.takes(segment, start, end) => {
                if start == wave.end + RECORD_HEAD as u64
                    && let Some(stretch) = self.stretches.last_mut()
                {
                    stretch.len = place.offset - stretch.offset + place.len;
                } else {
                    self.stretches.push(place);
                    wave.stretches.end += 1;
                }
                wave.end = end;
            }
            _ => {
                let wave = Wave { segment: segment.clone(), start, end, stretches: index..index + 1 };
                self.steps.push(Step::Read(wave));
                self.stretches.push(place);
            }
        }
        true
    }

    pub(crate) fn waves(&self) -> impl Iterator<Item = &Wave> {
        self.steps.iter().filter_map(|step| if let Step::Read(wave) = step { Some(wave) } else { None })
    }

    pub(crate) fn stretches_of(&self, wave: &Wave) -> &[Place] {
        &self.stretches[wave.stretches.clone()]
    }
}

impl Wave {
    fn takes(&self, segment: &Arc<Segment>, start: u64, end: u64) -> bool {
        Arc::ptr_eq(&self.segment, segment)
            && start >= self.end
            && start - self.end <= MAX_GAP
            && end - self.start <= MAX_READ
    }
}
