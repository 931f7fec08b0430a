//! `SendMessage` and `SendMessageBatch`.

use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;
use tidemill_broker_core::{
    RequestError,
    api::{OutgoingMessage, QueueInfo, SentMessage},
};
use tidemill_types::Offset;

use super::{Call, batch, object};
use crate::{
    error::{Kind, Result, SqsError},
    headers,
    limits::{DELAY_SECONDS, MAX_MESSAGE_BYTES},
    message_attributes::{self, Attributes, check_characters, md5},
    params::Params,
    queue_attributes::stored_key,
};

const TRACE: &str = "AWSTraceHeader";
/// System attributes do not count towards the size of a message, so they have a limit of their own.
const MAX_TRACE_BYTES: usize = 4_096;

/// A message as the client sent it.
struct Message {
    body: String,
    attributes: Attributes,
    system: Attributes,
    group: Option<String>,
    dedup_id: Option<String>,
    delay: Option<u32>,
}

pub(super) async fn one(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    let message = Message::parse(params)?;
    message.check_queue_type(&queue)?;
    batch::only(send(call, &queue, vec![Ok(message)]).await?)
}

pub(super) async fn batch(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    let (ids, mut entries) = batch::entries(params)?;
    let messages: Vec<_> = entries.iter_mut().map(Message::parse).collect();
    let size: usize = messages.iter().flatten().map(Message::size).sum();
    if size > MAX_MESSAGE_BYTES {
        let message = format!(
            "Batch requests cannot be longer than {MAX_MESSAGE_BYTES} bytes. You have sent {size} bytes."
        );
        return Err(SqsError::new(Kind::BatchRequestTooLong, message));
    }
    messages.iter().flatten().try_for_each(|message| message.check_queue_type(&queue))?;
    batch::output(ids, send(call, &queue, messages).await?)
}

async fn send(call: &Call, queue: &QueueInfo, messages: Vec<Result<Message>>) -> Result<Vec<Result<Value>>> {
    let limit = queue.settings.parse(&stored_key("MaximumMessageSize")).unwrap_or(MAX_MESSAGE_BYTES);
    let trace = request_trace(call);
    let (outgoing, digests) =
        batch::split(messages.into_iter().map(|m| m?.encode(queue.fifo, limit, trace)).collect());
    let sent = store(call, queue, outgoing).await?;
    let outcomes = batch::join(digests, sent).map(|outcome| {
        let (mut output, sent) = outcome?;
        output["MessageId"] = sent.id.into();
        if queue.fifo {
            output["SequenceNumber"] = sequence_number(sent.offset).into();
        }
        Ok(output)
    });
    Ok(outcomes.collect())
}

/// A proxy may have added the header, so one that cannot be stored does not fail the send.
pub(super) fn request_trace(call: &Call) -> Option<&str> {
    let trace = call.trace.as_ref().and_then(|value| value.to_str().ok());
    trace.filter(|text| (1..=MAX_TRACE_BYTES).contains(&text.len()))
}

/// Returns one result for each message. The core stores nothing if it refuses one, whereas in SQS only that entry fails.
async fn store(
    call: &Call,
    queue: &QueueInfo,
    mut messages: Vec<OutgoingMessage>,
) -> Result<Vec<Result<SentMessage>>> {
    let (mut results, mut refused) = (Vec::new(), Vec::new());
    while !messages.is_empty() {
        match call.broker.queues().sends().send_messages(&call.ctx, &queue.name, messages.clone()).await {
            Ok(sent) => {
                results = sent;
                break;
            }
            Err(error) => {
                let Some(index) = refused_message(&error).filter(|index| *index < messages.len()) else {
                    return Err(error.into());
                };
                messages.remove(index);
                refused.push((index, error));
            }
        }
    }
    for (index, error) in refused.into_iter().rev() {
        results.insert(index.min(results.len()), Err(error));
    }
    Ok(results.into_iter().map(|result| result.map_err(SqsError::from)).collect())
}

/// The index in an invalid field such as `messages[3].delay`.
fn refused_message(error: &RequestError) -> Option<usize> {
    let (field, _) = error.violation()?;
    field.strip_prefix("messages[")?.split_once(']')?.0.parse().ok()
}

/// It has a fixed width and no leading zero, so that it sorts the same as text and as a number.
pub(super) fn sequence_number(offset: Offset) -> String {
    format!("1{:019}", offset.0)
}

impl Message {
    fn parse(params: &mut Params) -> Result<Self> {
        let body = params.required("MessageBody")?;
        check_characters(&body, "message body")?;
        let only_trace = |name: &str| {
            if name == TRACE { Ok(()) } else { Err("The only system attribute is AWSTraceHeader") }
        };
        let system = Attributes::parse(params, "MessageSystemAttributes", only_trace)?;
        if system.0.values().any(|trace| trace.data_type != "String" || trace.value.len() > MAX_TRACE_BYTES) {
            let reason = format!("Must be a String of at most {MAX_TRACE_BYTES} bytes");
            return Err(SqsError::invalid("MessageSystemAttributes", TRACE, reason));
        }
        Ok(Self {
            body,
            attributes: Attributes::parse(params, "MessageAttributes", message_attributes::check_name)?,
            system,
            group: params.token("MessageGroupId")?,
            dedup_id: params.token("MessageDeduplicationId")?,
            delay: params.number("DelaySeconds", DELAY_SECONDS)?,
        })
    }

    fn size(&self) -> usize {
        self.body.len() + self.attributes.size()
    }

    fn check_queue_type(&self, queue: &QueueInfo) -> Result<()> {
        let wrong_type = "The request includes a parameter that is not valid for this queue type";
        if !queue.fifo {
            return self
                .dedup_id
                .as_ref()
                .map_or(Ok(()), |id| Err(SqsError::invalid("MessageDeduplicationId", id, wrong_type)));
        }
        if let Some(delay @ 1..) = self.delay {
            return Err(SqsError::invalid("DelaySeconds", delay, wrong_type));
        }
        if self.group.is_none() {
            return Err(SqsError::missing("MessageGroupId"));
        }
        if self.dedup_id.is_none() && !queue.options.dedup_content {
            let message = "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly.";
            return Err(SqsError::new(Kind::InvalidParameterValue, message));
        }
        Ok(())
    }

    /// The message for the core, and the digests for the client. `request_trace` applies unless it has its own.
    fn encode(
        mut self,
        fifo: bool,
        limit: usize,
        request_trace: Option<&str>,
    ) -> Result<(OutgoingMessage, Value)> {
        if self.size() > limit {
            let reason = format!("Message must be shorter than {limit} bytes, including its attributes");
            return Err(SqsError::invalid("MessageBody", format!("of {} bytes", self.size()), reason));
        }
        let digests = object([
            ("MD5OfMessageBody", md5(self.body.as_bytes()).into()),
            ("MD5OfMessageAttributes", self.attributes.md5().into()),
            ("MD5OfMessageSystemAttributes", self.system.md5().into()),
        ]);
        let own_trace = self.system.0.remove(TRACE).map(|trace| trace.value);
        let trace = own_trace.or_else(|| request_trace.map(|text| Bytes::copy_from_slice(text.as_bytes())));
        let message = OutgoingMessage {
            body: self.body.into(),
            key: self.group.map(Bytes::from),
            headers: headers::encode(self.attributes, trace),
            delay: self.delay.filter(|_| !fifo).map(|seconds| Duration::from_secs(seconds.into())),
            dedup_id: self.dedup_id,
            ..OutgoingMessage::default()
        };
        Ok((message, digests))
    }
}
