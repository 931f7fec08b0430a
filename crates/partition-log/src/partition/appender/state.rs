//! The state under the appender's lock: offset order, producers, queued entries and the open ledger.
//!
//! Every append to a ledger happens under this lock, so an envelope describes exactly what precedes it. The lock is
//! never held across an await, and writer callbacks never take it.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemill_ledger::{AppendHandle, AppendRefused, LedgerWriter};
use tidemill_record::Batch;
use tidemill_types::{EntryId, LedgerId, LedgerRecord, Offset, TopicConfig, meta::PartitionView};
use tokio::sync::oneshot;

use super::{since_snapshot::SinceSnapshot, space::is_internal};
use crate::{
    LogCounters, LogState, ProduceError, ProduceOutcome,
    envelope::{Compaction, Envelope, Kind, LedgerEnd},
    index::{IndexBuilder, Position},
    partition::{
        pending::{LogPosition, PendingEntry, Reservation, Waiter},
        tail::Tail,
    },
    producers::{ExpiredProducer, Producers},
    roll_bytes,
};

/// A produce request that has no offsets yet.
pub(super) struct Request {
    pub(super) batches: Vec<Batch>,
    pub(super) expired: ExpiredProducer,
    pub(super) tx: oneshot::Sender<Result<ProduceOutcome, ProduceError>>,
    pub(super) reservation: Option<Reservation>,
}

/// What a log holds only until its takeover has ended.
#[derive(Default)]
pub(super) struct Takeover {
    /// The view that the log was opened with. The first attempt consumes it.
    pub(super) view: Option<PartitionView>,
    /// Requests that have arrived meanwhile.
    pub(super) deferred: Vec<Request>,
}

/// The open ledger.
pub(super) struct OpenLedger {
    pub(super) writer: LedgerWriter,
    pub(super) ledger: LedgerId,
    /// Offset of its first record.
    pub(super) base: Offset,
    /// Size of its ensemble. Smaller than the replication factor if bookies were missing when it was created.
    pub(super) replicas: usize,
    /// Its header, until entry 0 has taken it.
    header: Bytes,
    /// First piece of the newest complete snapshot.
    state_entry: EntryId,
    /// Its last piece.
    state_end: EntryId,
    since_state: SinceSnapshot,
    /// Data entries submitted to it.
    pub(super) data_entries: u64,
    /// The last of them.
    last_data: EntryId,
    pub(super) index: IndexBuilder,
    /// Monotonic time of the opening and of the last append.
    pub(super) opened: Duration,
    pub(super) last_append: Duration,
    /// Monotonic time at which its placement was last found to be the best available.
    pub(super) placement_checked: Duration,
    /// It is being closed, so nothing is submitted to it.
    pub(super) closing: bool,
    pub(super) fenced: bool,
    pub(super) degraded: bool,
    /// The writer or retention asked for a roll. Each asks only once.
    pub(super) roll_requested: bool,
    /// Bytes of the submitted batches, and whether they have triggered a roll.
    bytes: u64,
    full: bool,
}

pub(super) struct State {
    pub(super) phase: LogState,
    /// Whether reads before the high watermark may be served.
    pub(super) readable: bool,
    pub(super) config: Arc<TopicConfig>,
    pub(super) takeover: Option<Box<Takeover>>,
    /// The position after everything that has offsets.
    pub(super) sequenced: LogPosition,
    /// The position after everything that was submitted to the open ledger.
    pub(super) submitted: LogPosition,
    pub(super) producers: Producers,
    /// The charge for `producers`, unless there are none.
    pub(super) producer_memory: Option<Box<super::producer_memory::ProducerMemory>>,
    /// Entries that have offsets but are in no ledger yet, in order.
    pub(super) queued: VecDeque<PendingEntry>,
    /// The newest closed ledger that has an entry. Its last entry is [`EntryId::NONE`] if there is none, which is smaller than an `Option`.
    pub(super) last_closed: LedgerEnd,
    pub(super) open: Option<Box<OpenLedger>>,
    /// A ledger of this epoch that was created but not linked.
    pub(super) spare: Option<Box<LedgerRecord>>,
    pub(super) want_roll: bool,
    pub(super) want_close: bool,
    /// Open a ledger for a producer snapshot, even though nothing waits to be written.
    pub(super) want_open: bool,
    pub(super) driver_running: bool,
    #[expect(clippy::box_collection, reason = "8 bytes instead of 24 in every idle partition")]
    pub(super) barrier_waiters: Option<Box<Vec<oneshot::Sender<bool>>>>,
    pub(super) barrier_running: bool,
    pub(super) counters: LogCounters,
    /// Monotonic time of the last scan for expired producers, in seconds.
    pub(super) expired_at: u32,
    /// Monotonic time at which the takeover began, in seconds.
    pub(super) started_at: u32,
    /// Bytes of the closed ledgers that have records at or after the log start, and whether that may be too high.
    pub(super) closed_bytes: u64,
    pub(super) is_size_stale: bool,
    /// Data entries before this offset are essential in whichever ledger stores them.
    essential_end: Offset,
}

