//! The data link to one bookie: adds of all ledgers go out in shared messages, acks come back likewise.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::atomic::{AtomicU64, AtomicUsize},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_types::{BookieId, Entry, EntryId, Incarnation, LedgerId};
use tokio::sync::{Notify, futures::Notified};
use tokio_util::sync::CancellationToken;

use super::shared::Shared;
use crate::{
    core::{
        AddAnswer,
        health::{self, Health, Verdict},
        slow::Writes,
        streams::StreamChoice,
        writer::Attempt,
    },
    transport::{AddBatch, WireAck, WireAdd},
};

/// Bytes of entries in one message; one larger entry goes alone.
const BATCH_BYTES: usize = 1 << 20;
/// The most explicit LACs that a bookie accepts in one message.
const BATCH_LACS: usize = 1_000;

/// What an ack on the stream answers (R10).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) ledger: LedgerId,
    pub(crate) index: u8,
    pub(crate) attempt: Attempt,
    pub(crate) entry: EntryId,
    pub(crate) essential: bool,
    at: Duration,
}

/// An add that waits for room on the connection.
struct Unsent {
    /// Counts the adds of this link.
    number: u64,
    add: Sent,
    entry: Bytes,
}

/// The adds of one stream.
#[derive(Default)]
struct Queue {
    adds: VecDeque<Unsent>,
    /// The size of `adds`.
    bytes: usize,
    /// Adds without an answer; the first has the id `first`.
    sent: VecDeque<Option<Sent>>,
    first: u64,
}

impl Queue {
    fn take(&mut self, request_id: u64) -> Option<Sent> {
        let at = usize::try_from(request_id.checked_sub(self.first)?).ok()?;
        let s = self.sent.get_mut(at)?.take();
        while self.sent.front().is_some_and(Option::is_none) {
            self.sent.pop_front();
            self.first += 1;
        }
        s
    }

    fn batch(&mut self) -> Vec<WireAdd> {
        let mut bytes = 0;
        let fits = |a: &&Unsent| {
            bytes += a.entry.len();
            bytes <= BATCH_BYTES
        };
        let n = self.adds.iter().take_while(fits).count().max(1).min(self.adds.len());
        let Self { adds, bytes, sent, first } = self;
        let to_wire = |Unsent { add, entry, .. }| {
            let request_id = *first + sent.len() as u64;
            sent.push_back(Some(add));
            *bytes -= entry.len();
            WireAdd { request_id, entry, essential: add.essential }
        };
        adds.drain(..n).map(to_wire).collect()
    }

    fn take_overdue(&mut self, now: Duration, timeout: Duration) -> Option<Sent> {
        let front = (*self.sent.front()?)?;
        // While everything waits the disk is slow; only an add that others have overtaken was forgotten.
        let overtaken = self.sent.iter().any(Option::is_none);
        if !overtaken || now.saturating_sub(front.at) < timeout {
            return None;
        }
        self.take(self.first)
    }

    fn clear(&mut self) {
        self.adds.clear();
        self.bytes = 0;
        // Answers from a closed connection are dropped: ids are never used twice.
        self.first += self.sent.len() as u64;
        self.sent.clear();
    }
}

struct State {
    /// The process that the open streams reach.
    open: Option<Incarnation>,
    next_number: u64,
    /// One for each stream.
    queues: Vec<Queue>,
    choice: StreamChoice,
    /// Explicit LACs that go with the next adds on any stream.
    lacs: BTreeMap<LedgerId, EntryId>,
    /// Since the last sample.
    writes: Writes,
}

pub(crate) struct Link {
    pub(crate) bookie: BookieId,
    state: Mutex<State>,
    /// One for each stream.
    wakes: Vec<Notify>,
    health: Mutex<Health>,
    /// Bytes that the ack quorum has confirmed and this bookie has not, over all writers.
    pub(crate) backlog: AtomicU64,
    /// Counts the messages in which the bookie has confirmed an add.
    pub(crate) confirmations: AtomicU64,
    /// The largest entry that the bookie accepted when it was last connected, or `usize::MAX`.
    pub(crate) max_entry_bytes: AtomicUsize,
    /// Ends its task.
    pub(crate) stop: CancellationToken,
}

