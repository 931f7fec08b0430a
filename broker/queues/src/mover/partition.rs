//! Chooses which marked messages of a partition move next, and where to.
//!
//! `transfer.rs` writes them, and `routed.rs` finds the targets of a queue with a dead-letter exchange. A message that cannot move
//! is set aside, so that it holds up no other.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tidemill_broker_base::{access::RequestContext, api::Record, error::RequestError, metadata::Topic};
use tidemill_queue::{Pending, Reason};
use tidemill_record::{HEADER_BYTES, partition_for_key};
use tidemill_types::{ErrorCode, PartitionId};

use super::{
    Mover,
    failures::{Failures, is_about_a_message, is_refusal},
};
use crate::{
    catalog::definition::Definition,
    headers::{self, Origin},
    machines::activity::Activity,
    records::{encoded_size, size},
    step::step_context,
};

/// The most messages in one move.
const MAX_MESSAGES: usize = 500;
/// No further record is read for a move after this many bytes.
pub(super) const MAX_READ_BYTES: usize = 4 << 20;

/// The moves of one partition.
pub(super) struct PartitionMover<'a> {
    pub(super) mover: &'a Arc<Mover>,
    pub(super) activity: &'a Arc<Activity>,
    pub(super) queue: &'a Definition,
    pub(super) topic: &'a Topic,
    pub(super) id: PartitionId,
    pub(super) failures: &'a Failures,
    /// The messages before this offset move one at a time, to find the one that has failed a batch.
    pub(super) singly_before: AtomicU64,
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
    /// They cannot move now, each with the reason.
    pub(super) blocked: Vec<(u64, RequestError)>,
}

