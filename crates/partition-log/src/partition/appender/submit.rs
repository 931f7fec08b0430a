//! Produce: a request is validated, gets its offsets and is submitted in one step under the appender's lock.

use std::{
    cmp,
    sync::{Arc, atomic::Ordering},
};

use tidemill_memory::{Charge, Prepayment};
use tidemill_record::Batch;
use tidemill_types::{EntryId, Offset};
use tokio::{sync::oneshot, time::timeout};

use super::{
    Appender, Room,
    state::{Limits, Request, State},
};
use crate::{
    LogState, ProduceError, ProduceOutcome,
    partition::pending::{Content, PendingEntry, ProduceHandle, Reservation, Waiter},
    producers::{ExpiredProducer, Sequenced, Verdict},
};

/// How far the append time of a queued request may lag behind the clock.
const SHARED_TIME_MS: i64 = 100;

/// The classification of a request. All of its batches must have the same one.
enum Admission {
    New,
    Duplicate { outcome: ProduceOutcome, wait: Option<Offset>, rebuilt: bool },
}

impl Appender {
    pub(in crate::partition) async fn reserve(
        &self,
        bytes: usize,
        is_marker: bool,
        prepayment: Option<&Prepayment>,
    ) -> Result<Reservation, ProduceError> {
        let budget = usize::try_from(self.owner.ctx.in_flight.capacity()).unwrap_or(usize::MAX);
        let max = self.owner.ctx.config.max_entry_bytes.min(budget);
        if bytes > max {
            return Err(ProduceError::TooLarge { bytes, max });
        }
        let permits = u32::try_from(bytes).map_err(|_| ProduceError::TooLarge { bytes, max })?;
        self.take_budget(permits, is_marker, prepayment).await
    }

    /// Waits for disk space, and for `permits` bytes of the in-flight budget.
    pub(super) async fn take_budget(
        &self,
        permits: u32,
        is_marker: bool,
        prepayment: Option<&Prepayment>,
    ) -> Result<Reservation, ProduceError> {
        let wait = self.owner.ctx.config.produce_wait;
        // Records that were in flight when the disks filled up keep their share of the budget, which may be all of it.
        let permits = if self.wait_for_disks(wait, is_marker).await? == Room::Headroom { 0 } else { permits };
        let bytes = permits as usize;
        let shared = prepayment.and_then(|prepayment| prepayment.take(bytes));
        let mut memory = Charge::default();
        if shared.is_none() {
            memory = self.owner.ctx.in_flight.empty(None);
            if !memory.try_grow(bytes) && timeout(wait, memory.grow(bytes)).await.is_err() {
                return Err(ProduceError::Overloaded { retry_after: wait });
            }
        }
        Ok(Reservation {
            _memory: memory,
            _shared_memory: shared,
            allows_new: true,
            is_essential: false,
            is_move: false,
        })
    }

    pub(in crate::partition) fn submit(
        self: &Arc<Self>,
        batches: Vec<Batch>,
        reservation: Reservation,
        expired: ExpiredProducer,
    ) -> ProduceHandle {
        let (tx, receiver) = oneshot::channel();
        let request = Request { batches, expired, tx, reservation: Some(reservation) };
        self.owner.ctx.calls.fetch_add(1, Ordering::Relaxed);
        let mut state = self.state.lock();
        match state.phase {
            LogState::Recovering => {
                state.takeover.get_or_insert_default().deferred.push(request);
                self.hurry();
            }
            LogState::Serving => {
                self.sequence(&mut state, request);
                self.drive_if_needed(&mut state);
            }
            LogState::Releasing | LogState::Closed | LogState::Dropped => {
                let _ = request.tx.send(Err(ProduceError::NotOwner));
            }
        }
        ProduceHandle { receiver }
    }

    pub(super) fn limits(&self) -> Limits {
        Limits {
            state_entry_every: self.owner.ctx.config.state_entry_every,
            coalesce_after: self.owner.ctx.config.coalesce_after,
            coalesce_bytes: self.owner.ctx.coalesce_bytes(),
            roll_bytes: self.owner.ctx.config.roll_bytes,
            now: self.owner.ctx.clock.boottime(),
        }
    }

    /// The broker's clock, which follows the quorum's, limited so that it never goes back (metadata, Time).
    pub(super) fn append_time(&self, state: &State) -> i64 {
        cmp::max(state.sequenced.append_time_ms, self.owner.ctx.clock.realtime_ms())
    }

