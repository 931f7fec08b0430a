//! The appender: assigns offsets, writes the open ledger, and owns the lifecycle of the log from takeover to release.

mod barrier;
mod commands;
mod driver;
mod fullness;
mod header;
mod maintenance;
mod mirror;
mod outcome;
mod producer_memory;
mod read_only;
mod recover;
mod roll;
mod since_snapshot;
mod space;
mod state;
mod submit;
mod takeover_turn;
mod transactions;

use std::sync::{Arc, atomic::AtomicBool};

use parking_lot::Mutex;
use tidemill_types::{EntryId, LedgerId, LedgerRecord, Offset, TopicConfig, meta::PartitionView};

pub use self::space::INTERNAL_SETTING;
pub(super) use self::space::is_internal;
use self::state::State;
pub(super) use self::{
    commands::{Proposal, Proposed},
    space::Room,
};
use super::{
    chain::Chain,
    owner::{Owner, Stop},
    tail::Tail,
};
use crate::{FetchError, LogCounters, LogState, index::Index};

/// Lock order: the appender's state, then the chain, then the tail.
pub(super) struct Appender {
    owner: Owner,
    chain: Arc<Chain>,
    tail: Arc<Tail>,
    state: Mutex<State>,
    /// A client has waited for the takeover.
    is_awaited: AtomicBool,
    /// An attempt of the driver has failed.
    has_failed: AtomicBool,
    /// The state has changed since the last maintenance, which has been requested. It is used under the state's lock.
    has_changed: AtomicBool,
    /// This owner has closed a ledger that has an entry.
    has_own_entry: AtomicBool,
}

/// What the other parts may know about the open ledger.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenLedgerInfo {
    pub(super) ledger: LedgerId,
    pub(super) base: Offset,
    pub(super) bytes: u64,
    /// It holds an acknowledged snapshot of the producer state, so older ledgers are not needed for a takeover.
    pub(super) has_snapshot: bool,
}

impl Appender {
    /// Creates the appender and starts the takeover.
    pub(super) fn start(
        owner: Owner,
        chain: Arc<Chain>,
        tail: Arc<Tail>,
        view: PartitionView,
        config: Arc<TopicConfig>,
    ) -> Arc<Self> {
        let now = owner.ctx.clock.boottime();
        let appender = Arc::new(Self {
            owner,
            chain,
            tail,
            state: Mutex::new(State::new(view, config, now)),
            is_awaited: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            has_changed: AtomicBool::new(false),
            has_own_entry: AtomicBool::new(false),
        });
        appender.drive_if_needed(&mut appender.state.lock());
        appender
    }

    pub(super) fn partition(&self) -> tidemill_types::PartitionId {
        self.owner.id
    }

    pub(super) fn maintain_soon(&self) {
        self.owner.maintain_soon();
    }

    pub(super) fn phase(&self) -> LogState {
        self.state.lock().phase
    }

    pub(super) fn config(&self) -> Arc<TopicConfig> {
        self.state.lock().config.clone()
    }

    pub(super) fn set_config(&self, config: Arc<TopicConfig>) {
        let mut state = self.state.lock();
        let mode = state.write_mode();
        state.config = config;
        state.mark_essential_entries();
        if state.write_mode() != mode {
            self.tail.progress.notify_waiters();
        }
    }

    pub(super) fn counters(&self) -> LogCounters {
        self.state.lock().counters
    }

    /// Succeeds if reads before the high watermark may be served.
    pub(super) fn check_readable(&self) -> Result<(), FetchError> {
        let state = self.state.lock();
        match state.phase {
            LogState::Closed | LogState::Dropped => Err(FetchError::NotOwner),
            _ if !state.readable => Err(FetchError::NotReady),
            _ => Ok(()),
        }
    }

    pub(super) fn open_ledger(&self) -> Option<OpenLedgerInfo> {
        self.state.lock().open.as_ref().map(|open| OpenLedgerInfo {
            ledger: open.ledger,
            base: open.base,
            bytes: open.writer.length(),
            has_snapshot: open.has_snapshot(),
        })
    }