impl PartitionMover<'_> {
    /// Moves or sets aside the marked messages. With `is_retry`, that includes those that were set aside before. It stops at
    /// messages that the queue has read since it began, so that other partitions get their turn, and then returns true.
    pub(super) async fn run(&self, mut is_retry: bool) -> Result<bool, RequestError> {
        let mut end = None;
        loop {
            let (ctx, retries) = (&step_context(), std::mem::take(&mut is_retry));
            let found = self.activity.update_partition(ctx.deadline, self.id, move |partition, _| {
                if retries {
                    partition.retry_moves();
                }
                let unfinished = partition.current_move().map(|begun| begun.target);
                (
                    unfinished,
                    partition.pending(0, MAX_MESSAGES),
                    partition.copied().clone(),
                    partition.cursor(),
                )
            });
            let (unfinished, mut pending, copied, cursor) = found.await?.unwrap_or_default();
            if let Some(target) = unfinished {
                Box::pin(self.resume(ctx, target)).await?;
                continue;
            }
            let Some(first) = pending.first() else { return Ok(false) };
            if first.offset >= *end.get_or_insert(cursor) {
                return Ok(true);
            }
            let is_routed = self.uses_exchange(first);
            let count = match first.offset < self.singly_before.load(Ordering::Relaxed) {
                true => 1,
                false => pending.iter().take_while(|m| self.uses_exchange(m) == is_routed).count(),
            };
            pending.truncate(count);
            if is_routed {
                self.move_routed(ctx, &pending, &copied).await?;
            } else {
                self.execute(ctx, self.plan(ctx, &pending).await?).await?;
            }
        }
    }

    /// Notes an error for the next retry, and for the health check if it lasts.
    pub(super) fn report(&self, error: &RequestError) {
        self.failures.note(error);
        let (name, id) = (&self.activity.name, self.activity.queue_id);
        // A dead letter can wait for days, and is retried at every change of the metadata.
        if is_refusal(error) && self.mover.stuck_moves.note(name, id, error) {
            tracing::warn!(queue = %name, %error, "cannot move messages; they stay in the queue");
        } else {
            tracing::debug!(queue = %name, %error, "cannot move messages; retrying");
        }
    }

    /// Handles messages, in ascending order, that `target` has failed to store together.
    pub(super) async fn batch_failed(
        &self,
        target: PartitionId,
        offsets: &[u64],
        error: RequestError,
    ) -> Result<(), RequestError> {
        // Full disks may have room for a smaller batch.
        if let [first, .., last] = offsets
            && first != last
            && (is_about_a_message(&error) || error.code() == ErrorCode::DiskFull)
        {
            self.singly_before.fetch_max(last + 1, Ordering::Relaxed);
            return Ok(());
        }
        if !is_about_a_message(&error) {
            self.failures.note_target(target, &error);
        }
        self.set_aside(offsets.iter().map(|offset| (*offset, error.clone())).collect()).await
    }

    /// Skips messages until the next retry. A redrive that is refused is cancelled instead, which returns them to the queue.
    async fn set_aside(&self, blocked: Vec<(u64, RequestError)>) -> Result<(), RequestError> {
        if blocked.is_empty() {
            return Ok(());
        }
        let kept = self.activity.update_partition(step_context().deadline, self.id, move |partition, now| {
            let mut errors: Vec<RequestError> = Vec::new();
            for (offset, error) in blocked {
                if is_refusal(&error) && matches!(partition.reason(offset), Some(Reason::Redrive { .. })) {
                    partition.cancel_move(offset, now);
                    continue;
                }
                partition.set_aside(&[offset]);
                if errors.iter().all(|known| known.code() != error.code()) {
                    errors.push(error);
                }
            }
            errors
        });
        kept.await?.iter().flatten().for_each(|error| self.report(error));
        Ok(())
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

    /// The topic that a message goes to without an exchange, or `None` if it no longer has one.
    async fn target_topic(
        &self,
        ctx: &RequestContext,
        reason: Reason,
    ) -> Result<Option<Topic>, RequestError> {
        let name = match reason {
            Reason::Redrive { topic, .. } => {
                self.mover.metadata.live_topic_name(topic).ok_or_else(deleted)?
            }
            _ => match &self.queue.options.dead_letter_topic {
                Some(name) => {
                    self.mover.catalog.check_dead_letter_owner(self.queue)?;
                    name.to_string()
                }
                None if self.queue.options.keeps_own(reason) => self
                    .mover
                    .catalog
                    .open_own_letters(ctx, &self.mover.admin, self.queue)
                    .await?
                    .name()
                    .to_string(),
                None => return Ok(None),
            },
        };
        self.mover.metadata.topic(&name).map(Some)
    }

    /// Collects the messages that go to the same partition as the first, as many as fit one batch.
    pub(super) async fn plan(&self, ctx: &RequestContext, pending: &[Pending]) -> Result<Plan, RequestError> {
        let (mut plan, mut batch_bytes, mut read_bytes) = (Plan::default(), HEADER_BYTES, 0);
        let mut batch_recipient = None;
        let mut known: Option<(Reason, Result<Option<Topic>, RequestError>)> = None;
        for message in pending {
            if read_bytes > MAX_READ_BYTES {
                break;
            }
            let topic = match known.take().filter(|(reason, _)| *reason == message.reason) {
                Some((_, topic)) => topic,
                None => self.target_topic(ctx, message.reason).await,
            };
            known = Some((message.reason, topic.clone()));
            let topic = topic.and_then(|topic| {
                topic.as_ref().map_or(Ok(()), |topic| self.failures.check_topic(topic)).map(|()| topic)
            });
            let routed = match topic {
                Ok(Some(topic)) => {
                    let record = self.body(ctx, message).await?;
                    read_bytes += record.as_ref().map_or(0, size);
                    let routed = record.map(|record| {
                        // A group's record has been in its topic before, with fewer headers.
                        let returns_to = headers::group_partition(&record, message.reason);
                        let accepting = match message.reason {
                            Reason::Redrive { .. } if returns_to.is_none() => topic.clone(),
                            _ => topic.clone().without_size_limit(),
                        };
                        let (usual, moved) = self.route(&accepting, self.moved(&record, message))?;
                        let index = returns_to.unwrap_or(usual.index);
                        Ok((topic, PartitionId { index, ..usual }, moved))
                    });
                    routed
                        .map(|routed| routed.and_then(|to| self.failures.check_target(to.1).map(|()| to)))
                        .transpose()
                }
                Ok(None) => {
                    plan.cancel.push(message.offset);
                    continue;
                }
                Err(error) => Err(error),
            };
            match routed {
                Ok(None) => plan.discard.push(message.offset),
                Err(error) => plan.blocked.push((message.offset, error)),
                Ok(Some((topic, target, record))) => {
                    // The offset and time within the batch take up to 16 more bytes.
                    let size = encoded_size(&record) + 16;
                    if !plan.messages.is_empty() && batch_bytes + size > topic.max_batch.min(MAX_READ_BYTES) {
                        break;
                    }
                    // Consumers get or skip a whole batch, so it has either dead letters or one recipient's messages.
                    let recipient = match message.reason {
                        Reason::Redrive { queue, .. } => Some(queue),
                        _ => None,
                    };
                    if *plan.target.get_or_insert(target) == target
                        && *batch_recipient.get_or_insert(recipient) == recipient
                    {
                        batch_bytes += size;
                        plan.messages.push((message.offset, record));
                    }
                }
            }
        }
        Ok(plan)
    }

    pub(super) fn route(&self, topic: &Topic, record: Record) -> Result<(PartitionId, Record), RequestError> {
        self.mover.metadata.check_writable("move a message to", topic)?;
        let (size, name) = (HEADER_BYTES + encoded_size(&record), &topic.name);
        if size > topic.max_batch {
            let why = format!("a message of {size} bytes exceeds the size limit of topic {name}");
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
        Ok((target, record))
    }

    pub(super) async fn execute(&self, ctx: &RequestContext, plan: Plan) -> Result<(), RequestError> {
        let Plan { target, messages, discard, cancel, blocked } = plan;
        self.set_aside(blocked).await?;
        if !discard.is_empty() || !cancel.is_empty() {
            let given_up = self.activity.update_partition(ctx.deadline, self.id, move |partition, now| {
                partition.discard(&discard, now);
                cancel.into_iter().for_each(|offset| partition.cancel_move(offset, now));
            });
            given_up.await?;
        }
        let Some(target) = target else { return Ok(()) };
        Box::pin(self.transfer(ctx, target, &messages)).await
    }
}

fn deleted() -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, "the target topic was deleted")
}
