//! Data entries that are not acknowledged yet, and the requests that wait for them.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use tidemill_memory::Charge;
use tidemill_types::{EntryId, Offset};
use tokio::sync::oneshot;

use crate::{
    ProduceError, ProduceOutcome,
    envelope::{Compaction, Envelope, Kind, MAX_RECORDS, Mirrored},
};

/// A share of the in-flight budget. It is returned when the batches are acknowledged or rejected.
#[derive(Debug)]
pub struct Reservation {
    pub(super) _memory: Charge,
    /// Replaces `_memory` if the batches share a charge with others of their request.
    pub(super) _shared_memory: Option<Arc<Charge>>,
    pub(super) allows_new: bool,
    /// The write may use the headroom of full disks.
    pub(super) is_essential: bool,
    /// Its records were accepted before, usually by another topic, so this one's `max.message.bytes` does not apply.
    pub(super) is_move: bool,
}

impl Reservation {
    /// Makes new batches fail with [`ProduceError::NotDuplicate`]. The retry of a write that succeeded still gets its result.
    #[must_use]
    pub fn only_for_duplicates(self) -> Self {
        Self { allows_new: false, ..self }
    }

    /// Lifts the topic's `max.message.bytes`, for records that were within it before a broker added its headers.
    #[must_use]
    pub fn without_size_limit(self) -> Self {
        Self { is_move: true, ..self }
    }
}

/// Resolves to the outcome of a produce request. Dropping it does not cancel the request.
#[derive(Debug)]
#[must_use]
pub struct ProduceHandle {
    pub(super) receiver: oneshot::Receiver<Result<ProduceOutcome, ProduceError>>,
}

impl ProduceHandle {
    /// Returns the handle unless the request has failed already. A serving log refuses a request before `submit` returns, so a
    /// caller can check this before it submits one that depends on it.
    ///
    /// # Errors
    /// The request's error.
    pub fn accepted(mut self) -> Result<Self, ProduceError> {
        match self.receiver.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => Ok(self),
            Err(oneshot::error::TryRecvError::Closed) => Err(ProduceError::Unknown),
            Ok(result) => {
                let (outcome, (tx, receiver)) = (result?, oneshot::channel());
                Waiter { tx, outcome, reservation: None }.written();
                Ok(Self { receiver })
            }
        }
    }
}

impl Future for ProduceHandle {
    type Output = Result<ProduceOutcome, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.receiver).poll(cx).map(|r| r.unwrap_or(Err(ProduceError::Unknown)))
    }
}

/// A waiting request, and the response that it gets once the entry is written.
pub(super) struct Waiter {
    pub(super) tx: oneshot::Sender<Result<ProduceOutcome, ProduceError>>,
    pub(super) outcome: ProduceOutcome,
    pub(super) reservation: Option<Reservation>,
}

impl Waiter {
    pub(super) fn written(self) {
        let _ = self.tx.send(Ok(self.outcome));
        drop(self.reservation);
    }

    pub(super) fn failed(self, e: ProduceError) {
        let _ = self.tx.send(Err(e));
        drop(self.reservation);
    }
}

/// What the offsets of a pending entry hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Batches of producers, one after the other.
    Produced,
    /// Batches that carry their own base offsets, with gaps between them. There may be none.
    Mirrored,
    /// Nothing, because a mirror's source no longer had the records.
    Lost,
    /// Nothing, because they precede the start of a mirror's log. It is stored in the metadata, not in a ledger.
    Start,
}