/// The limits that apply when entries are submitted.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) state_entry_every: u64,
    pub(super) coalesce_after: usize,
    pub(super) coalesce_bytes: usize,
    pub(super) roll_bytes: u64,
    pub(super) now: Duration,
}

/// A monotonic time in the four bytes that an idle partition has for it.
pub(super) fn seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX)
}

impl State {
    pub(super) fn new(view: PartitionView, config: Arc<TopicConfig>, now: Duration) -> Self {
        let start = LogPosition::start(Offset(0));
        Self {
            phase: LogState::Recovering,
            readable: false,
            config,
            takeover: Some(Box::new(Takeover { view: Some(view), deferred: Vec::new() })),
            sequenced: start,
            submitted: start,
            producers: Producers::default(),
            producer_memory: None,
            queued: VecDeque::new(),
            last_closed: LedgerEnd {
                ledger: LedgerId(0),
                last_entry: EntryId::NONE,
                length: 0,
                next_offset: Offset(0),
            },
            open: None,
            spare: None,
            want_roll: false,
            want_close: false,
            want_open: false,
            driver_running: false,
            barrier_waiters: None,
            barrier_running: false,
            closed_bytes: 0,
            is_size_stale: false,
            essential_end: Offset(0),
            counters: LogCounters::default(),
            expired_at: 0,
            started_at: seconds(now),
        }
    }

    /// Ends the takeover, and returns the requests that arrived during it.
    pub(super) fn take_deferred(&mut self) -> Vec<Request> {
        self.takeover.take().map_or_else(Vec::new, |takeover| takeover.deferred)
    }

    /// The ledger that the next header names as its predecessor.
    pub(super) fn predecessor(&self) -> Option<LedgerEnd> {
        (self.last_closed.last_entry != EntryId::NONE).then_some(self.last_closed)
    }

    /// Whether the open ledger takes entries.
    pub(super) fn can_append(&self) -> bool {
        self.open.as_ref().is_some_and(|o| !o.closing && !o.fenced)
    }

    /// Whether the open ledger takes an entry now.
    fn has_room(&self, tail: &Tail, limits: Limits) -> bool {
        self.can_append() && tail.in_flight() < limits.coalesce_after
    }

    /// Submits an entry to the open ledger, or queues it after those that already wait.
    pub(super) fn enqueue(&mut self, tail: &Tail, limits: Limits, entry: PendingEntry) {
        self.queued.push_back(entry);
        self.flush(tail, limits);
    }

    /// Whether the open ledger takes a queued entry now. If it is only busy, the next acknowledgement wakes the driver.
    fn has_room_or_waits(&self, tail: &Tail, limits: Limits) -> bool {
        if self.can_append() && !self.has_room(tail, limits) {
            // A swap, so that the check below sees an acknowledgement that came before the flag was set.
            tail.flush_wanted.swap(true, std::sync::atomic::Ordering::AcqRel);
        }
        self.has_room(tail, limits)
    }

