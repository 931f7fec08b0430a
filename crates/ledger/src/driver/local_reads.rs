//! Keeps reads in this process's zone while a bookie there responds, and away from a bookie that stalls them.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use tidemill_types::BookieId;

use super::shared::Shared;
use crate::{
    Locality,
    core::{ReadAnswer, Unknown},
};

/// How long a bookie is asked last after it has stalled a read. Without this, every read would wait for a bookie whose
/// disk hangs. With it, reads wait for about a tenth of the time.
const AVOID_FOR: Duration = Duration::from_secs(5);
/// A bookie has stalled a read if another one delivered first, although it was asked this much later and was this fast.
const OVERTAKEN_BY: Duration = Duration::from_millis(500);
const FAST: Duration = Duration::from_millis(100);

/// The bookies that have recently stalled a read, each with the end of its penalty.
#[derive(Default)]
pub(crate) struct StalledBookies(Mutex<HashMap<BookieId, Duration>>);

impl StalledBookies {
    fn insert(&self, bookie: BookieId, now: Duration) {
        let mut stalled = self.0.lock();
        stalled.retain(|_, until| *until > now);
        stalled.insert(bookie, now + AVOID_FOR);
    }

    pub(super) fn contains(&self, bookie: BookieId, now: Duration) -> bool {
        self.0.lock().get(&bookie).is_some_and(|until| *until > now)
    }
}

/// What one read knows about the bookies that it has asked.
#[derive(Default)]
pub(super) struct LocalRequests {
    /// The local ones that have not responded yet.
    waiting: Vec<BookieId>,
    /// They took so long that the read went on without them.
    overdue: Vec<BookieId>,
    /// The first bookie, wherever it is, and when it was asked. `None` once it has responded.
    first: Option<(BookieId, Duration)>,
    /// The latest one after it.
    duplicate: Option<(BookieId, Duration)>,
}

impl LocalRequests {
    pub(super) fn sent(&mut self, shared: &Shared, bookie: BookieId) {
        let request = if self.first.is_none() { &mut self.first } else { &mut self.duplicate };
        *request = Some((bookie, shared.now()));
        if shared.locality(bookie) == Locality::SameZone {
            self.waiting.push(bookie);
        }
    }

    /// Whether asking `next` would leave the zone although a local bookie may still respond.
    pub(super) fn would_leave_zone(&self, shared: &Shared, next: Option<BookieId>) -> bool {
        !self.waiting.is_empty() && next.is_some_and(|next| shared.locality(next) != Locality::SameZone)
    }

    /// The read stops waiting for the local bookies alone.
    pub(super) fn leave_zone(&mut self) {
        self.overdue.append(&mut self.waiting);
    }

    /// An overdue bookie is penalised only if another one delivers first, because the delay may have been this process's own.
    pub(super) fn received<T>(&mut self, shared: &Shared, bookie: BookieId, answer: &ReadAnswer<T>) {
        self.first.take_if(|(first, _)| *first == bookie);
        if let (Some((first, first_at)), Some((duplicate, at))) = (self.first, self.duplicate)
            && duplicate == bookie
            && matches!(answer, ReadAnswer::Found(_))
            && at >= first_at + OVERTAKEN_BY
            && shared.now() <= at + FAST
        {
            shared.stalled.insert(first, shared.now());
        }
        let was_waiting = self.waiting.contains(&bookie);
        self.waiting.retain(|b| *b != bookie);
        match answer {
            ReadAnswer::Unknown(Unknown::TimedOut) if was_waiting => self.overdue.push(bookie),
            ReadAnswer::Found(_) if !self.overdue.contains(&bookie) => {
                for stalled in self.overdue.drain(..) {
                    shared.stalled.insert(stalled, shared.now());
                }
            }
            _ => {}
        }
    }
}
