//! The part of a lane that only its runner touches: what is open, what was touched, what is due.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_types::LedgerId;

use super::{
    Lane,
    ahead::Ahead,
    early_roll::EarlyRoll,
    next_segment::NextSegment,
    queue::Op,
    recent::RecentEntries,
    reuse::{Spares, Stale},
    roll::RollError,
    runway::Runway,
};
use crate::{
    counters::add,
    error::Poison,
    format::{BLOCK, group::GroupBuilder},
    ledger::Ledger,
    segment::Segment,
    shared::Shared,
};

/// The segment that takes groups.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: Arc<Segment>,
    /// End of the last synced group.
    pub(crate) data_end: u64,
    /// Its number, or the first one minus one.
    pub(crate) last_group: u64,
    /// Entries in it.
    pub(crate) rows: u64,
    /// A write failed, or it was scanned at boot: nothing is appended any more (R19).
    pub(crate) must_seal: bool,
    /// It was the reserve: plain adds stay out.
    pub(crate) is_reserve: bool,
    /// Plain adds stay out: it is in the headroom, or a group did not fit and there was no room for another segment.
    pub(crate) is_full: bool,
    pub(crate) runway: Runway,
    /// What its file may still hold of an earlier segment.
    pub(crate) stale: Option<Stale>,
    pub(crate) early: EarlyRoll,
}

/// What the runner of a lane does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// There may be more: run again.
    Again,
    /// Nothing to do before this time or the next operation.
    At(Option<Duration>),
    /// Never again.
    Stopped,
}

#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) lane: Arc<Lane>,
    pub(crate) active: Option<ActiveSegment>,
    /// Ledgers with rows in the active segment.
    pub(crate) touched: BTreeMap<LedgerId, Arc<Ledger>>,
    pub(crate) builder: GroupBuilder,
    pub(crate) ahead: Ahead,
    pub(super) next: NextSegment,
    pub(super) spares: Spares,
    /// The unused number just below that of the newest log segment.
    pub(super) skipped_number: Option<u32>,
    pub(crate) next_group: u64,
    /// When the closing group is due (R19).
    pub(crate) closing_at: Option<Duration>,
    /// When the free space is looked at again.
    pub(crate) space_at: Duration,
    pub(super) recent: RecentEntries,
    /// Bytes of the reserve, 0 = there is none.
    pub(crate) reserve: u64,
    /// The most bytes that it has had since the start.
    pub(super) largest_reserve: u64,
    /// The bytes of the copy that the cleaner began while the lane was writable.
    pub(super) copy_bytes: u64,
    pub(crate) stopped: bool,
}

impl Core {
    pub(crate) fn new(lane: Arc<Lane>, active: Option<ActiveSegment>, next_group: u64) -> Self {
        Self {
            lane,
            active,
            touched: BTreeMap::new(),
            builder: GroupBuilder::default(),
            ahead: Ahead::default(),
            next: NextSegment::default(),
            spares: Spares::default(),
            skipped_number: None,
            next_group,
            closing_at: None,
            space_at: Duration::ZERO,
            recent: RecentEntries::default(),
            reserve: 0,
            largest_reserve: 0,
            copy_bytes: 0,
            stopped: false,
        }
    }

    /// One turn: a commit group of what is queued, or a closing group when it is due.
    pub(crate) fn step(&mut self, shared: &Shared) -> Next {
        if self.stopped || shared.poisoned().is_some() {
            self.stop();
            return Next::Stopped;
        }
        match self.turn(shared) {
            Ok(next) => next,
            Err(Poison { .. }) => {
                self.stop();
                Next::Stopped
            }
        }
    }

    fn turn(&mut self, shared: &Shared) -> Result<Next, Poison> {
        let now = self.look_when_due(shared);
        self.check_next_segment(shared)?;
        let mut ops: Vec<Op> = Vec::new();
        self.lane.queue.take(shared.config.group_bytes, &mut ops);
        if !ops.is_empty() {
            self.commit(shared, ops)?;
            self.plan_early_roll(shared);
            self.prepare_next_segment(shared, now)?;
            return Ok(Next::Again);
        }
        if self.lane.queue.stopping() && self.lane.queue.is_empty() {
            self.end(shared)?;
            self.stop();
            return Ok(Next::Stopped);
        }
        if self.closing_at.is_some_and(|at| now >= at) {
            self.close_group(shared)?;
        }
        Ok(Next::At(self.due()))
    }

    /// An orderly end leaves a sealed segment, so that the next boot reads a footer and scans nothing.
    fn end(&mut self, shared: &Shared) -> Result<(), Poison> {
        self.discard_next_segment(shared)?;
        self.spares.delete_all(&*shared.disk);
        if self.active.as_ref().is_some_and(|a| a.data_end > BLOCK || a.stale.is_some()) {
            return match self.seal(shared, |_| {}) {
                Ok(()) => {
                    // Another program could take the space that sealing has freed, and the next start needs some.
                    self.keep_reserve(shared);
                    Ok(())
                }
                // Not sealed: it will be scanned, as after a crash.
                Err(RollError::Stalled) => Ok(()),
                Err(RollError::Fatal(p)) => Err(p),
            };
        }
        Ok(())
    }

    /// Ends the lane; what is queued gets no answer.
    fn stop(&mut self) {
        self.stopped = true;
        self.lane.queue.abandon();
        self.next.abandon();
    }

    fn due(&self) -> Option<Duration> {
        let space = self.is_short_of_space().then_some(self.space_at);
        [self.closing_at, space].into_iter().flatten().min()
    }

    pub(crate) fn count_written(shared: &Shared, bytes: u64) {
        add(&shared.counters.bytes_written, bytes);
    }
}
