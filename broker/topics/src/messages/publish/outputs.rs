//! The outputs of a transform as records: validating them when they arrive, and writing them in a transaction later.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Header, OutputList, Producer, Record, RecordRef, RecordVisitor},
    error::RequestError,
    metadata::Topic,
    names::user_topic_name,
    routing::RetryPolicy,
};
use tidemill_record::{BatchBuilder, BatchError, BatchOptions, Limits, ProducerFields, Provenance};
use tidemill_types::{ErrorCode, Offset, PartitionId, Subcode};
use tokio::time::Instant;

use super::{
    Partitioner, check_record,
    transactional::{ATTEMPT, CONCURRENT_PARTITIONS},
};
use crate::{
    messages::{Messages, submission::header_refs},
    produce::RoomPermit,
};

/// The first outputs of a list, which its topic has accepted.
#[derive(Debug)]
pub(in crate::messages) struct AcceptedOutputs {
    pub(in crate::messages) list: OutputList,
    pub(in crate::messages) count: usize,
}

impl AcceptedOutputs {
    /// Leaves out the outputs of `source` and of all later inputs.
    pub(in crate::messages) fn stop_at(&mut self, source: Offset) {
        self.count = self.count.min(self.list.sources.partition_point(|earlier| *earlier < source));
    }

    fn visit(&self, visitor: &mut RecordVisitor<'_>) -> Result<(), RequestError> {
        let mut seen = 0;
        let visited = self.list.records.visit(&mut |record: &RecordRef<'_>| {
            if seen < self.count {
                visitor(record)?;
                seen += 1;
            }
            Ok(())
        });
        // What follows the accepted records may be malformed.
        if seen == self.count { Ok(()) } else { visited }
    }

    fn decode(&self) -> Result<Vec<Record>, RequestError> {
        let mut records = Vec::with_capacity(self.count);
        self.visit(&mut |r: &RecordRef<'_>| {
            let header = |h: &tidemill_record::HeaderRef<'_>| Header {
                key: h.key.to_owned(),
                value: h.value.map(Bytes::copy_from_slice),
            };
            records.push(Record {
                key: r.key.map(Bytes::copy_from_slice),
                value: r.value.map(Bytes::copy_from_slice),
                headers: r.headers.iter().map(header).collect(),
                timestamp_ms: r.timestamp_ms,
            });
            Ok(())
        })?;
        Ok(records)
    }
}

impl Messages {
    /// Validates a list up to the first input with an output that its topic refuses, and returns that input with the reason.
    ///
    /// # Errors
    /// No input is to blame, as for a missing topic or grant.
    pub(in crate::messages) async fn accept_outputs(
        &self,
        ctx: &RequestContext,
        list: OutputList,
    ) -> Result<(AcceptedOutputs, Option<(Offset, RequestError)>), RequestError> {
        authorize(ctx, Permission::Write, Resource::Topic(&list.topic))?;
        user_topic_name("outputs.topic", &list.topic)?;
        let topic = self.metadata.existing_topic(ctx, "outputs.topic", &list.topic).await?;
        if let Some(source) = list.sources.first().copied().filter(|_| list.partition.is_some()) {
            match self.topic_with(ctx, &list.topic, list.partition).await {
                Err(error) if error.code() == ErrorCode::UnknownPartition => {
                    return Ok((AcceptedOutputs { list, count: 0 }, Some((source, error))));
                }
                found => drop(found?),
            }
        }
        let (empty, sources) = (BatchBuilder::new(Limits::DEFAULT), &list.sources);
        // An error names a record by its index among the outputs of its input.
        let (mut count, mut first_of_source) = (0, 0);
        let checked = list.records.visit(&mut |r: &RecordRef<'_>| {
            if sources.get(count) != sources.get(first_of_source) {
                first_of_source = count;
            }
            let size = empty.record_size(r.timestamp_ms, r.key, r.value, r.headers);
            check_record(&topic, count - first_of_source, r, size)?;
            count += 1;
            Ok(())
        });
        let mut refusal = match (checked, sources.get(count)) {
            (Ok(()), _) if count == sources.len() => None,
            (Err(error), Some(source)) => Some((*source, error)),
            _ => return Err(RequestError::invalid("outputs.sources", sources.len(), "one for each record")),
        };
        let accepted = AcceptedOutputs { list, count };
        if topic.schemas.is_some() || self.metadata.readers(&topic.name).is_some() {
            refusal = self.first_violation(ctx, &topic, &accepted).await?.or(refusal);
        }
        Ok((accepted, refusal))
    }

    /// Applies the rules that need decoded records.
    async fn first_violation(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        accepted: &AcceptedOutputs,
    ) -> Result<Option<(Offset, RequestError)>, RequestError> {
        let all = accepted.decode()?;
        if all.is_empty() || self.violation(ctx, topic, &all).await?.is_none() {
            return Ok(None);
        }
        let mut rest = &all[..];
        let inputs: Vec<_> = accepted.list.sources[..accepted.count].chunk_by(Offset::eq).collect();
        for sources in inputs {
            let (records, later) = rest.split_at(sources.len());
            if let Some(error) = self.violation(ctx, topic, records).await? {
                return Ok(Some((sources[0], error)));
            }
            rest = later;
        }
        Ok(None)
    }

    async fn violation(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        records: &[Record],
    ) -> Result<Option<RequestError>, RequestError> {
        if let Err(error) = self.writes.check_record_timing(topic, records, Provenance::Client) {
            return Ok(Some(error));
        }
        if topic.schemas.is_none() {
            return Ok(None);
        }
        match self.writes.check_record_schemas(ctx, topic, (Some("records"), records), Instant::now()).await {
            Err(error) if error.has_subcode(Subcode::SCHEMA_VIOLATION) => Ok(Some(error)),
            checked => checked.map(|()| None),
        }
    }
}

