//! When each log of a broker needs its next maintenance, so that an idle log is not visited.
//!
//! Every part of a log that finds nothing to do gives its next deadline, and whatever changes a log makes it due at once.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidemill_runtime::TimerQueue;
use tidemill_types::{BookieId, BookieState, PartitionId};

use crate::LogContext;

/// A time on one of the clocks that maintenance depends on. The quorum's clocks can jump or stand still, so they are not converted.
#[derive(Clone, Copy)]
pub(crate) enum Deadline {
    Boot(Duration),
    /// In ms of [`crate::PartitionMeta::quorum_time_ms`].
    Quorum(i64),
    /// In ms of [`crate::PartitionMeta::confirmed_time_ms`].
    Confirmed(i64),
}

/// What decides whether a new ledger can use a bookie.
#[derive(PartialEq, Eq)]
struct Usability {
    bookie: BookieId,
    state: BookieState,
    is_live: bool,
    is_restarting: bool,
    has_headroom: bool,
}

#[derive(Default)]
pub(crate) struct Schedule {
    /// Every log that serves has a deadline here.
    boot: TimerQueue<PartitionId, Duration>,
    quorum: TimerQueue<PartitionId, i64>,
    confirmed: TimerQueue<PartitionId, i64>,
    bookies: Vec<Usability>,
    /// The bookies that are short of space. `None` without a writable bucket.
    full: Option<Arc<[BookieId]>>,
}

impl Schedule {
    pub(crate) fn add(&mut self, id: PartitionId, deadline: Deadline) {
        match deadline {
            Deadline::Boot(at) => self.boot.set_if_earlier(id, at),
            Deadline::Quorum(ms) => self.quorum.set_if_earlier(id, ms),
            Deadline::Confirmed(ms) => self.confirmed.set_if_earlier(id, ms),
        }
    }

    /// Forgets the deadlines of a log that is gone. The partition may have a newer log, which must then give its own again.
    pub(crate) fn reset(&mut self, id: PartitionId) {
        self.quorum.remove(&id);
        self.confirmed.remove(&id);
        self.boot.set(id, Duration::ZERO);
    }
}

impl LogContext {
    /// The partitions whose logs have changed, stopped or reached a deadline, and all of them after a change of the bookies. Call it
    /// about once a second, and then [`crate::PartitionLog::maintain`] for each of them. `now` is the time of the boot clock.
    #[must_use]
    pub fn take_due(&self, now: Duration) -> BTreeSet<PartitionId> {
        let table = self.meta.bookies().borrow().clone();
        let usability = table.iter().map(|bookie| Usability {
            bookie: bookie.id,
            state: bookie.state,
            is_live: bookie.live,
            is_restarting: bookie.restarting,
            has_headroom: self.ledgers.has_headroom(bookie),
        });
        let bookies: Vec<Usability> = usability.collect();
        let full = self.tier.writable().map(|bucket| self.tier.full_bookies(&bucket.config));
        let quorum_ms = self.meta.quorum_time_ms();
        let confirmed_ms = self.meta.confirmed_time_ms();

        let mut schedule = self.schedule.lock();
        let until = if schedule.bookies == bookies && schedule.full == full { now } else { Duration::MAX };
        schedule.bookies = bookies;
        schedule.full = full;
        let mut due: BTreeSet<PartitionId> = std::iter::from_fn(|| schedule.boot.pop_due(until)).collect();
        due.extend(std::iter::from_fn(|| schedule.quorum.pop_due(quorum_ms?)));
        due.extend(std::iter::from_fn(|| schedule.confirmed.pop_due(confirmed_ms?)));
        due
    }
}
