//! Stores the copies of a routed message once, however often it is published. See [`Deduplication`].

use sha2::{Digest, Sha256};
use tidemill_broker_base::{
    access::RequestContext,
    api::{Header, Record, exchanges::Deduplication},
    error::RequestError,
    full::Full,
    metadata::Topic,
};
use tidemill_broker_topics::produce::LengthCheck;
use tidemill_fifo::Place;
use tidemill_queue::Overflow;
use tidemill_record::Provenance;
use tidemill_types::{ErrorCode, exchange::Destination};

use super::{
    Sends,
    content::ContentQueues,
    copies::Sink,
    dedup::MISSED,
    implicit,
    repeats::Scope,
    send::{Placed, dedup_key, digest, queue_key},
};
use crate::{
    bounds::check_id,
    calls::wire::LastField,
    catalog::topics::FIFO_WINDOW_MS,
    headers::{self, header},
};

/// Checks the deduplication ID, if there is one.
pub fn check(deduplication: &Deduplication) -> Result<(), RequestError> {
    deduplication.id.as_ref().map_or(Ok(()), |id| check_id("dedup_id", id))
}

/// The given deduplication ID, or else the hash of the body.
pub fn id_of(record: &Record, given: Option<String>) -> String {
    given.unwrap_or_else(|| hex::encode(Sha256::digest(record.value.as_deref().unwrap_or_default())))
}

/// What a FIFO topic compares. Its journal stores it.
pub fn topic_key(scope: &str, id: &str) -> u128 {
    digest(4, scope.as_bytes(), id.as_bytes())
}

/// The place of a message in a FIFO topic. A partition stores no copy after one with the same or a later place, so neither a
/// repeated delivery nor a former coordinator can change the order.
pub struct Position {
    /// Identifies the topic and its journal.
    pub source: String,
    /// The message's sequence number in that journal.
    pub sequence: u64,
}

impl Position {
    /// Destinations that share a partition get their copies independently, so each has its own order.
    pub fn lane(&self, destination: &Destination) -> u128 {
        digest(5, self.source.as_bytes(), destination.to_string().as_bytes())
    }

    fn place(&self, destination: &Destination) -> Place {
        Place { lane: self.lane(destination), sequence: self.sequence, is_withdrawn: false }
    }

    /// The header that carries this place in the copy for `destination`.
    pub fn header(&self, destination: &Destination) -> Header {
        header(headers::POSITION, &self.place(destination))
    }
}

/// F3: the refusal of a copy that its destination does not have, and can no longer store in order.
pub fn missed() -> RequestError {
    RequestError::new(
        ErrorCode::InvalidArgument,
        "the destination has missed this message of a FIFO topic before",
    )
}

impl Sink {
    /// Makes a FIFO queue compare a [marked](mark) copy's ID with those of all its senders.
    pub fn use_own_deduplication(&self, record: &mut Record) {
        let Some(queue) = self.queue.as_ref().filter(|queue| queue.is_fifo()) else { return };
        let id = record.headers.iter().find(|h| h.key == headers::DEDUP_ID).and_then(|h| h.value.clone());
        if let Some(id) = id {
            record.headers.retain(|h| h.key != headers::DEDUP_KEY);
            record.headers.push(queue_key(&queue.options, record.key.as_deref(), &id));
        }
    }
}

/// Adds the headers by which a destination recognizes a duplicate.
pub fn mark(record: &mut Record, Deduplication { scope, id }: Deduplication) {
    let id = id_of(record, id);
    record.headers.extend([header(headers::DEDUP_ID, &id), dedup_key(4, scope.as_bytes(), id.as_bytes())]);
}

/// A full window is a shortage of the broker and not a refusal of the destination, so the copy must wait instead of being skipped.
fn as_shortage(error: RequestError) -> RequestError {
    if Full::of(&error) == Some(Full::State) {
        RequestError::overloaded(error.into_details().message)
    } else {
        error
    }
}

