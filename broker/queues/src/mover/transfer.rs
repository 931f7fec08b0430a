//! Writes one batch to another partition exactly once.
//!
//! A move is one batch of an idempotent producer. Its identity is stored before it is sent, so whoever coordinates the queue
//! sends the same batch until the target has it, and only then removes the messages. A move that fails ends as not written, so
//! that its messages can be sent elsewhere or deleted. If the batch may still be on its way, the target closes the producer first.

use tidemill_broker_base::{access::RequestContext, api::Record, error::RequestError, routing::leaves_doubt};
use tidemill_broker_topics::produce::MoveTerms;
use tidemill_queue::{Move, Pending, Reason};
use tidemill_types::{ErrorCode, PartitionId};

use super::{partition::PartitionMover, producers::Producer};
use crate::{records::encode, step::step_context};

impl PartitionMover<'_> {
    /// A dead letter blocks its key in a FIFO queue.
    pub(super) fn terms(&self, target: PartitionId) -> MoveTerms {
        self.mover.sends.move_terms(target, self.queue.is_fifo())
    }

    /// Moves these messages, or sets them aside. After an error the move may be unfinished.
    pub(super) async fn transfer(
        &self,
        ctx: &RequestContext,
        target: PartitionId,
        messages: &[(u64, Record)],
    ) -> Result<(), RequestError> {
        // After any failure the sequence is in doubt, so the producer is kept only after a success.
        let Producer { id, next_sequence: sequence } = match self.mover.producers.take(target) {
            Some(producer) => producer,
            None => Producer { id: self.mover.writes.init_producer(ctx, None).await?.id, next_sequence: 0 },
        };
        let offsets = messages.iter().map(|(offset, _)| *offset).collect();
        let next = Move { target, producer: id, sequence, offsets };
        let batch = match encode(Some(&next), messages.iter().map(|(_, record)| record)) {
            Ok(batch) => batch,
            Err(error) => return self.batch_failed(target, &next.offsets, error).await,
        };
        let (terms, stored) = (self.terms(target), next.clone());
        let begun =
            self.activity.update_partition(ctx.deadline, self.id, move |p, now| p.begin_move(stored, now));
        if begun.await? != Some(true) {
            return Ok(());
        }
        let sent = self.mover.sends.write_move(ctx, target, terms, batch).await;
        let count = i32::try_from(messages.len()).ok().filter(|_| sent.is_ok());
        self.finish(next, sent).await?;
        if let Some(after) = count.and_then(|count| sequence.checked_add(count)) {
            self.mover.producers.put(target, Producer { id, next_sequence: after });
        }
        Ok(())
    }

    /// Sends the batch of an unfinished move to `target` again.
    pub(super) async fn resume(&self, ctx: &RequestContext, target: PartitionId) -> Result<(), RequestError> {
        let terms = self.terms(target);
        let found = self.activity.update_partition(ctx.deadline, self.id, |partition, _| {
            partition.resume_move().map(|begun| (begun, partition.pending(0, 0)))
        });
        let Some((begun, pending)) = found.await?.flatten().filter(|(begun, _)| begun.target == target)
        else {
            return Ok(());
        };
        if pending.len() < begun.offsets.len() {
            // Some were deleted, so the same batch cannot be sent again.
            let is_written = Box::pin(self.final_outcome(ctx, &begun)).await?;
            return self.end(begun, is_written).await;
        }
        let sent = async {
            let batch = encode(Some(&begun), self.reread(ctx, &pending, target).await?.iter())?;
            self.mover.sends.write_move(ctx, target, terms, batch).await
        };
        let sent = Box::pin(sent).await;
        self.finish(begun, sent).await
    }

    /// The records of a move that has begun. One that retention has deleted since keeps its place, without a body.
    async fn reread(
        &self,
        ctx: &RequestContext,
        pending: &[Pending],
        target: PartitionId,
    ) -> Result<Vec<Record>, RequestError> {
        let mut records = Vec::new();
        for message in pending {
            let record = self.body(ctx, message).await?;
            let timestamp = self.mover.node.now_ms();
            let empty = tidemill_record::Record {
                offset_delta: 0,
                timestamp,
                key: None,
                value: None,
                headers: vec![],
            };
            let record = record.unwrap_or(empty);
            records.push(match self.uses_exchange(message) {
                true => self.reroute(ctx, (&record, message), target).await?,
                false => self.moved(&record, message),
            });
        }
        Ok(records)
    }

    /// Ends a move after an attempt to send its batch.
    async fn finish(&self, begun: Move, sent: Result<(), RequestError>) -> Result<(), RequestError> {
        let error = match sent {
            Err(error) if error.code() != ErrorCode::DuplicateSequence => error,
            _ => return self.end(begun, true).await,
        };
        let (ctx, refused) = (&step_context(), begun.clone());
        // An internal error can also follow a write.
        let is_certain = !leaves_doubt(&error) && error.code() != ErrorCode::Internal;
        let has_ended =
            self.activity.update_partition(ctx.deadline, self.id, move |p, now| match is_certain {
                true => p.refuse_move(&refused, now),
                // A move also ends when its messages are deleted.
                false => p.current_move() != Some(&refused),
            });
        if has_ended.await? == Some(false) {
            let is_written = Box::pin(self.final_outcome(ctx, &begun)).await?;
            self.end(begun.clone(), is_written).await?;
            if is_written {
                return Ok(());
            }
        }
        let error = match is_lost_producer(error.code()) {
            true => RequestError::not_ready(&format!("a move needs a new producer: {error}")),
            false => error,
        };
        self.batch_failed(begun.target, &begun.offsets, error).await
    }

    /// Whether any attempt has written the batch. If not, none will.
    async fn final_outcome(&self, ctx: &RequestContext, begun: &Move) -> Result<bool, RequestError> {
        let metadata = &self.mover.metadata;
        if metadata.live_topic_name(begun.target.topic).is_none() {
            // A broker that is behind may not know the topic yet.
            metadata.refresh_metadata(ctx).await?;
            if metadata.live_topic_name(begun.target.topic).is_none() {
                return Ok(false);
            }
        }
        self.mover.sends.close_move(ctx, begun).await
    }

    async fn end(&self, begun: Move, written: bool) -> Result<(), RequestError> {
        let (id, redrives) = (self.id, self.activity.redrives.clone());
        let ended = self.activity.update_partition(step_context().deadline, id, move |partition, now| {
            if written && partition.current_move() == Some(&begun) {
                for &offset in &begun.offsets {
                    if matches!(partition.reason(offset), Some(Reason::Redrive { .. })) {
                        redrives.note_moved((id, offset));
                    }
                }
            }
            partition.end_move(&begun, written, now);
        });
        ended.await.map(drop)
    }
}

/// Whether the target has forgotten or closed the producer.
fn is_lost_producer(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownProducer | ErrorCode::OutOfOrderSequence | ErrorCode::ProducerFenced)
}