    /// Submits queued entries and merges neighbours. Entries queue only while others are in flight or no ledger is
    /// open.
    pub(super) fn flush(&mut self, tail: &Tail, limits: Limits) {
        while !self.queued.is_empty() && self.has_room_or_waits(tail, limits) {
            let Some(mut entry) = self.queued.pop_front() else { return };
            while limits.coalesce_after != usize::MAX
                && self.queued.front().is_some_and(|next| entry.can_merge(next, limits.coalesce_bytes))
            {
                let Some(next) = self.queued.pop_front() else { break };
                entry.merge(next);
            }
            if let Err(entry) = self.submit(tail, limits, entry) {
                self.queued.push_front(*entry);
                return;
            }
        }
    }

    fn submit(
        &mut self,
        tail: &Tail,
        limits: Limits,
        mut entry: PendingEntry,
    ) -> Result<(), Box<PendingEntry>> {
        if self.open.as_ref().is_some_and(|o| o.since_state.needs_another(limits.state_entry_every)) {
            self.append_state(entry.epoch_before);
        }
        let Some(open) = &mut self.open else { return Err(Box::new(entry)) };
        let envelope = entry.envelope(open.state_entry);
        let body: Vec<Bytes> = entry.batches.iter().map(|(_, b)| b.clone()).collect();
        match open.writer.append_shared(&envelope.encode(), tidemill_record::body_of(&body)) {
            Ok((id, encoded)) => {
                entry.id = id;
                entry.share_body(&encoded);
                let bytes = entry.bytes as u64;
                open.since_state.add(bytes);
                open.data_entries += 1;
                open.last_data = id;
                if entry.base < self.essential_end {
                    open.writer.make_essential(id);
                }
                open.bytes += bytes;
                // Roll now, because the ledger can grow many times over before the next tick. If the roll is
                // postponed, the ticks repeat the request.
                if !open.full && open.bytes >= roll_bytes(&self.config, limits.roll_bytes) {
                    open.full = true;
                    self.want_roll = true;
                    tail.wake_driver.notify_one();
                }
                open.last_append = limits.now;
                if envelope.kind == Kind::Data {
                    let at = Position {
                        entry: entry.id,
                        offset: entry.base,
                        max_timestamp_so_far_ms: entry.max_timestamp_so_far_ms,
                    };
                    open.index.note(at, bytes);
                }
                self.submitted = entry.end_position();
                tail.push(open.ledger, entry);
                Ok(())
            }
            Err(e) => {
                open.note_refusal(e);
                tail.wake_driver.notify_one();
                Err(Box::new(entry))
            }
        }
    }

    /// The source epoch after everything that was submitted.
    pub(super) fn submitted_epoch(&self) -> Option<i32> {
        self.queued.front().map_or(self.producers.source_epoch, |entry| entry.epoch_before)
    }

    /// Appends a snapshot of the producer state at the current position, which has this source epoch.
    pub(super) fn append_state(&mut self, source_epoch: Option<i32>) {
        let pieces = self.producers.snapshot_with(self.submitted.next_offset, source_epoch);
        let size: usize = pieces.iter().map(Bytes::len).sum();
        let mut range: Option<(EntryId, EntryId)> = None;
        for piece in pieces {
            let Some(handle) = self.append_internal(Kind::State, &[piece]) else { return };
            range = Some((range.map_or(handle.entry(), |r| r.0), handle.entry()));
        }
        if let (Some(open), Some((first, last))) = (&mut self.open, range) {
            (open.state_entry, open.state_end) = (first, last);
            open.since_state = SinceSnapshot::after(size);
        }
    }

    /// Appends a snapshot before the ledger is closed without a successor, if that shortens the next takeover.
    pub(super) fn append_final_state(&mut self) {
        if self.open.as_ref().is_some_and(|open| open.since_state.needs_a_final_one()) {
            self.append_state(self.submitted_epoch());
        }
    }

    /// The envelope of an entry without records that would be appended now.
    pub(super) fn internal_envelope(&self, kind: Kind) -> Envelope {
        Envelope {
            kind,
            compaction: Compaction::None,
            mirrored: None,
            count: 0,
            base_offset: self.submitted.next_offset,
            append_time_ms: self.submitted.append_time_ms,
            max_timestamp_ms: -1,
            max_timestamp_so_far_ms: self.submitted.max_timestamp_ms,
            state_entry: self.open.as_ref().map_or(EntryId::NONE, |o| o.state_entry),
            header: Bytes::new(),
        }
    }

