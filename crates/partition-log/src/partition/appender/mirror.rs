//! Appends what a mirror has fetched. The topic's state and the expected offset are checked, and the entries are submitted, in
//! one step under the appender's lock.

use std::sync::Arc;

use tidemill_runtime::MirrorRules;
use tidemill_types::{
    EntryId, Offset,
    meta::{Command, Reply},
};
use tokio::sync::oneshot;

use super::{Appender, Proposal, Proposed, state::State, submit::records};
use crate::{
    Durable, LogState, MirrorError, MirrorPosition, ProduceOutcome, WriteMode,
    envelope::ENVELOPE_LEN,
    mirror::Piece,
    partition::{
        owner::Stop,
        pending::{Content, PendingEntry, ProduceHandle, Reservation, Waiter},
    },
    producers::Sequenced,
};

impl State {
    fn check_copying(&self) -> Result<(), MirrorError> {
        let is_copying = self.phase == LogState::Serving && self.write_mode() == WriteMode::Copying;
        if is_copying { Ok(()) } else { Err(MirrorError::Closed) }
    }

    fn check_continues_at(&self, expected: Offset) -> Result<(), MirrorError> {
        self.check_copying()?;
        let end = self.sequenced.next_offset;
        if expected == end { Ok(()) } else { Err(MirrorError::WrongOffset { expected, end }) }
    }

    /// The log start that must be stored before the first ledger is linked.
    pub(super) fn wanted_start(&self) -> Option<Offset> {
        self.queued.front().filter(|entry| entry.content == Content::Start).map(PendingEntry::end)
    }
}

impl Appender {
    pub(in crate::partition) fn mirror_position(&self) -> Result<MirrorPosition, MirrorError> {
        let state = self.state.lock();
        state.check_copying()?;
        Ok(MirrorPosition {
            log_start: self.chain.log_start(),
            durable_end: self.tail.high_watermark(),
            next_offset: state.sequenced.next_offset,
            source_epoch: state.producers.source_epoch,
        })
    }

    /// Appends one entry for each piece. They must cover the offsets from `expected` on without a hole.
    pub(in crate::partition) async fn append_pieces(
        self: &Arc<Self>,
        expected: Offset,
        content: Content,
        pieces: Vec<Piece>,
    ) -> Result<Durable, MirrorError> {
        self.wait_for_phase(|phase| phase != LogState::Recovering).await;
        let bytes = pieces.iter().map(size).sum::<usize>();
        let reserved = self.take_budget(u32::try_from(bytes).unwrap_or(u32::MAX), false, None).await;
        let mut state = self.state.lock();
        state.check_continues_at(expected)?;
        let reservation = reserved.map_err(|error| MirrorError::Unavailable(error.to_string()))?;
        Ok(self.sequence_pieces(&mut state, content, pieces, Some(reservation)))
    }

    /// Makes the end of `before_start` the log start. Returns `None` if the log has, or is about to get, a ledger.
    pub(in crate::partition) async fn start_after(
        self: &Arc<Self>,
        before_start: Piece,
    ) -> Result<Option<Durable>, MirrorError> {
        self.wait_for_phase(|phase| phase != LogState::Recovering).await;
        let mut state = self.state.lock();
        state.check_continues_at(Offset(0))?;
        // No ledger opens while this entry is queued, so it is never submitted to one.
        let is_new = self.chain.ends().is_none() && state.open.is_none() && !state.want_open;
        Ok(is_new.then(|| self.sequence_pieces(&mut state, Content::Start, vec![before_start], None)))
    }

    /// The producer state is left alone: both clusters allocate the same producer ids, so the first writes of a producer of
    /// this cluster would be taken for duplicates.
    fn sequence_pieces(
        self: &Arc<Self>,
        state: &mut State,
        content: Content,
        pieces: Vec<Piece>,
        reservation: Option<Reservation>,
    ) -> Durable {
        let (append_time_ms, limits, count) = (self.append_time(state), self.limits(), pieces.len());
        if count == 0 {
            return Box::pin(std::future::ready(Ok(())));
        }
        let (tx, receiver) = oneshot::channel();
        let outcome =
            ProduceOutcome { base_offset: state.sequenced.next_offset, append_time_ms, duplicate: false };
        let mut waiter = Some(Waiter { tx, outcome, reservation });
        for (index, piece) in pieces.into_iter().enumerate() {
            if !MirrorRules::current().producers_skip_copies {
                for batch in piece.batches.iter().filter_map(|batch| Sequenced::of(&batch.header)) {
                    state.producers.replay(&batch, piece.base, append_time_ms);
                }
            }
            // An envelope cannot hold a timestamp below -1, but a source's batch can.
            let max_timestamp_ms = piece.batches.iter().map(|b| b.header.max_timestamp).fold(-1, i64::max);
            let entry = PendingEntry {
                id: EntryId::NONE,
                content,
                base: piece.base,
                span: piece.end.0 - piece.base.0,
                epoch_before: std::mem::replace(&mut state.producers.source_epoch, piece.source_epoch),
                epoch_after: piece.source_epoch,
                append_time_ms,
                max_timestamp_ms,
                max_timestamp_so_far_ms: state.sequenced.max_timestamp_ms.max(max_timestamp_ms),
                bytes: size(&piece),
                batches: piece.batches.into_iter().map(|b| (records(&b), b.bytes)).collect(),
                waiters: waiter.take_if(|_| index + 1 == count).into_iter().collect(),
            };
            state.sequenced = entry.end_position();
            state.enqueue(&self.tail, limits, entry);
        }
        self.note_change();
        self.drive_if_needed(state);
        // An entry fails only when the log stops.
        Box::pin(async move { ProduceHandle { receiver }.await.map(drop).map_err(|_| MirrorError::Closed) })
    }

    /// Sends `SetLogStart` until its outcome is known. Until then no ledger is linked, because its base offset depends on it.
    pub(super) async fn set_log_start(&self, to: Offset) -> Result<(), Stop> {
        let command = Command::SetLogStart { partition: self.owner.id, epoch: self.owner.epoch, to };
        let mut proposal = Proposal::new(self);
        loop {
            let rejection = match proposal.send(|| self.owner.ctx.meta.propose(command.clone())).await? {
                Proposed::Applied(Reply::Partition(partition)) => {
                    self.chain.update(&partition);
                    break;
                }
                Proposed::Rejected(rejection) => Some(rejection),
                Proposed::Applied(_) | Proposed::Unknown => None,
            };
            if proposal.read_back().await?.partition.log_start == to {
                break;
            }
            if let Some(rejection) = rejection {
                // The entries after it already have their offsets.
                return Err(Stop::Drop(format!("cannot start the log at offset {to}: {rejection}")));
            }
            proposal.pause().await?;
        }
        let mut state = self.state.lock();
        if let Some(entry) = state.queued.pop_front_if(|entry| entry.content == Content::Start) {
            state.submitted = entry.end_position();
            self.tail.adopt(state.submitted);
            entry.waiters.into_iter().for_each(Waiter::written);
        }
        Ok(())
    }
}

/// What a piece counts for in the budgets. One without batches must count too, or they could pile up in the tail cache.
fn size(piece: &Piece) -> usize {
    piece.bytes.max(ENVELOPE_LEN)
}