/// A data entry that is not acknowledged yet. Its offsets never change, whichever ledger stores it.
pub(super) struct PendingEntry {
    /// Its id in the open ledger. [`EntryId::NONE`] until it is first submitted.
    pub(super) id: EntryId,
    pub(super) content: Content,
    pub(super) base: Offset,
    /// The offsets that it covers. If it has records, at most [`MAX_RECORDS`].
    pub(super) span: i64,
    /// The source's leader epoch before it and after it. Only a mirror has one.
    pub(super) epoch_before: Option<i32>,
    pub(super) epoch_after: Option<i32>,
    pub(super) append_time_ms: i64,
    pub(super) max_timestamp_ms: i64,
    pub(super) max_timestamp_so_far_ms: i64,
    /// Offset count and bytes of each batch.
    pub(super) batches: Vec<(u32, Bytes)>,
    pub(super) bytes: usize,
    pub(super) waiters: Vec<Waiter>,
}

impl PendingEntry {
    /// Points the batches at the encoded entry. This frees the request buffers, which are up to twice as large and
    /// would otherwise stay in the tail cache.
    pub(super) fn share_body(&mut self, body: &Bytes) {
        let mut at = 0;
        for (_, bytes) in &mut self.batches {
            let end = at + bytes.len();
            if end <= body.len() {
                *bytes = body.slice(at..end);
            }
            at = end;
        }
    }

    /// The offsets that its batches cover, without the gaps between them.
    pub(super) fn records(&self) -> u32 {
        self.batches.iter().fold(0, |sum, (count, _)| sum.wrapping_add(*count))
    }

    /// The offset after its last record.
    pub(super) fn end(&self) -> Offset {
        Offset(self.base.0 + self.span)
    }

    /// The log position after this entry.
    pub(super) fn end_position(&self) -> LogPosition {
        LogPosition {
            next_offset: self.end(),
            append_time_ms: self.append_time_ms,
            max_timestamp_ms: self.max_timestamp_so_far_ms,
        }
    }

    /// Its envelope, in a ledger whose newest snapshot begins at `state_entry`.
    pub(super) fn envelope(&self, state_entry: EntryId) -> Envelope {
        let (kind, base_offset, count) = match self.content {
            Content::Produced | Content::Mirrored => {
                (Kind::Data, self.base, u32::try_from(self.span).unwrap_or(MAX_RECORDS))
            }
            Content::Lost | Content::Start => (Kind::Lost, self.end(), 0),
        };
        Envelope {
            kind,
            compaction: Compaction::None,
            mirrored: (self.content != Content::Produced)
                .then_some(Mirrored { source_epoch: self.epoch_after }),
            count,
            base_offset,
            append_time_ms: self.append_time_ms,
            max_timestamp_ms: self.max_timestamp_ms,
            max_timestamp_so_far_ms: self.max_timestamp_so_far_ms,
            state_entry,
            header: Bytes::new(),
        }
    }

    /// Fails every request that waits for this entry.
    pub(super) fn fail(self, error: &ProduceError) {
        self.waiters.into_iter().for_each(|waiter| waiter.failed(error.clone()));
    }

    /// Whether the following entry can be merged into this one.
    pub(super) fn can_merge(&self, next: &Self, max_bytes: usize) -> bool {
        (self.content, next.content) == (Content::Produced, Content::Produced)
            && self.bytes + next.bytes <= max_bytes
            && self.append_time_ms == next.append_time_ms
            && self.span + next.span <= i64::from(MAX_RECORDS)
    }

    pub(super) fn merge(&mut self, next: Self) {
        self.span += next.span;
        self.bytes += next.bytes;
        self.max_timestamp_ms = self.max_timestamp_ms.max(next.max_timestamp_ms);
        self.max_timestamp_so_far_ms = next.max_timestamp_so_far_ms;
        self.batches.extend(next.batches);
        self.waiters.extend(next.waiters);
    }
}

/// A position between two entries of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogPosition {
    /// Offset of the next record.
    pub(super) next_offset: Offset,
    /// Append time of the last record.
    pub(super) append_time_ms: i64,
    /// Largest timestamp of all records.
    pub(super) max_timestamp_ms: i64,
}

impl LogPosition {
    pub(super) fn start(offset: Offset) -> Self {
        Self { next_offset: offset, append_time_ms: 0, max_timestamp_ms: -1 }
    }
}