    /// Appends an entry without records; `None` when the ledger takes none.
    pub(super) fn append_internal(&mut self, kind: Kind, body: &[Bytes]) -> Option<AppendHandle> {
        let envelope = self.internal_envelope(kind);
        let open = self.open.as_mut()?;
        let envelope = Envelope { header: std::mem::take(&mut open.header), ..envelope }.encode();
        match open.writer.append(&envelope, body) {
            Ok(h) => {
                open.note_entry_without_records();
                Some(h)
            }
            Err(e) => {
                open.note_refusal(e);
                None
            }
        }
    }

    /// Tells the open ledger of an internal topic that it must write everything even on full disks.
    pub(super) fn mark_essential_entries(&mut self) {
        if let Some(open) = self.open.as_ref().filter(|_| is_internal(&self.config)) {
            open.writer.make_essential(EntryId(i64::MAX));
        }
    }

    /// Makes everything that has offsets essential. An entry is acknowledged only after the records before it.
    pub(super) fn make_sequenced_essential(&mut self) {
        self.essential_end = self.sequenced.next_offset;
        if let Some(open) = &self.open {
            open.writer.make_essential(open.last_data);
        }
    }

    /// Puts entries that a ledger did not store back at the front of the queue.
    pub(super) fn requeue(&mut self, entries: VecDeque<PendingEntry>, acked: LogPosition) {
        for entry in entries.into_iter().rev() {
            self.queued.push_front(entry);
        }
        self.submitted = acked;
    }

    /// Attaches a waiter to the entry that contains `offset`, or completes it if that entry is written.
    pub(super) fn wait_for(&mut self, tail: &Tail, offset: Offset, waiter: Waiter) {
        let Some(waiter) = tail.wait_for(offset, waiter) else { return };
        let i = self.queued.partition_point(|entry| entry.end() <= offset);
        match self.queued.get_mut(i) {
            Some(entry) if entry.base <= offset => entry.waiters.push(waiter),
            // It was acknowledged in the meantime.
            _ if offset < tail.high_watermark() => waiter.written(),
            _ => waiter.failed(ProduceError::Unknown),
        }
    }
}

impl OpenLedger {
    pub(super) fn new(
        writer: LedgerWriter,
        header: Bytes,
        replicas: usize,
        base: Offset,
        now: Duration,
    ) -> Self {
        Self {
            ledger: writer.ledger(),
            writer,
            base,
            replicas,
            header,
            state_entry: EntryId::NONE,
            state_end: EntryId::NONE,
            since_state: SinceSnapshot::default(),
            data_entries: 0,
            last_data: EntryId::NONE,
            index: IndexBuilder::default(),
            opened: now,
            placement_checked: now,
            last_append: now,
            closing: false,
            fenced: false,
            degraded: false,
            roll_requested: false,
            bytes: 0,
            full: false,
        }
    }

    /// Whether a complete snapshot of the producer state is acknowledged in this ledger, and the ledger stays the last one.
    pub(super) fn has_snapshot(&self) -> bool {
        !self.closing && self.state_entry != EntryId::NONE && self.state_end <= self.writer.lac()
    }

    /// Makes the entry that was just appended essential, unless that would take records into the headroom.
    pub(super) fn note_entry_without_records(&self) {
        if self.last_data <= self.writer.lac() {
            self.writer.make_essential(self.writer.next_entry().prev());
        }
    }

    fn note_refusal(&mut self, e: AppendRefused) {
        match e {
            AppendRefused::Stopped(_) => self.fenced = true,
            AppendRefused::Closing(_) => self.closing = true,
            AppendRefused::Entry(e) => {
                // Sizes are checked before offsets are assigned, so this is a bug. Continuing would leave a hole.
                tracing::error!(ledger = self.ledger.0, error = %e, "an entry exceeds the limits of the ledger format; this is a bug, please report it");
                self.fenced = true;
            }
        }
    }
}
