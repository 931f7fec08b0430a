//! Copies a record that a consumer group has given up to another topic, in the form of a queue's dead letter.
//!
//! The broker reads the record itself, because the headers that name its origin count only if a broker has written them.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Patience, Permission, Quota, RequestContext, Resource, authorize},
    api::{DeadLetterRequest, Record},
    audit::Change,
    deadline::Deadline,
    error::{RequestError, quoted},
    memory::Charge,
    metadata::Topic,
    metrics::usage::content_bytes,
    names::group_name,
    routing::{Scoped, with_retry_deadline},
};
use tidemill_broker_topics::{fetch::original_of, messages::DeadLetterWriter, produce::LengthCheck};
use tidemill_queue::{Pending, Reason};
use tidemill_record::{HEADER_BYTES, partition_for_key};
use tidemill_types::{ErrorCode, GroupName, PartitionId};
use tokio::time::Instant;

use super::Sends;
use crate::{
    calls::requests::CountDeadLetter,
    headers::{self, MAX_ERROR_BYTES, Origin},
    records::{encode, encoded_size, unsigned},
};

/// How long the response waits for the group's coordinator to count a dead letter.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// A dead letter that is not written yet.
struct CopiedRecord {
    group: GroupName,
    target: Topic,
    letter: Record,
    /// The memory of the record that was read.
    charge: Arc<Charge>,
}

impl Sends {
    /// Writes the dead letter of a record, and returns true once it is durable. Returns false if the record no longer exists.
    /// It commits nothing, and a repetition writes another copy with the same message ID.
    ///
    /// # Errors
    /// The request is invalid, the record cannot be read, `QUOTA_EXCEEDED`, or as
    /// [`Messages::publish`](tidemill_broker_topics::messages::Messages::publish).
    pub fn publish_dead_letter<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a DeadLetterRequest,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let Some(CopiedRecord { group, target, letter, charge: _charge }) =
                self.copy_record(ctx, request).await?
            else {
                return Ok(false);
            };
            // The record takes its turn as if the client had sent it, or parallel requests would all pass before one is counted.
            let bytes = content_bytes(letter.key.as_deref(), letter.value.as_deref(), &letter.headers);
            ctx.principal.await_turn(&[(Quota::BytesIn, bytes)], Patience::Until(ctx.deadline)).await?;
            if HEADER_BYTES + encoded_size(&letter) <= target.max_batch {
                // A request with one record fails as a whole if that record does.
                self.messages.publish_with(ctx, &target.name, vec![letter], LengthCheck::Needed).await?;
            } else {
                self.write_large_letter(&with_retry_deadline(ctx), &target, &letter, request.record.1)
                    .await?;
            }
            self.count_dead_letter(ctx, &group, &target.name).await;
            Ok(true)
        })
    }

    /// Authorizes a request and builds its letter. Returns `None` if the record no longer exists.
    async fn copy_record(
        &self,
        ctx: &RequestContext,
        request: &DeadLetterRequest,
    ) -> Result<Option<CopiedRecord>, RequestError> {
        let (name, index, offset) = (&request.record.0, request.record.1, request.record.2);
        authorize(ctx, Permission::Read, Resource::Group(&request.group))?;
        authorize(ctx, Permission::Read, Resource::Topic(name))?;
        authorize(ctx, Permission::Write, Resource::Topic(&request.dead_letter_topic))?;
        let group = group_name(&request.group)?;
        if offset.0 < 0 {
            return Err(RequestError::invalid("record.offset", offset, "0 or more"));
        }
        if request.dead_letter_topic == *name {
            return Err(RequestError::invalid(
                "dead_letter_topic",
                quoted(name),
                "another topic than the record's",
            ));
        }
        let limited = &with_retry_deadline(ctx);
        let target =
            self.messages.named_topic(limited, "dead_letter_topic", &request.dead_letter_topic).await?;
        self.messages.named_topic(limited, "record.topic", name).await?;
        let source = self.messages.topic_with(limited, name, Some(index)).await.map_err(name_position)?;
        // A redrive would return the record to the queue that its dead letter names.
        if self.catalog.definition(&group).is_ok() {
            return Err(RequestError::invalid_because("group", "it is a queue", "a consumer group"));
        }
        self.messages.check_group_exists(limited, &group).await?;

        let partition = source.partition(index)?;
        let found = self.messages.read_record(limited, &group, &source, partition, offset).await;
        let Some((mut record, provenance, charge)) = found.map_err(name_position)? else {
            return Ok(None);
        };
        headers::escape_client_copies(&mut record.headers, provenance);
        let origin =
            Origin { cluster: self.node.cluster_id(), queue: group.as_str(), topic: name, partition };
        let letter = letter(&record, request, &origin);
        // A broker's own records are exempt from schemas, but this one is a client's choice.
        if target.schemas.is_some() {
            self.check_copy_schema(limited, &target, &letter, Instant::now()).await?;
        }
        Ok(Some(CopiedRecord { group, target, letter, charge }))
    }

    /// Writes a letter as a queue does, so that the topic's `max.message.bytes` does not apply.
    async fn write_large_letter(
        &self,
        ctx: &RequestContext,
        target: &Topic,
        letter: &Record,
        source_index: u32,
    ) -> Result<(), RequestError> {
        self.metadata.check_writable("write to", target)?;
        let by_key = letter.key.as_ref().map(|key| partition_for_key(key, target.count));
        let partition = target.partition(by_key.unwrap_or(source_index % target.count))?;
        let batch = encode(None, std::iter::once(letter))?;
        self.write_move(&ctx.elevated(), partition, self.move_terms(partition, true), batch).await
    }

    /// Writes the dead letter of the record on which a group that this broker coordinates keeps failing, and makes its consumers
    /// skip that record. Returns false if the record no longer exists.
    ///
    /// # Errors
    /// `WRONG_STATE` if the group does not fail on that record, or as [`Self::publish_dead_letter`].
    pub fn give_up_record<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: DeadLetterRequest,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let (name, index, offset) = request.record.clone();
            authorize(ctx, Permission::Read, Resource::Group(&request.group))?;
            authorize(ctx, Permission::Read, Resource::Topic(&name))?;
            authorize(ctx, Permission::Write, Resource::Topic(&request.dead_letter_topic))?;
            let group = group_name(&request.group)?;
            let partition = self.messages.topic_with(ctx, &name, Some(index)).await?.partition(index)?;
            let failing = self.groups.dead_letters().failing_record(ctx, &group, partition).await?;
            let other = failing.as_ref().map(|(record, _)| format!(", but at offset {}", record.offset));
            let Some((record, error)) = failing.filter(|(record, _)| record.offset == offset.0) else {
                let why = format!(
                    "group {group} is not failing on {name}/{index} at offset {offset}{}",
                    other.unwrap_or_default()
                );
                return Err(RequestError::new(ErrorCode::WrongState, why));
            };
            if record.is_dead_letter {
                return Ok(true);
            }
            let change = Change::group("make a dead letter", group.as_str());
            let audit = ctx.audit(change.with("record", format!("{name}/{index}@{offset}"))).await;
            let request = DeadLetterRequest { attempts: record.failures, error, ..request };
            let given_up = async {
                let is_written = self.publish_dead_letter(ctx, &request).await?;
                self.groups
                    .dead_letters()
                    .skip_failing_record(ctx, &group, (partition, offset.0))
                    .await
                    .map(|()| is_written)
            };
            audit.finish(given_up.await).await
        })
    }

    /// Reports a dead letter to the group's coordinator. A failure is only logged, because the client would write another copy.
    async fn count_dead_letter(&self, ctx: &RequestContext, group: &GroupName, topic: &str) {
        let timeout = ctx.deadline.remaining().map_or(COUNT_TIMEOUT, |left| COUNT_TIMEOUT.min(left / 2));
        let ctx = ctx.elevated().with_deadline(Deadline::within(timeout));
        let request = || Scoped((), CountDeadLetter { group: group.clone(), topic: topic.to_owned() });
        if let Err(error) = self.calls.call_responsible(&ctx, request).await {
            tracing::debug!(%group, topic, %error, "cannot count a dead letter");
        }
    }
}

