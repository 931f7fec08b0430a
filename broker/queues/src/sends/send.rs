//! Sending messages through any broker.

use futures::future::BoxFuture;
use sha2::{Digest, Sha256};
use tidemill_broker_base::{
    access::{Permission, RequestContext},
    api::{OutgoingMessage, Record, RequestSequence, SentMessage},
    error::{RequestError, quoted},
    limits,
    metadata::Topic,
    routing::with_retry_deadline,
};
use tidemill_broker_topics::produce::{LengthCheck, trace};
use tidemill_queue::{MAX_DELAY_MS, MAX_PRIORITY, Options};
use tidemill_record::HEADER_BYTES;
use tidemill_types::{ErrorCode, PartitionId};
use tokio::time::Instant;

use super::{
    Sends,
    checks::{check_timing, marks_messages},
    implicit,
    repeats::{Repeat, Scope},
    storage::check_repeatable,
};
use crate::{
    bounds::{bounded_ms, check_id},
    calls::wire::FromClient,
    catalog::{definition::Definition, grants::authorize_sender},
    headers::{self, header},
    records::{encoded_size, signed},
};

/// Headers of a message, which leaves room for the reserved ones.
const MAX_HEADERS: usize = limits::MAX_HEADERS - 16;

/// A record's partition, and its offset with whether it was a duplicate.
pub(super) type Placed = (u32, Result<(u64, bool), RequestError>);

/// What a window compares. `kind` keeps IDs from different sources apart.
pub(super) fn digest(kind: u8, scope: &[u8], id: &[u8]) -> u128 {
    let hash = Sha256::new().chain_update([kind]).chain_update((scope.len() as u64).to_be_bytes());
    let hash = hash.chain_update(scope).chain_update(id).finalize();
    hash[..16].iter().fold(0, |key, byte| (key << 8) | u128::from(*byte))
}

/// The header with a [`digest`].
pub(super) fn dedup_key(kind: u8, scope: &[u8], id: &[u8]) -> tidemill_broker_base::api::Header {
    header(headers::DEDUP_KEY, &format!("{:032x}", digest(kind, scope, id)))
}

/// The key by which a queue recognizes the duplicates of a message with this group and ID.
pub(super) fn queue_digest(queue: &Options, group: Option<&[u8]>, id: &[u8]) -> u128 {
    let scope = group.filter(|_| queue.dedup_per_group).unwrap_or_default();
    match queue.dedup_salt {
        0 => digest(0, scope, id),
        salt => digest(3, &[&salt.to_be_bytes()[..], scope].concat(), id),
    }
}

/// The header with a [`queue_digest`].
pub(super) fn queue_key(
    queue: &Options,
    group: Option<&[u8]>,
    id: &[u8],
) -> tidemill_broker_base::api::Header {
    header(headers::DEDUP_KEY, &format!("{:032x}", queue_digest(queue, group, id)))
}

/// Gives the messages without a deduplication ID one that depends on the key and on all messages.
fn derive_ids(key: &str, messages: &mut [OutgoingMessage]) {
    let record = |message: &OutgoingMessage| Record {
        key: message.key.clone(),
        value: Some(message.body.clone()),
        headers: message.headers.clone(),
        timestamp_ms: 0,
    };
    let request = implicit::request(key, messages.iter().map(record).collect());
    for (index, message) in messages.iter_mut().enumerate() {
        message.dedup_id.get_or_insert_with(|| format!("{request:032x}-{index}"));
    }
}

/// Validates a message. Returns its record, and whether that has a deduplication key.
fn record(
    queue: &Definition,
    i: usize,
    message: OutgoingMessage,
    now_ms: i64,
) -> Result<(Record, bool), RequestError> {
    let OutgoingMessage { body, key, headers: mut all, delay, ttl, priority, dedup_id } = message;
    let field = |name: &str| format!("messages[{i}].{name}");
    if all.len() > MAX_HEADERS {
        RequestError::check_count(&field("headers"), all.len(), 0, MAX_HEADERS)?;
    }
    if let Some(reserved) = all.iter().find(|h| h.key.starts_with(headers::PREFIX)) {
        let allowed = format!("names that do not begin with {}", headers::PREFIX);
        return Err(RequestError::invalid(&field("headers"), quoted(&reserved.key), &allowed));
    }
    if queue.is_fifo() && key.is_none() {
        return Err(RequestError::missing(&field("key"), "the message group, because the queue is FIFO"));
    }
    let max_priority = queue.options.max_priority.max(MAX_PRIORITY);
    if priority > max_priority {
        return Err(RequestError::invalid(&field("priority"), priority, &format!("0 to {max_priority}")));
    }
    for (name, header_name, duration) in [("delay", headers::DELAY, delay), ("ttl", headers::TTL, ttl)] {
        if duration.is_some() {
            all.extend(bounded_ms(&field(name), duration, MAX_DELAY_MS)?.map(|ms| header(header_name, &ms)));
        }
    }
    if priority > 0 {
        all.push(header(headers::PRIORITY, &priority));
    }
    if marks_messages(queue) {
        all.push(header(headers::SENT_TO, &queue.options.id));
    }
    let id = dedup_id.or_else(|| queue.options.dedup_content.then(|| hex::encode(Sha256::digest(&body))));
    if let Some(id) = &id {
        check_id(&field("dedup_id"), id)?;
        all.extend([header(headers::DEDUP_ID, id), queue_key(&queue.options, key.as_deref(), id.as_bytes())]);
    }
    Ok((Record { key, value: Some(body), headers: all, timestamp_ms: now_ms }, id.is_some()))
}

