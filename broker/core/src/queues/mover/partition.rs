//! Moves marked messages to the dead-letter topic, or back from it, exactly once.
//!
//! A move is one batch of an idempotent producer. Its identity is stored before it is sent, so whoever coordinates the queue
//! sends the same batch until the target has it, and only then removes the messages. `routed.rs` finds the targets of a queue
//! with a dead-letter exchange.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidemill_queue::{Move, Pending, Reason};
use tidemill_record::{BatchBuilder, Compression, HEADER_BYTES, Limits, ProducerFields, partition_for_key};
use tidemill_types::{ErrorCode, PartitionId};

use super::{Mover, producers::Producer};
use crate::{
    access::RequestContext,
    api::Record,
    error::RequestError,
    limits,
    metadata::Topic,
    queues::{
        catalog::definition::Definition,
        headers::{self, Origin},
        machines::activity::Activity,
        records::{append, encoded_size},
        step::step_context,
    },
};

/// The most messages in one move.
const MAX_MESSAGES: usize = 500;
/// No further record is read for a move after this many bytes.
pub(super) const MAX_READ_BYTES: usize = 4 << 20;
/// The pause after an error that a retry can cure.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The pause when messages cannot move until somebody changes the configuration.
const BLOCKED_DELAY: Duration = Duration::from_secs(10);

impl Mover {
    /// Moves the marked messages of a queue, unless a task is doing that already.
    pub(in crate::queues) fn start_mover(self: &Arc<Self>, activity: &Arc<Activity>) {
        let Ok(turn) = activity.mover.clone().try_lock_owned() else { return };
        activity.moves_blocked.send_replace(false);
        let (mover, running) = (self.clone(), activity.clone());
        self.machines.spawn_for(activity, async move {
            let _turn = turn;
            let Ok(queue) = mover.catalog.definition(&running.name) else { return };
            let mut pause = Duration::ZERO;
            for topic in &queue.topics {
                for id in topic.partitions() {
                    let moves = PartitionMover { mover: &mover, activity: &running, queue: &queue, topic, id };
                    let Err(error) = Box::pin(moves.run()).await else { continue };
                    if error.code().retryable() {
                        tracing::debug!(queue = %running.name, %error, "cannot move messages; retrying");
                        pause = pause.max(RETRY_DELAY);
                    } else {
                        tracing::warn!(queue = %running.name, %error, "cannot move messages; they stay in the queue");
                        mover.stuck_moves.note(&running.name, running.queue_id, error.code());
                        pause = BLOCKED_DELAY;
                    }
                }
            }
            if pause.is_zero() {
                mover.stuck_moves.clear(&running.name);
            }
            running.moves_blocked.send_replace(pause == BLOCKED_DELAY);
            // A change of the metadata, such as a new dead-letter topic, may help.
            tokio::time::sleep(pause.min(RETRY_DELAY)).await;
            let changed = || mover.metadata.mirror().table().revision().0 > queue.revision;
            mover.metadata.wait_until(crate::deadline::Deadline::within(pause.saturating_sub(RETRY_DELAY)), changed).await;
        });
    }
}

/// The moves of one partition.
pub(super) struct PartitionMover<'a> {
    pub(super) mover: &'a Arc<Mover>,
    pub(super) activity: &'a Arc<Activity>,
    pub(super) queue: &'a Definition,
    pub(super) topic: &'a Topic,
    pub(super) id: PartitionId,
}

/// What to do with the first marked messages.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) target: Option<PartitionId>,
    pub(super) messages: Vec<(u64, Record)>,
    /// Their records no longer exist.
    pub(super) discard: Vec<u64>,
    /// They have nowhere to go, and return to the queue.
    cancel: Vec<u64>,
    /// The last message before all others that cannot move now, and why.
    pub(super) blocked: Option<(u64, RequestError)>,
}