    /// A producer whose last batch is not newer than this time is expired.
    pub(super) fn expired_before(&self, now_ms: i64) -> i64 {
        let expiry = i64::try_from(self.owner.ctx.config.producer_expiry.as_millis()).unwrap_or(i64::MAX);
        now_ms.saturating_sub(expiry)
    }

    pub(super) fn sequence(self: &Arc<Self>, state: &mut State, request: Request) {
        self.note_change();
        // Queued requests share an append time so that they can be merged into one entry.
        let now = self.append_time(state);
        let append_time_ms = match state.queued.back() {
            Some(entry) if now - entry.append_time_ms <= SHARED_TIME_MS => entry.append_time_ms,
            _ => now,
        };
        let (base, admission) = (state.sequenced.next_offset, self.admit(state, &request, append_time_ms));
        let is_essential = admission.is_ok() && request.reservation.as_ref().is_some_and(|r| r.is_essential);
        match admission {
            Err(e @ ProduceError::DuplicateSequence) => {
                let _ = request.tx.send(Err(e));
            }
            // The batches that follow a refused one are out of order, which is not the cause.
            Err(e) => {
                let _ = request.tx.send(Err(state.read_only().unwrap_or(e)));
            }
            Ok(Admission::Duplicate { outcome, wait, rebuilt }) => {
                state.counters.duplicates_after_take_over += u64::from(rebuilt);
                if rebuilt {
                    tracing::debug!(target: "tidemill_rare", "duplicate answered from rebuilt state");
                }
                let waiter = Waiter { tx: request.tx, outcome, reservation: request.reservation };
                match wait {
                    None => waiter.written(),
                    Some(offset) => state.wait_for(&self.tail, offset, waiter),
                }
            }
            Ok(Admission::New) => {
                state.push_transactional(&request.batches, base, append_time_ms);
                let max_timestamp_ms =
                    request.batches.iter().map(|b| b.header.max_timestamp).max().unwrap_or(-1);
                let batches: Vec<_> = request.batches.into_iter().map(|b| (records(&b), b.bytes)).collect();
                let entry = PendingEntry {
                    id: EntryId::NONE,
                    content: Content::Produced,
                    base,
                    span: batches.iter().map(|(n, _)| i64::from(*n)).sum(),
                    epoch_before: state.producers.source_epoch.take(),
                    epoch_after: None,
                    append_time_ms,
                    max_timestamp_ms,
                    max_timestamp_so_far_ms: state.sequenced.max_timestamp_ms.max(max_timestamp_ms),
                    bytes: batches.iter().map(|(_, b)| b.len()).sum(),
                    batches,
                    waiters: vec![Waiter {
                        tx: request.tx,
                        outcome: ProduceOutcome { base_offset: base, append_time_ms, duplicate: false },
                        reservation: request.reservation,
                    }],
                };
                state.sequenced = entry.end_position();
                state.enqueue(&self.tail, self.limits(), entry);
            }
        }
        if is_essential {
            state.make_sequenced_essential();
        }
    }

    /// Validates the batches of a request and records new ones. After an error nothing has changed.
    fn admit(
        &self,
        state: &mut State,
        request: &Request,
        append_time_ms: i64,
    ) -> Result<Admission, ProduceError> {
        let batches = request.batches.as_slice();
        self.check_sizes(state, batches, request.reservation.as_ref().is_some_and(|r| r.is_move))?;
        self.make_room_for_producers(state, batches);
        let ids: Vec<i64> = match batches {
            [_] => Vec::new(),
            many => many.iter().filter_map(|b| Sequenced::of(&b.header)).map(|s| s.id).collect(),
        };
        let saved = state.producers.saved(ids.iter().copied());
        let refusal = state.refusal(request);
        let result = self.admit_each(state, batches, (request.expired, refusal), append_time_ms);
        if result.is_err() {
            state.producers.restore(saved);
        }
        result
    }

    fn check_sizes(&self, state: &State, batches: &[Batch], is_move: bool) -> Result<(), ProduceError> {
        if batches.is_empty() {
            return Err(ProduceError::Empty);
        }
        let max = self.owner.ctx.config.max_message_bytes(&state.config);
        let mut sum = 0;
        for b in batches {
            if b.bytes.len() > max && !is_move && !b.header.attributes.is_control() {
                return Err(ProduceError::TooLarge { bytes: b.bytes.len(), max });
            }
            if !state.producers.fits_transaction(&b.header) {
                return Err(ProduceError::Transactional);
            }
            sum += b.bytes.len();
        }
        let max = self.owner.ctx.config.max_entry_bytes;
        if sum > max {
            return Err(ProduceError::TooLarge { bytes: sum, max });
        }
        let max = self.owner.ctx.max_stored_bytes();
        if sum > max { Err(ProduceError::TooLargeForBookies { bytes: sum, max }) } else { Ok(()) }
    }