    /// Where the log ends now. `None` unless it is serving.
    pub(super) fn end(&self) -> Option<tidemill_types::recovery::PartitionEnd> {
        // Entries are submitted under this lock, so the tail has applied every acknowledgement that it has seen.
        let state = self.state.lock();
        if state.phase != LogState::Serving {
            return None;
        }
        let (position, open) = self.tail.acked_entry();
        drop(state);
        let ledger = self.chain.ledger_of(Offset(position.next_offset.0 - 1)).map(|element| element.ledger);
        Some(tidemill_types::recovery::PartitionEnd {
            partition: self.owner.id,
            epoch: self.owner.epoch,
            log_start: self.chain.log_start(),
            end: position.next_offset,
            ledger,
            last_entry: open.filter(|(open, _)| Some(*open) == ledger).map(|(_, entry)| entry),
            last_append_ms: position.append_time_ms,
            max_timestamp_ms: position.max_timestamp_ms,
        })
    }

    /// If `ledger` is the open one: its record as the writer knows it, and its last acknowledged entry.
    pub(super) fn readable_part(&self, ledger: LedgerId) -> Option<(LedgerRecord, EntryId)> {
        let writer = self.state.lock().open.as_ref().filter(|open| open.ledger == ledger)?.writer.clone();
        let last = self.tail.lac().min(writer.lac());
        Some((writer.record(), last))
    }

    /// Looks into the index of `ledger`, if that is the open one. It also has entries that are not acknowledged yet.
    pub(super) fn with_open_index<T>(&self, ledger: LedgerId, look: impl FnOnce(&Index) -> T) -> Option<T> {
        let state = self.state.lock();
        state.open.as_ref().filter(|open| open.ledger == ledger).map(|open| look(open.index.index()))
    }

    /// Asks for an open ledger that starts at or after `min_base`, even if nothing waits to be written.
    pub(super) fn request_ledger(self: &Arc<Self>, min_base: Offset) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.phase != LogState::Serving {
            return;
        }
        match &mut state.open {
            None => state.want_open = true,
            // Only once: the maintenance tick repeats a roll that was postponed.
            Some(open) if open.base < min_base && !open.roll_requested => {
                open.roll_requested = true;
                state.want_roll = true;
            }
            Some(_) => {}
        }
        self.drive_if_needed(state);
    }

    /// Closes the open ledger without a successor, unless writes are in flight.
    pub(super) fn request_close(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.want_close = state.open.is_some();
        self.drive_if_needed(&mut state);
    }

    /// As [`Self::request_ledger`], and waits until that ledger holds a snapshot of the producer state.
    pub(super) async fn wait_for_ledger(self: &Arc<Self>, min_base: Offset) -> Result<(), FetchError> {
        loop {
            let progress = self.tail.progress.notified();
            tokio::pin!(progress);
            progress.as_mut().enable();
            let lac = {
                let state = self.state.lock();
                if state.phase != LogState::Serving {
                    return Err(FetchError::NotOwner);
                }
                let open = state.open.as_ref().filter(|open| open.base >= min_base);
                let lac = open.map(|open| open.writer.watch_lac());
                if open.is_some_and(|open| open.has_snapshot()) {
                    return Ok(());
                }
                lac
            };
            self.request_ledger(min_base);
            match lac {
                Some(mut lac) => tokio::select! {
                    Ok(()) = lac.changed() => {}
                    () = progress => {}
                },
                None => progress.await,
            }
        }
    }

    /// Reads the partition from the quorum and updates the chain. Drops the log if it has another owner or is gone.
    pub(super) async fn refresh(&self) -> Result<PartitionView, FetchError> {
        let view = self.owner.ctx.meta.partition(self.owner.id).await;
        let view = view.map_err(|e| FetchError::Unavailable(e.to_string()))?.ok_or_else(Stop::deleted);
        view.and_then(|view| self.accept_view(view)).map_err(|stop| self.fetch_error(stop))
    }

    /// Converts the failure of a metadata operation, and drops the log if it means that ownership is lost.
    pub(super) fn fetch_error(&self, stop: Stop) -> FetchError {
        match stop {
            Stop::Drop(why) => {
                self.drop_log(&why);
                FetchError::NotOwner
            }
            Stop::Retry(why) => FetchError::Unavailable(why),
        }
    }

    fn accept_view(&self, view: PartitionView) -> Result<PartitionView, Stop> {
        self.owner.check(&view)?;
        self.chain.update(&view.partition);
        self.note_size(&view);
        self.owner.maintain_soon();
        Ok(view)
    }
}