/// One batch of a transaction.
struct OutputBatch {
    records: u32,
    bytes: Bytes,
}

/// Writes a batch that exceeds its topic's limit, which only a dead letter may.
type WriteLarge<'a> = dyn Fn(PartitionId, Bytes) -> BoxFuture<'a, Result<(), RequestError>> + Sync + 'a;

/// The batches of one transaction, while they are built.
pub(in crate::messages) struct OutputBatches<'a> {
    messages: &'a Messages,
    /// The client, whose usage the records count for.
    caller: &'a RequestContext,
    producer: Producer,
    now_ms: i64,
    /// Selects the partition of the records without a key.
    turn: u32,
    topics: BTreeMap<String, TopicBatches>,
    /// The records' room in the queues of their topics.
    permits: Vec<RoomPermit>,
}

struct TopicBatches {
    topic: Topic,
    partitioner: Partitioner,
    producer: Producer,
    partitions: BTreeMap<u32, PartitionBatches>,
}

struct PartitionBatches {
    builder: BatchBuilder,
    /// Those of the batch in `builder`.
    producer: ProducerFields,
    batches: Vec<OutputBatch>,
    /// The number of partitions over which some of its records were routed by key, or 0.
    routed_over: u32,
}

fn unencodable(error: &BatchError) -> RequestError {
    RequestError::internal("encode a batch", &error.to_string())
}

impl<'a> OutputBatches<'a> {
    pub(in crate::messages) fn new(
        messages: &'a Messages,
        caller: &'a RequestContext,
        producer: Producer,
    ) -> Self {
        Self {
            messages,
            caller,
            producer,
            now_ms: messages.node.clock().realtime_ms(),
            turn: messages.turn.fetch_add(1, Ordering::Relaxed),
            topics: BTreeMap::new(),
            permits: Vec::new(),
        }
    }