    /// Evaluates a batch of a producer that may continue with any sequence.
    fn adopt(&self, state: &State, batch: &Sequenced, hwm: Offset) -> Verdict {
        let (owner, moved) = (&self.owner, std::time::Duration::from_secs(state.started_at.into()));
        let may_overtake = owner.epoch.0 > 1
            && state.producers.judge_expired(batch, hwm) == Verdict::UnknownProducer
            && !owner.ctx.overtaking.lock().admits(owner.id, batch, moved, owner.ctx.clock.boottime());
        if may_overtake { Verdict::UnknownProducer } else { state.producers.judge_forgotten(batch, hwm) }
    }

    fn admit_each(
        &self,
        state: &mut State,
        batches: &[Batch],
        (on_expired, refusal): (ExpiredProducer, Option<ProduceError>),
        append_time_ms: i64,
    ) -> Result<Admission, ProduceError> {
        let hwm = self.tail.high_watermark();
        let expired = self.expired_before(append_time_ms);
        let mut next = state.sequenced.next_offset;
        let mut result: Option<Admission> = None;
        for (n, b) in batches.iter().enumerate() {
            let sequenced = Sequenced::of(&b.header);
            let verdict = match &sequenced {
                Some(s) => match (state.producers.judge(s, hwm, expired), on_expired) {
                    (Verdict::UnknownProducer, ExpiredProducer::Resume) => {
                        state.producers.judge_expired(s, hwm)
                    }
                    (Verdict::UnknownProducer, ExpiredProducer::Adopt) => self.adopt(state, s, hwm),
                    (verdict, _) => verdict,
                },
                None => Verdict::Append,
            };
            let duplicate = |offset, append_time_ms, wait, rebuilt| Admission::Duplicate {
                outcome: ProduceOutcome { base_offset: offset, append_time_ms, duplicate: true },
                wait,
                rebuilt,
            };
            let one = match (verdict, sequenced) {
                (Verdict::Append, s) => {
                    if let Some(refusal) = &refusal {
                        return Err(refusal.clone());
                    }
                    if let Some(s) = s {
                        // A retry could not be recognised if the request had more batches than are remembered.
                        let mine = batches[..n].iter().filter(|b| b.header.producer_id == s.id).count();
                        if mine >= tidemill_runtime::defaults::PRODUCER_BATCHES {
                            return Err(ProduceError::Rebatched);
                        }
                        self.admit_producer(state, s.id)?;
                        state.producers.push(&s, next, append_time_ms, hwm);
                    }
                    next = Offset(next.0 + i64::from(records(b)));
                    Admission::New
                }
                (Verdict::Duplicate { offset, append_time_ms, rebuilt }, _) => {
                    duplicate(offset, append_time_ms, None, rebuilt)
                }
                (Verdict::WaitFor { pushed, offset, append_time_ms }, _) => {
                    duplicate(offset, append_time_ms, Some(pushed), false)
                }
                (Verdict::OldDuplicate, _) => return Err(ProduceError::DuplicateSequence),
                (Verdict::OutOfOrder { expected }, s) => {
                    return Err(ProduceError::OutOfOrder { expected, found: s.map_or(-1, |s| s.first) });
                }
                (Verdict::Fenced { current }, s) => {
                    return Err(ProduceError::ProducerFenced { current, found: s.map_or(-1, |s| s.epoch) });
                }
                (Verdict::UnknownProducer, s) => {
                    return Err(ProduceError::UnknownProducer { id: s.map_or(-1, |s| s.id) });
                }
                (Verdict::Closed, s) => {
                    return Err(ProduceError::ProducerClosed { id: s.map_or(-1, |s| s.id) });
                }
            };
            result = Some(match (result, one) {
                (None, one) => one,
                (Some(Admission::New), Admission::New) => Admission::New,
                (
                    Some(Admission::Duplicate { outcome, wait: a, rebuilt }),
                    Admission::Duplicate { wait: b, rebuilt: r, .. },
                ) => Admission::Duplicate { outcome, wait: a.max(b), rebuilt: rebuilt | r },
                _ => return Err(ProduceError::Rebatched),
            });
        }
        result.ok_or(ProduceError::Empty)
    }
}

/// The number of offsets of a validated batch.
pub(super) fn records(b: &Batch) -> u32 {
    u32::try_from(i64::from(b.header.last_offset_delta) + 1).unwrap_or(0)
}