impl PartitionMover<'_> {
    async fn run(&self) -> Result<(), RequestError> {
        let (mut from, mut blocked) = (0, None);
        loop {
            let ctx = &step_context();
            let found = self.activity.update_partition(ctx.deadline, self.id, move |partition, _| {
                (partition.current_move().cloned(), partition.pending(from, MAX_MESSAGES))
            });
            let (begun, pending) = found.await?.unwrap_or_default();
            if let Some(begun) = begun {
                let batch = encode(&begun, self.reread(ctx, &pending, begun.target).await?.iter())?;
                self.finish(ctx, begun, batch).await?;
                continue;
            }
            let Some(is_routed) = pending.first().map(|first| self.uses_exchange(first)) else {
                return blocked.map_or(Ok(()), Err);
            };
            let alike = &pending[..pending.iter().take_while(|m| self.uses_exchange(m) == is_routed).count()];
            let stuck = if is_routed {
                self.move_routed(ctx, alike).await?
            } else {
                let mut plan = self.plan(ctx, alike).await?;
                let stuck = plan.blocked.take();
                self.execute(ctx, plan).await?;
                stuck
            };
            if let Some((offset, error)) = stuck {
                (from, blocked) = (offset + 1, Some(error));
            }
        }
    }

    /// It does not wait long for the bucket, because the moves of other partitions come after these.
    pub(super) async fn body(
        &self,
        ctx: &RequestContext,
        message: &Pending,
    ) -> Result<Option<tidemill_record::Record>, RequestError> {
        self.mover.bodies.body_or_withhold(ctx, self.activity, (self.topic, self.id), message.offset).await
    }

    pub(super) fn moved(&self, record: &tidemill_record::Record, pending: &Pending) -> Record {
        let (cluster, queue) = (self.mover.node.cluster_id(), self.queue.name().as_str());
        headers::moved(
            record,
            pending,
            &Origin { cluster, queue, topic: &self.topic.name, partition: self.id },
        )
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
            let timestamp = self.mover.node.clock().realtime_ms();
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

    /// The topic that a message goes to, or `None` if the queue no longer has a dead-letter topic.
    fn target_topic(&self, reason: Reason) -> Result<Option<Topic>, RequestError> {
        let name = match reason {
            Reason::Redrive { topic, .. } => {
                self.mover.metadata.live_topic_name(topic).ok_or_else(deleted)?
            }
            _ => match &self.queue.options.dead_letter_topic {
                Some(name) => {
                    self.mover.catalog.check_dead_letter_owner(self.queue)?;
                    name.to_string()
                }
                None => return Ok(None),
            },
        };
        self.mover.metadata.topic(&name).map(Some)
    }

    /// Collects the messages that go to the same partition as the first, as many as fit one batch.
    async fn plan(&self, ctx: &RequestContext, pending: &[Pending]) -> Result<Plan, RequestError> {
        let (mut plan, mut batch_bytes, mut read_bytes) = (Plan::default(), HEADER_BYTES, 0);
        let mut is_redrive = None;
        for message in pending {
            let routed = match self.target_topic(message.reason) {
                Ok(Some(topic)) => {
                    let record = self.body(ctx, message).await?;
                    record.map(|record| self.route(topic, self.moved(&record, message))).transpose()
                }
                Ok(None) => {
                    plan.cancel.push(message.offset);
                    continue;
                }
                Err(error) => Err(error),
            };
            match routed {
                Ok(None) => plan.discard.push(message.offset),
                Err(_) if matches!(message.reason, Reason::Redrive { .. }) => {
                    plan.cancel.push(message.offset);
                }
                Err(error) if plan.messages.is_empty() => plan.blocked = Some((message.offset, error)),
                Err(_) => break,
                Ok(Some((topic, target, record))) => {
                    // The offset and time within the batch take up to 16 more bytes.
                    let size = encoded_size(&record) + 16;
                    read_bytes += size;
                    if !plan.messages.is_empty()
                        && (batch_bytes + size > topic.max_batch || read_bytes > MAX_READ_BYTES)
                    {
                        break;
                    }
                    // Consumers skip a batch of redriven messages, so it must hold no dead letter.
                    let redrives = matches!(message.reason, Reason::Redrive { .. });
                    if *plan.target.get_or_insert(target) == target
                        && *is_redrive.get_or_insert(redrives) == redrives
                    {
                        batch_bytes += size;
                        plan.messages.push((message.offset, record));
                    }
                }
            }
        }
        Ok(plan)
    }

    pub(super) fn route(
        &self,
        topic: Topic,
        record: Record,
    ) -> Result<(Topic, PartitionId, Record), RequestError> {
        self.mover.metadata.check_writable("move a message to", &topic)?;
        let (size, name) = (HEADER_BYTES + encoded_size(&record), &topic.name);
        if size > topic.max_batch {
            let why = format!("a message of {size} bytes exceeds max.message.bytes of topic {name}");
            return Err(RequestError::new(ErrorCode::MessageTooLarge, why));
        }
        if topic.compacted && record.key.is_none() {
            return Err(RequestError::new(ErrorCode::KeyRequired, format!("topic {name} is compacted")));
        }
        let index = record
            .key
            .as_ref()
            .map_or(self.id.index % topic.count, |key| partition_for_key(key, topic.count));
        let target = PartitionId { topic: topic.id, index };
        Ok((topic, target, record))
    }

    pub(super) async fn execute(&self, ctx: &RequestContext, plan: Plan) -> Result<(), RequestError> {
        let Plan { target, messages, discard, cancel, .. } = plan;
        if !discard.is_empty() || !cancel.is_empty() {
            let given_up = self.activity.update_partition(ctx.deadline, self.id, move |partition, now| {
                partition.discard(&discard, now);
                cancel.into_iter().for_each(|offset| partition.cancel_move(offset, now));
            });
            given_up.await?;
        }
        let Some(target) = target else { return Ok(()) };
        // After any failure the sequence is in doubt, so the producer is kept only after a success.
        let Producer { id, next_sequence: sequence } = match self.mover.producers.take(target) {
            Some(producer) => producer,
            None => Producer { id: self.mover.writes.init_producer(ctx, None).await?.id, next_sequence: 0 },
        };
        let offsets = messages.iter().map(|(offset, _)| *offset).collect();
        let next = Move { target, producer: id, sequence, offsets };
        let (batch, stored) = (encode(&next, messages.iter().map(|(_, record)| record))?, next.clone());
        let begun =
            self.activity.update_partition(ctx.deadline, self.id, move |p, now| p.begin_move(stored, now));
        if begun.await? != Some(true) {
            return Ok(());
        }
        self.finish(ctx, next, batch).await?;
        if let Some(after) = i32::try_from(messages.len()).ok().and_then(|count| sequence.checked_add(count))
        {
            self.mover.producers.put(target, Producer { id, next_sequence: after });
        }
        Ok(())
    }

    /// Sends the batch of a move that has begun, and ends the move.
    async fn finish(&self, ctx: &RequestContext, begun: Move, batch: Bytes) -> Result<(), RequestError> {
        let sent = match self.mover.metadata.live_topic_name(begun.target.topic) {
            Some(topic) => {
                self.mover.writes.produce_at_owner(ctx, &topic, begun.target, batch).await.map(drop)
            }
            None => Err(deleted()),
        };
        let refusal = match sent {
            Ok(()) => None,
            Err(e) if e.code() == ErrorCode::DuplicateSequence => None,
            // A broker that is behind may not know the topic yet.
            Err(e) if e.code() == ErrorCode::UnknownTopic => {
                self.mover.metadata.refresh_metadata(ctx).await?;
                if self.mover.metadata.live_topic_name(begun.target.topic).is_some() {
                    return Err(RequestError::not_ready(&e.to_string()));
                }
                Some(e)
            }
            // The target has forgotten the producer, or no longer accepts this batch.
            Err(e) if is_refusal(e.code()) => Some(e),
            Err(e) => return Err(e),
        };
        let written = refusal.is_none();
        self.activity
            .update_partition(ctx.deadline, self.id, move |p, now| p.end_move(&begun, written, now))
            .await?;
        refusal.map_or(Ok(()), |e| Err(RequestError::not_ready(&format!("a move was refused: {e}"))))
    }
}

fn is_refusal(code: ErrorCode) -> bool {
    use ErrorCode as C;
    matches!(
        code,
        C::UnknownProducer | C::OutOfOrderSequence | C::ProducerFenced | C::MessageTooLarge | C::KeyRequired
    )
}

fn deleted() -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, "the target topic was deleted")
}

fn encode<'a>(begun: &Move, records: impl Iterator<Item = &'a Record>) -> Result<Bytes, RequestError> {
    let mut builder = BatchBuilder::new(Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT });
    let producer = ProducerFields { id: begun.producer, epoch: 0, base_sequence: begun.sequence };
    let appended = records.into_iter().try_for_each(|record| append(&mut builder, record));
    let encoded = appended.and_then(|()| builder.finish(Compression::None, Some(producer)));
    encoded.map_err(|e| RequestError::internal("encode moved messages", &e.to_string()))
}