impl Link {
    pub(crate) fn new(bookie: BookieId, shared: &Shared) -> Self {
        let streams = shared.config.max_add_streams.max(1);
        let state = State {
            open: None,
            next_number: 0,
            queues: (0..streams).map(|_| Queue::default()).collect(),
            choice: StreamChoice::new(streams, shared.config.entries_per_add_stream),
            lacs: BTreeMap::new(),
            writes: Writes::default(),
        };
        Self {
            bookie,
            state: Mutex::new(state),
            wakes: (0..streams).map(|_| Notify::new()).collect(),
            health: Mutex::new(Health::new(shared.health_config(), shared.now())),
            backlog: AtomicU64::new(0),
            confirmations: AtomicU64::new(0),
            max_entry_bytes: AtomicUsize::new(usize::MAX),
            stop: shared.stop.child_token(),
        }
    }

    /// Queues an add, if the stream to the process that the attempt names is open; else the writer sends it again when a
    /// stream is opened.
    pub(crate) fn send(
        &self,
        ledger: LedgerId,
        index: u8,
        attempt: Attempt,
        entry: &Entry,
        essential: bool,
        now: Duration,
    ) {
        let mut state = self.state.lock();
        if state.open != Some(attempt.incarnation) {
            return;
        }
        let add = Sent { ledger, index, attempt, entry: entry.header().entry, essential, at: now };
        let number = state.next_number;
        state.next_number += 1;
        state.writes.bytes += entry.bytes().len() as u64;
        let stream = state.choice.assign(ledger, entry.bytes().len(), now);
        let queue = &mut state.queues[stream];
        queue.bytes += entry.bytes().len();
        queue.adds.push_back(Unsent { number, add, entry: entry.bytes().clone() });
        let missing = state.choice.missing(now);
        drop(state);
        self.wakes[stream].notify_one();
        if let Some(missing) = missing {
            self.wakes[missing].notify_one();
        }
    }

    /// Sends an explicit LAC with the next adds of any ledger, if there are any before the streams end.
    pub(crate) fn send_lac_with_adds(&self, ledger: LedgerId, lac: EntryId) {
        let mut state = self.state.lock();
        if state.open.is_some() {
            state.lacs.insert(ledger, lac);
        }
    }

    /// The process that can be sent to.
    pub(crate) fn open(&self) -> Option<Incarnation> {
        self.state.lock().open
    }

    /// The first stream is open.
    pub(crate) fn connected(&self, incarnation: Incarnation) {
        self.state.lock().open = Some(incarnation);
    }

    /// All streams have ended.
    pub(crate) fn disconnected(&self) {
        let mut state = self.state.lock();
        state.open = None;
        state.queues.iter_mut().for_each(Queue::clear);
        state.choice.reset();
        state.lacs.clear();
    }

    pub(crate) fn max_streams(&self) -> usize {
        self.wakes.len()
    }