impl Sends {
    /// F4: makes a destination refuse the copies of these [marked](mark) records from now on. For each, it returns whether the
    /// destination has stored it before. A refusal does not tell that, because limits are checked before duplicates.
    pub async fn withdraw_copies(
        &self,
        ctx: &RequestContext,
        destination: &Destination,
        copies: &[(&Record, &Position)],
    ) -> Vec<Result<bool, RequestError>> {
        // Such a queue writes what it refuses too, to make it a dead letter of its own.
        let writes_refusals = |sink: &Sink| {
            sink.queue
                .as_ref()
                .is_some_and(|queue| queue.options.enforced_overflow() == Some(Overflow::DeadLetterNew))
        };
        let sink = match self.find_sink(ctx, destination).await {
            Ok(Some(sink)) if !sink.is_temporary() && !writes_refusals(&sink) => sink,
            Ok(_) => return vec![Ok(false); copies.len()],
            Err(error) => return vec![Err(error); copies.len()],
        };
        let mut records = Vec::with_capacity(copies.len());
        for (record, position) in copies {
            let mut marks = record.headers.clone();
            marks.retain(|h| h.key == headers::DEDUP_ID || h.key == headers::DEDUP_KEY);
            marks.push(header(
                headers::POSITION,
                &Place { is_withdrawn: true, ..position.place(destination) },
            ));
            let mut withdrawal = Record { key: record.key.clone(), headers: marks, ..Record::default() };
            sink.use_own_deduplication(&mut withdrawal);
            records.push(withdrawal);
        }
        let content = ContentQueues::default();
        let scope =
            Scope { topic: &sink.topic, partition: None, window_ms: Some(FIFO_WINDOW_MS), content: &content };
        match self.append_marked(ctx, scope, records, LengthCheck::Done).await {
            Ok(results) => results,
            Err(error) => vec![Err(error); copies.len()],
        }
    }

    /// Appends the copies of newly published messages, of which all or none are [marked](mark). They go to `partition`, if
    /// there is one, unless they are deduplicated in some way.
    pub(super) async fn append_copies(
        &self,
        ctx: &RequestContext,
        (topic, partition): (&Topic, Option<u32>),
        mut records: Vec<Record>,
        check: LengthCheck,
    ) -> Result<Vec<Result<(), RequestError>>, RequestError> {
        let has = |record: &Record, name: &str| record.headers.iter().any(|h| h.key == name);
        let content = self.content_queues(topic);
        let scope = if records.first().is_some_and(|first| has(first, headers::DEDUP_KEY)) {
            Scope { topic, partition: None, window_ms: Some(FIFO_WINDOW_MS), content: &content }
        } else if content.window_ms().is_some() || records.iter().any(|r| has(r, headers::IMPLICIT_KEY)) {
            let scope = self.topic_scope(topic, None, &content);
            let name = if scope.window_ms.is_some() { headers::DEDUP_KEY } else { headers::IMPLICIT_KEY };
            let unique = implicit::request(&self.catalog.unique_id(), Vec::new());
            for (i, record) in records.iter_mut().enumerate() {
                let given = record.headers.iter().position(|h| h.key == headers::IMPLICIT_KEY);
                let key = given
                    .map_or_else(|| implicit::key(unique, &i.to_string()), |at| record.headers.remove(at));
                record.headers.push(Header { key: name.to_owned(), ..key });
            }
            scope
        } else {
            let published = self
                .messages
                .publish_as(ctx, &topic.name, records, partition, check, Provenance::Broker)
                .await?;
            return Ok(published.into_iter().map(|copy| copy.offset.map(drop)).collect());
        };
        let stored = self.append_marked(ctx, scope, records, check).await?;
        Ok(stored.into_iter().map(|is_stored| is_stored?.then_some(()).ok_or_else(missed)).collect())
    }

    /// Returns for each record whether the topic has it afterwards.
    async fn append_marked(
        &self,
        ctx: &RequestContext,
        scope: Scope<'_>,
        mut records: Vec<Record>,
        check: LengthCheck,
    ) -> Result<Vec<Result<bool, RequestError>>, RequestError> {
        for record in &mut records {
            // The partition's owner expects the key last.
            record.headers.sort_by_key(|h| h.key == headers::DEDUP_KEY);
        }
        let append = self.append_once(ctx, scope, records, LastField(false), check);
        let placed = Box::pin(append).await;
        let result = |(_, at): Placed| at.map(|(offset, _)| offset != MISSED).map_err(as_shortage);
        Ok(placed.map_err(as_shortage)?.into_iter().map(result).collect())
    }
}