/// The largest message, as a batch of its own. It must also fit a dead-letter topic with the same limit.
pub(super) fn max_message_bytes(topic: &Topic) -> usize {
    topic.max_batch - headers::MOVE_BYTES.min(topic.max_batch / 2)
}

fn check_fits(topic: &Topic, i: usize, record: &Record) -> Result<(), RequestError> {
    if topic.compacted && record.key.is_none() {
        let field = format!("messages[{i}].key");
        return Err(RequestError::field(ErrorCode::KeyRequired, &field, "the topic is compacted", "a key"));
    }
    let max = max_message_bytes(topic);
    let size = HEADER_BYTES + encoded_size(record);
    if size <= max {
        return Ok(());
    }
    let allowed = format!("at most {max} bytes; raise max.message.bytes of topic {} for more", topic.name);
    let why = format!("the message takes {size} bytes");
    Err(RequestError::field(ErrorCode::MessageTooLarge, &format!("messages[{i}]"), &why, &allowed))
}

/// A message that the queue would skip must not be reported as sent.
fn check_filter(queue: &Definition, topic: &Topic, i: usize, record: &Record) -> Result<(), RequestError> {
    let has_header = |name: &str, value: &[u8]| {
        record.headers.iter().any(|h| h.key == name && h.value.as_deref() == Some(value))
    };
    if queue.options.filter.matches(record.key.as_deref(), has_header) {
        return Ok(());
    }
    let why = format!("the filter of queue {} does not match the message", queue.name());
    let allowed =
        format!("a key and headers that match; to let filters route it, produce to topic {}", topic.name);
    Err(RequestError::invalid_because(&format!("messages[{i}]"), &why, &allowed))
}

/// The error for the whole request if nothing was stored.
pub(super) fn total_failure(placed: &[Placed]) -> Option<RequestError> {
    let errors: Vec<&RequestError> =
        placed.iter().map(|(_, result)| result.as_ref().err()).collect::<Option<_>>()?;
    errors.iter().find(|e| e.code() == ErrorCode::OutcomeUnknown).or(errors.first()).map(|e| (*e).clone())
}