    /// Completes when a stream may have something to send, or may have to be opened.
    pub(crate) fn woken(&self, stream: usize) -> Notified<'_> {
        self.wakes[stream].notified()
    }

    /// Whether this further stream should be opened now.
    pub(crate) fn is_missing(&self, stream: usize, now: Duration) -> bool {
        self.state.lock().choice.missing(now) == Some(stream)
    }

    /// A further stream is open.
    pub(crate) fn opened(&self, stream: usize) {
        self.state.lock().choice.opened(stream);
    }

    /// Whether a further stream is no longer used, so that it can be closed.
    pub(crate) fn close_if_unused(&self, stream: usize, now: Duration) -> bool {
        self.state.lock().choice.close_if_unused(stream, now)
    }

    pub(crate) fn hear(&self, input: health::Input, now: Duration) {
        self.health.lock().step(input, now);
    }

    pub(crate) fn verdict(&self, now: Duration) -> Verdict {
        self.health.lock().verdict(now)
    }

    pub(crate) fn away_for(&self, now: Duration) -> Duration {
        self.health.lock().away_for(now)
    }

    /// The next message of a stream. It has no adds if there is nothing to send.
    pub(crate) fn batch(&self, stream: usize) -> AddBatch {
        let mut state = self.state.lock();
        let adds = state.queues[stream].batch();
        let max_lacs = if adds.is_empty() { 0 } else { BATCH_LACS };
        let lacs = std::iter::from_fn(|| state.lacs.pop_first()).take(max_lacs).collect();
        AddBatch { adds, lacs }
    }

    /// Appends the adds that these acknowledgements of a stream respond to.
    pub(crate) fn take_answered(
        &self,
        stream: usize,
        acks: &[WireAck],
        now: Duration,
        into: &mut Vec<(Sent, AddAnswer)>,
    ) {
        let mut state = self.state.lock();
        for ack in acks {
            if let Some(sent) = state.queues[stream].take(ack.request_id) {
                state.choice.finish(sent.ledger);
                if ack.answer == AddAnswer::Ok {
                    state.writes.confirm(now.saturating_sub(sent.at));
                }
                into.push((sent, ack.answer));
            }
        }
    }

    /// What was written since the last call.
    pub(crate) fn take_writes(&self, now: Duration) -> Writes {
        let mut state = self.state.lock();
        let first = |q: &Queue| q.sent.front().copied().flatten().or(q.adds.front().map(|a| a.add));
        let oldest = state.queues.iter().filter_map(first).map(|add| add.at).min();
        Writes { waiting: now.saturating_sub(oldest.unwrap_or(now)), ..std::mem::take(&mut state.writes) }
    }

    /// The number of adds that it has ever queued.
    pub(crate) fn adds(&self) -> u64 {
        self.state.lock().next_number
    }

    /// Whether every add has been answered.
    pub(crate) fn is_idle(&self) -> bool {
        self.state.lock().queues.iter().all(|q| q.adds.is_empty() && q.sent.is_empty())
    }

    /// Whether more than `max_bytes` are waiting for room on the connections, or an add has waited for `max_wait`.
    pub(crate) fn is_congested(&self, now: Duration, max_bytes: u64, max_wait: Duration) -> bool {
        let state = self.state.lock();
        let mut oldest = state.queues.iter().filter_map(|q| q.adds.front());
        state.queues.iter().map(|q| q.bytes as u64).sum::<u64>() > max_bytes
            || oldest.any(|a| now.saturating_sub(a.add.at) >= max_wait)
    }

    /// Drops the unsent adds that no writer waits for. They are in no backlog, so nothing else limits their memory.
    pub(crate) fn drop_abandoned(&self, shared: &Shared) {
        // Writers are locked before the queue. They may add more meanwhile, and those adds must stay.
        let newer = self.state.lock().next_number;
        let awaited: HashMap<LedgerId, EntryId> =
            shared.writers().iter().filter_map(|w| Some((w.ledger, w.first_awaited(self.bookie)?))).collect();
        let mut state = self.state.lock();
        let State { queues, choice, .. } = &mut *state;
        for q in queues {
            q.adds.retain(|a| {
                let is_awaited = a.number >= newer
                    || awaited.get(&a.add.ledger).is_some_and(|first| a.add.entry >= *first);
                if !is_awaited {
                    choice.finish(a.add.ledger);
                }
                is_awaited
            });
            q.bytes = q.adds.iter().map(|a| a.entry.len()).sum();
        }
    }

    /// The oldest add without an answer, when it is older than `timeout`: to be sent again, not a verdict.
    pub(crate) fn overdue(&self, now: Duration, timeout: Duration) -> Option<Sent> {
        let mut state = self.state.lock();
        let sent = state.queues.iter_mut().find_map(|q| q.take_overdue(now, timeout))?;
        state.choice.finish(sent.ledger);
        Some(sent)
    }
}