    /// Appends outputs, and reserves their room in queues.
    pub(in crate::messages) async fn add_outputs(
        &mut self,
        outputs: &AcceptedOutputs,
    ) -> Result<(), RequestError> {
        let (messages, deadline, now_ms) = (self.messages, self.caller.deadline, self.now_ms);
        let target = self.target(&outputs.list.topic).await?;
        target.partitioner.fixed = outputs.list.partition;
        outputs.visit(&mut |record: &RecordRef<'_>| target.append(record, Provenance::Client, now_ms))?;
        if messages.metadata.readers(&target.topic.name).is_some() {
            let permits =
                messages.writes.admit_records(&target.topic, &outputs.decode()?, None, deadline).await?;
            self.permits.extend(permits);
        }
        Ok(())
    }

    /// Appends dead letters, and reserves their room in queues.
    pub(in crate::messages) async fn add_letters(
        &mut self,
        topic: &str,
        letters: &[Record],
    ) -> Result<(), RequestError> {
        let (messages, deadline, now_ms) = (self.messages, self.caller.deadline, self.now_ms);
        let target = self.target(topic).await?;
        target.partitioner.fixed = None;
        for letter in letters {
            target.append(&RecordRef::of(letter, &header_refs(letter)), Provenance::Broker, now_ms)?;
        }
        let permits = messages.writes.admit_records(&target.topic, letters, None, deadline).await?;
        self.permits.extend(permits);
        Ok(())
    }

    async fn target(&mut self, name: &str) -> Result<&mut TopicBatches, RequestError> {
        if !self.topics.contains_key(name) {
            let topic = self.messages.metadata.existing_topic(self.caller, "outputs.topic", name).await?;
            self.messages.writes.check_storage(&topic)?;
            let partitioner =
                Partitioner { fixed: None, keyless: self.turn % topic.count, count: topic.count };
            let batches =
                TopicBatches { topic, partitioner, producer: self.producer, partitions: BTreeMap::new() };
            self.topics.insert(name.to_owned(), batches);
        }
        self.topics.get_mut(name).ok_or_else(|| RequestError::unknown_topic(name))
    }

    /// Writes all batches, or stops at the first failure.
    pub(in crate::messages) async fn write(
        mut self,
        write_large: &WriteLarge<'_>,
    ) -> Result<(), RequestError> {
        let (messages, caller, mut writes) = (self.messages, self.caller, Vec::new());
        for TopicBatches { topic, partitions, .. } in self.topics.values_mut() {
            for (index, partition) in partitions {
                partition.cut().map_err(|e| unencodable(&e))?;
                let write = write_partition(messages, caller, (topic, *index), partition, write_large);
                writes.push(write.boxed());
            }
        }
        stream::iter(writes).buffer_unordered(CONCURRENT_PARTITIONS).boxed().try_collect().await
    }
}

impl TopicBatches {
    #[inline]
    fn append(&mut self, r: &RecordRef<'_>, provenance: Provenance, now_ms: i64) -> Result<(), RequestError> {
        let Producer { id, epoch } = self.producer;
        let partition =
            self.partitions.entry(self.partitioner.partition_of(r.key)).or_insert_with(|| PartitionBatches {
                builder: BatchBuilder::new(Limits { batch: usize::MAX, ..Limits::DEFAULT }),
                producer: ProducerFields { id, epoch, base_sequence: 0 },
                batches: Vec::new(),
                routed_over: 0,
            });
        partition.routed_over = partition.routed_over.max(self.partitioner.routed_over(r.key.is_some()));
        let timestamp = if r.timestamp_ms == 0 { now_ms } else { r.timestamp_ms };
        let size = partition.builder.record_size(timestamp, r.key, r.value, r.headers);
        if partition.builder.size() + size > self.topic.max_batch {
            partition.cut().map_err(|e| unencodable(&e))?;
        }
        let appended = partition.builder.append_as(provenance, timestamp, r.key, r.value, r.headers);
        appended.map(drop).map_err(|e| unencodable(&e))
    }
}

impl PartitionBatches {
    /// Finishes the batch in the builder, if it has a record.
    fn cut(&mut self) -> Result<(), BatchError> {
        let records = self.builder.count();
        if records > 0 {
            let options = BatchOptions {
                producer: Some(self.producer),
                transactional: true,
                ..BatchOptions::default()
            };
            let bytes = self.builder.finish_with(&options)?;
            self.batches.push(OutputBatch { records: records.unsigned_abs(), bytes });
            self.producer.base_sequence += records;
        }
        Ok(())
    }
}

/// Each transaction has its own epoch, so a batch that the partition reports as a duplicate is that of an earlier attempt.
async fn write_partition(
    messages: &Messages,
    caller: &RequestContext,
    (topic, index): (&Topic, u32),
    partition: &PartitionBatches,
    write_large: &WriteLarge<'_>,
) -> Result<(), RequestError> {
    let (id, meter) = (PartitionId { topic: topic.id, index }, messages.write_meter(caller, topic, index));
    for batch in &partition.batches {
        let attempt = |_: bool| async move {
            if batch.bytes.len() > topic.max_batch {
                return write_large(id, batch.bytes.clone()).await;
            }
            let ctx = RequestContext::system(caller.deadline.at_most(ATTEMPT));
            messages
                .writes
                .append_at_owner(&ctx, &topic.name, id, batch.bytes.clone(), partition.routed_over)
                .await
                .map(drop)
        };
        match RetryPolicy::IDEMPOTENT.run(caller.deadline, messages.node.stopping(), attempt).await {
            // The next transaction routes all outputs again.
            Err(error) if error.is_outdated() => return Err(RequestError::not_ready(&error.to_string())),
            written => written?,
        }
        meter.count(batch.records.into(), batch.bytes.len() as u64);
    }
    Ok(())
}
