//! Copies a record that a consumer group has given up to another topic, in the form of a queue's dead letter.
//!
//! The broker reads the record itself, because the headers that name its origin count only if a broker has written them.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_queue::{Pending, Reason};
use tidemill_record::HEADER_BYTES;
use tidemill_types::{ErrorCode, GroupName};
use tokio::time::Instant;

use super::Sends;
use crate::{
    access::{Patience, Permission, Quota, RequestContext, Resource, authorize},
    api::{DeadLetterRequest, Record},
    deadline::Deadline,
    error::{RequestError, quoted},
    messages::DeadLetterWriter,
    metadata::Topic,
    metrics::usage::content_bytes,
    names::group_name,
    produce::LengthCheck,
    queues::{
        calls::requests::CountDeadLetter,
        headers::{self, MAX_ERROR_BYTES, Origin},
        records::{encoded_size, unsigned},
    },
    routing::{Scoped, with_retry_deadline},
};

/// How long the response waits for the group's coordinator to count a dead letter.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

impl Sends {
    /// Writes the dead letter of a record, and returns true once it is durable. Returns false if the record no longer exists.
    /// It commits nothing, and a repetition writes another copy with the same message ID.
    ///
    /// # Errors
    /// The request is invalid, the record cannot be read, `QUOTA_EXCEEDED`, or as
    /// [`Messages::publish`](crate::Messages::publish).
    pub fn publish_dead_letter<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a DeadLetterRequest,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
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
            let Some((mut record, provenance, _charge)) = found.map_err(name_position)? else {
                return Ok(false);
            };
            headers::escape_client_copies(&mut record.headers, provenance);
            let origin =
                Origin { cluster: self.node.cluster_id(), queue: group.as_str(), topic: name, partition };
            let letter = letter(&record, request, &origin, &target)?;
            // A broker's own records are exempt from schemas, but this one is a client's choice.
            if target.schemas.is_some() {
                self.check_copy_schema(limited, &target, &letter, Instant::now()).await?;
            }
            // The record takes its turn as if the client had sent it, or parallel requests would all pass before one is counted.
            let bytes = content_bytes(letter.key.as_deref(), letter.value.as_deref(), &letter.headers);
            ctx.principal.await_turn(&[(Quota::BytesIn, bytes)], Patience::Until(ctx.deadline)).await?;
            // A request with one record fails as a whole if that record does.
            self.messages.publish_with(ctx, &target.name, vec![letter], LengthCheck::Needed).await?;
            self.count_dead_letter(ctx, &group, &target.name).await;
            Ok(true)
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

/// The copy for `target`. It leaves out the handler's error if it would not fit otherwise.
fn letter(
    record: &tidemill_record::Record,
    request: &DeadLetterRequest,
    origin: &Origin<'_>,
    target: &Topic,
) -> Result<Record, RequestError> {
    let reason = if request.rejected { Reason::Rejected } else { Reason::MaxDeliveries };
    let copy = |error: &str| {
        let error = (!error.is_empty()).then(|| error.to_owned());
        let pending =
            Pending { offset: unsigned(request.record.2), reason, deliveries: request.attempts, error };
        // Kafka's producers can write a record without a time. The copy then gets the broker's.
        Record { timestamp_ms: record.timestamp.max(0), ..headers::moved(record, &pending, origin) }
    };
    let mut size = 0;
    for error in [&request.error[..request.error.floor_char_boundary(MAX_ERROR_BYTES)], ""] {
        let letter = copy(error);
        size = HEADER_BYTES + encoded_size(&letter);
        if size <= target.max_batch {
            return Ok(letter);
        }
    }
    let (name, limit) = (quoted(&target.name), target.max_batch);
    let why = format!("the dead letter takes {size} bytes, and topic {name} allows {limit}");
    let allowed = format!("a max.message.bytes of at least {size} for that topic");
    Err(RequestError::field(ErrorCode::MessageTooLarge, "dead_letter_topic", &why, &allowed))
}
