//! Appends messages to either kind of [`Storage`].

use std::slice;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{OutgoingMessage, Published, Record, RequestSequence},
    error::RequestError,
    metadata::Topic,
    topic_settings::DEDUP_WINDOW,
};
use tidemill_broker_topics::produce::LengthCheck;
use tidemill_queue::keys;
use tidemill_record::Provenance;
use tidemill_types::ErrorCode;

use super::{
    Sends,
    copies::Sink,
    repeats::Scope,
    send::{Placed, total_failure},
};
use crate::{
    calls::wire::LastField,
    catalog::{definition::Definition, storage::Storage},
    records::unsigned,
};

impl Sink {
    /// Its queue, if that has its messages in memory.
    fn in_memory(&self) -> Option<&Definition> {
        self.queue.as_ref().filter(|queue| matches!(queue.storage, Storage::Memory(_)))
    }

    /// Whether it has no log. Its messages then end with it, and a repeated write is not recognized.
    pub fn is_temporary(&self) -> bool {
        self.in_memory().is_some()
    }
}

/// Fails for a queue without a log, which cannot recognise a repeated request.
pub(super) fn check_repeatable(queue: &Definition, field: &str) -> Result<(), RequestError> {
    match queue.storage {
        Storage::Log => Ok(()),
        Storage::Memory(_) => {
            let why = "a temporary queue cannot recognise a repeated request";
            Err(RequestError::field(ErrorCode::Unsupported, field, why, "a Send without it"))
        }
    }
}

impl Sends {
    /// Fails if the queue is known to have no room for these messages. In memory, the append itself decides that.
    pub(super) async fn check_room(
        &self,
        ctx: &RequestContext,
        (queue, topic): (&Definition, &Topic),
        messages: &[OutgoingMessage],
    ) -> Result<(), RequestError> {
        match queue.storage {
            Storage::Log => self.check_admission(ctx, (queue, topic.id), messages).await,
            Storage::Memory(_) => Ok(()),
        }
    }

    /// The deduplication window for a send whose message at `index` has an ID.
    pub(super) fn dedup_window(
        &self,
        (queue, topic): (&Definition, &Topic),
        index: usize,
    ) -> Result<u64, RequestError> {
        let (why, allowed) = match queue.storage {
            Storage::Log => match self.catalog.queue_window(topic, queue.is_fifo(), &queue.options) {
                Some(window_ms) => return Ok(window_ms),
                None => (
                    "there is no deduplication window",
                    format!("a queue with {} or a topic with {DEDUP_WINDOW}", keys::DEDUP_WINDOW),
                ),
            },
            Storage::Memory(_) => ("a temporary queue does not deduplicate", "no ID".to_owned()),
        };
        let field = format!("messages[{index}].dedup_id");
        Err(RequestError::invalid_because(&field, why, &allowed))
    }

    /// Checks a copy with a delay or a time to live against the retention and the queues of the sink's topic.
    pub(super) fn check_copy_timing(&self, sink: &Sink, record: &Record) -> Result<(), RequestError> {
        match sink.in_memory() {
            Some(_) => Ok(()),
            None => self.writes.check_record_timing(&sink.topic, slice::from_ref(record), Provenance::Broker),
        }
    }

    /// Appends the validated records of a send. With `scope`, each has a deduplication key. `refusal` needs a scope or a
    /// sequence, and fails the records that are not stored already.
    pub(super) async fn append_messages(
        &self,
        ctx: &RequestContext,
        (queue, topic): (&Definition, &Topic),
        scope: Option<Scope<'_>>,
        sequence: Option<RequestSequence>,
        records: Vec<Record>,
        refusal: Option<RequestError>,
    ) -> Result<Vec<Placed>, RequestError> {
        if let Storage::Memory(_) = queue.storage {
            let offsets = self.put_temporary(ctx, (queue.name(), queue.options.id), records).await;
            let placed: Vec<Placed> =
                offsets.into_iter().map(|offset| (0, offset.map(|at| (at, false)))).collect();
            return total_failure(&placed).map_or(Ok(placed), Err);
        }
        // Otherwise `publish` would add the trace context to the messages that have no room for it.
        let untraced = ctx.trace.as_ref().map(|_| Box::new(RequestContext { trace: None, ..ctx.clone() }));
        let ctx = untraced.as_deref().unwrap_or(ctx);
        self.fix_start(ctx, queue).await?;
        let placed = match scope {
            Some(scope) => self.append_repeatable(ctx, scope, records, LastField(false), refusal).await?,
            None => {
                let lost =
                    || RequestError::outcome_unknown("the message was stored, but its offset is unknown");
                let place = |p: Published| {
                    (p.partition, p.offset.and_then(|o| Ok((unsigned(o.ok_or_else(lost)?), false))))
                };
                let name = &topic.name;
                let publish = match sequence {
                    Some(s) => self.messages.publish_sequenced(
                        ctx,
                        name,
                        records,
                        (s, None),
                        Provenance::Broker,
                        refusal,
                    ),
                    None => self.messages.publish_with(ctx, name, records, LengthCheck::Needed),
                };
                publish.await?.into_iter().map(place).collect()
            }
        };
        self.check_still_taken(queue, topic)?;
        Ok(placed)
    }

    /// Stores complete copies in order, and returns a result for each. After one fails, the later ones for its partition fail
    /// too. With `is_limited`, a stored queue refuses those that exceed its limits.
    pub fn store_copies<'a>(
        &'a self,
        ctx: &'a RequestContext,
        sink: &'a Sink,
        records: Vec<Record>,
        is_limited: bool,
    ) -> BoxFuture<'a, Vec<Result<(), RequestError>>> {
        Box::pin(async move {
            let count = records.len();
            if let Some(queue) = sink.in_memory() {
                let put = self.put_temporary(ctx, (queue.name(), queue.options.id), records).await;
                return put.into_iter().map(|offset| offset.map(drop)).collect();
            }
            self.write_copies(ctx, sink, records, is_limited)
                .await
                .unwrap_or_else(|error| vec![Err(error); count])
        })
    }
}