impl Sends {
    /// Stores messages in a queue's first topic, and returns one result for each. After a message fails, all later ones
    /// for the same partition fail too.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`; a message is invalid, and nothing was stored; or every message failed.
    pub fn send_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        messages: Vec<OutgoingMessage>,
    ) -> BoxFuture<'a, Result<Vec<Result<SentMessage, RequestError>>, RequestError>> {
        self.send_sequenced(ctx, queue, messages, None)
    }

    /// Like [`Self::send_messages`]. With `sequence`, repeating the request stores nothing twice.
    ///
    /// # Errors
    /// As [`Self::send_messages`]; `UNSUPPORTED` for a sequence on a temporary queue.
    pub fn send_sequenced<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        messages: Vec<OutgoingMessage>,
        sequence: Option<RequestSequence>,
    ) -> BoxFuture<'a, Result<Vec<Result<SentMessage, RequestError>>, RequestError>> {
        self.send(ctx, queue, messages, sequence.into())
    }

    /// Like [`Self::send_messages`]. Repeating the request with the same `key` within the queue's deduplication window, or else
    /// the implicit one, stores nothing twice.
    ///
    /// # Errors
    /// As [`Self::send_messages`]; `UNSUPPORTED` for a temporary queue.
    pub fn send_once<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        messages: Vec<OutgoingMessage>,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Vec<Result<SentMessage, RequestError>>, RequestError>> {
        self.send(ctx, queue, messages, Repeat::Key(key))
    }

    fn send<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        mut messages: Vec<OutgoingMessage>,
        repeat: Repeat<'a>,
    ) -> BoxFuture<'a, Result<Vec<Result<SentMessage, RequestError>>, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Write, queue)?;
            RequestError::check_count("messages", messages.len(), 1, limits::MAX_QUEUE_MESSAGES)?;
            let queue = self.catalog.find_queue(ctx, queue).await?;
            authorize_sender(ctx, &queue)?;
            let mut topic = self.catalog.append_topic(&queue)?;
            let (mut sequence, mut request_key) = (None, None);
            match repeat {
                Repeat::Nothing => {}
                Repeat::Sequence(given) => {
                    check_repeatable(&queue, "publisher")?;
                    topic = Box::pin(self.messages.as_routed(ctx, topic, given)).await?;
                    sequence = Some(given);
                }
                Repeat::Key(key) => {
                    check_repeatable(&queue, "Idempotency-Key")?;
                    if self.catalog.queue_window(&topic, queue.is_fifo(), &queue.options).is_none() {
                        // Other queues can have the same topic.
                        request_key = Some(format!("{} {} {key}", queue.name(), queue.options.id));
                    } else if !queue.options.dedup_content {
                        derive_ids(key, &mut messages);
                    }
                }
            }
            let timely =
                messages.iter().enumerate().try_for_each(|(i, m)| check_timing(&queue, &topic, i, m));
            let room = self.check_room(ctx, (&queue, &topic), &messages).await;
            let now_ms = self.node.now_ms();
            let built =
                messages.into_iter().enumerate().map(|(i, message)| record(&queue, i, message, now_ms));
            let (mut records, has_id): (Vec<Record>, Vec<bool>) = built.collect::<Result<_, _>>()?;
            let first_id = has_id.iter().position(|has| *has);
            let window_ms = first_id.map(|first| self.dedup_window((&queue, &topic), first)).transpose()?;
            let content = self.content_queues(&topic);
            let window_ms = window_ms.or(content.window_ms());
            let scope = (window_ms.is_some() || request_key.is_some()).then_some(Scope {
                topic: &topic,
                partition: None,
                window_ms,
                content: &content,
            });
            let mut valid = timely
                .and_then(|()| records.iter().enumerate().try_for_each(|(i, r)| check_fits(&topic, i, r)))
                .and_then(|()| {
                    records.iter().enumerate().try_for_each(|(i, r)| check_filter(&queue, &topic, i, r))
                });
            if valid.is_ok() && topic.schemas.is_some() {
                let named = (Some("messages"), &records[..]);
                valid = self.writes.check_record_schemas(ctx, &topic, named, Instant::now()).await;
            }
            // An earlier attempt may have been stored before the queue was full or the rule applied.
            let is_recognisable = sequence.is_some() || (scope.is_some() && valid.is_ok());
            let refusal = match valid.and(room) {
                Err(error) if !is_recognisable => return Err(error),
                checked => checked.err(),
            };
            if let Some(scope) = scope.filter(|_| has_id.contains(&false)) {
                // The messages without an ID get a key too, so that the request can be retried as a whole.
                let repeat = request_key.as_deref().map_or(sequence.into(), Repeat::Key);
                self.add_request_keys(ctx, scope, &mut records, repeat, &|i| !has_id[i]).await?;
            }
            trace::add_to_all(ctx, &mut records, max_message_bytes(&topic));
            let placed =
                self.append_messages(ctx, (&queue, &topic), scope, sequence, records, refusal).await?;
            let has_duplicates =
                first_id.is_some() && placed.iter().any(|(_, result)| matches!(result, Ok((_, true))));
            let was_purged = has_duplicates && Box::pin(self.was_purged(ctx, &queue)).await;
            let sent = |((partition, result), has_id): (Placed, bool)| {
                let (offset, duplicate) = result?;
                if duplicate && has_id && was_purged {
                    let why = "the message is a duplicate of one that has just been purged; send it again";
                    return Err(RequestError::new(ErrorCode::NotWritten, why));
                }
                let id = headers::id_at(
                    self.node.cluster_id(),
                    PartitionId { topic: topic.id, index: partition },
                    offset,
                );
                let duplicate = duplicate && (has_id || request_key.is_some());
                Ok(SentMessage { id, partition, offset: signed(offset), duplicate })
            };
            Ok(placed.into_iter().zip(has_id).map(sent).collect())
        })
    }

    /// The sequence of a producer's next request to a queue, or of its first one.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `UNSUPPORTED` for a temporary queue, or as [`Messages::next_sequence`](tidemill_broker_topics::messages::Messages::next_sequence).
    pub fn next_sequence<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        previous: Option<RequestSequence>,
    ) -> BoxFuture<'a, Result<RequestSequence, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Write, queue)?;
            let queue = self.catalog.find_queue(ctx, queue).await?;
            authorize_sender(ctx, &queue)?;
            check_repeatable(&queue, "publisher")?;
            self.messages.sequence_for(ctx, &self.catalog.append_topic(&queue)?, previous).await
        })
    }

    /// Writes records whose last header is their deduplication key.
    pub(super) async fn append_once(
        &self,
        ctx: &RequestContext,
        scope: Scope<'_>,
        records: Vec<Record>,
        from_client: FromClient,
        check: LengthCheck,
    ) -> Result<Vec<Placed>, RequestError> {
        let (ctx, topic) = (&with_retry_deadline(ctx), scope.topic);
        let _permits = match check {
            LengthCheck::Needed => self.writes.admit_records(topic, &records, None, ctx.deadline).await?,
            LengthCheck::Done => Vec::new(),
        };
        let placed = self.append_routed(ctx, scope, records, from_client).await?;
        total_failure(&placed).map_or(Ok(placed), Err)
    }
}