impl DeadLetterWriter for Sends {
    fn write<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a DeadLetterRequest,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        self.publish_dead_letter(ctx, request)
    }

    fn build<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a DeadLetterRequest,
    ) -> BoxFuture<'a, Result<Option<Record>, RequestError>> {
        Box::pin(async move { Ok(self.copy_record(ctx, request).await?.map(|copied| copied.letter)) })
    }

    fn write_large<'a>(
        &'a self,
        ctx: &'a RequestContext,
        partition: PartitionId,
        batch: Bytes,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.write_move(ctx, partition, self.move_terms(partition, true), batch))
    }

    fn count<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        topic: &'a str,
    ) -> BoxFuture<'a, ()> {
        Box::pin(self.count_dead_letter(ctx, group, topic))
    }
}

/// Names the request's field in an error about the record's partition or offset.
fn name_position(error: RequestError) -> RequestError {
    match error.code() {
        ErrorCode::UnknownPartition => {
            error.with_field("record.partition", "a partition of the record's topic")
        }
        ErrorCode::OffsetOutOfRange => error.with_field("record.offset", "the offset of a record"),
        _ => error,
    }
}

/// The letter of a redriven record names the original, so that the record keeps its identity through any number of redrives.
fn letter(record: &tidemill_record::Record, request: &DeadLetterRequest, origin: &Origin<'_>) -> Record {
    let (offset, time_ms) = original_of(record).unwrap_or((request.record.2, record.timestamp));
    let error = &request.error[..request.error.floor_char_boundary(MAX_ERROR_BYTES)];
    let pending = Pending {
        offset: unsigned(offset),
        reason: if request.rejected { Reason::Rejected } else { Reason::MaxDeliveries },
        deliveries: request.attempts,
        error: (!error.is_empty()).then(|| error.to_owned()),
    };
    let mut letter = headers::moved(record, &pending, origin);
    letter.headers.push(headers::header(headers::ORIGIN_TIME, &time_ms));
    // Kafka's producers can write a record without a time. The copy then gets the broker's.
    Record { timestamp_ms: time_ms.max(0), ..letter }
}
