//! Publishing at high rates: a publisher has several requests in flight, and their records are usually never decoded.
//!
//! A request is one epoch, as in `sequenced.rs`. Its batches are built straight from the client's encoding and sent once. After
//! anything but a plain append, the partition continues with decoded records, as if the client had repeated the request.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{EncodedRecords, PublishBatchRequest, Published, PublishedRun, PublishedRuns, Record},
    error::RequestError,
    metadata::Topic,
    names::user_topic_name,
    routing::{leaves_doubt, with_retry_deadline},
};
use tidemill_record::{ProducerFields, Provenance};
use tidemill_types::PartitionId;

use super::{
    ITEM_OVERHEAD, Routing,
    duplicates::Destination,
    earlier::{Share, deletes_early},
    gate::{GatePass, Stage},
    runs::{join_results, push_run, with_routes},
    sender::{ATTEMPT, may_be_written},
    sequenced::{default_key, producer_fields, write_partition},
    split::{EncodedBatch, Split},
    total_failure, validate,
};
use crate::messages::{Messages, submission::Submission};

type Submissions = BTreeMap<u32, Arc<Submission>>;
type Runs = Result<Vec<PublishedRun>, RequestError>;

/// What the partitions of a request share while they are written.
struct BatchedRequest<'a> {
    caller: &'a RequestContext,
    records: &'a dyn EncodedRecords,
    routes: &'a [u32],
    producer: ProducerFields,
    routed_over: u32,
    now_ms: i64,
    /// The records of each partition, once one of them needs its own.
    decoded: OnceLock<Result<Submissions, RequestError>>,
}

impl Messages {
    /// Like [`Self::publish_to`] with a sequence, and with one result for each run of records. If a partition already has a
    /// later request of the publisher, that proves that this one is written.
    ///
    /// # Errors
    /// As [`Self::publish_to`]. With `after_previous`, also `NOT_READY` unless this broker sees that request written.
    pub fn publish_batch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: PublishBatchRequest<'a>,
    ) -> BoxFuture<'a, Result<PublishedRuns, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Topic(request.topic))?;
            user_topic_name("topic", request.topic)?;
            let producer = producer_fields("publisher", request.sequence)?;
            let pass = self.gates.enter(ctx.principal.name(), request.sequence, request.after_previous)?;
            let published = self.write_in_order(ctx, request, producer, &pass).await?;
            if published.runs.iter().all(|run| run.first.offset.is_ok()) {
                pass.reach(Stage::Written);
            }
            let failure = total_failure(published.runs.iter().map(|run| &run.first));
            failure.map_or(Ok(published), Err)
        })
    }

    async fn write_in_order(
        &self,
        caller: &RequestContext,
        request: PublishBatchRequest<'_>,
        producer: ProducerFields,
        pass: &GatePass,
    ) -> Result<PublishedRuns, RequestError> {
        let (ctx, key) = (with_retry_deadline(caller), default_key(request.sequence));
        let routing = Routing {
            partition: request.partition,
            default_key: Some(&key[..]),
            request: Some(request.sequence),
            refusal: None,
            is_pipelined: true,
        };
        let topic = self.routed_topic(&ctx, request.topic, routing).await?;
        let partitioner = self.partitioner(&topic, routing, None);
        let split = Split::scan(request.records, &topic, partitioner)?;
        let trace_headers = if ctx.trace.is_some() { 2 * split.routes.len() } else { 0 };
        pass.follow(Stage::Admitted, ctx.deadline).await?;
        let _charge = self.reserve_memory(&ctx, split.memory + ITEM_OVERHEAD * trace_headers).await?;
        pass.reach(Stage::Admitted);

        let is_plain = split.is_valid && !self.needs_decoded_records(&ctx, &topic);
        let refusal = if is_plain { self.writes.check_storage(&topic).err() } else { None };
        let routed_over = partitioner.routed_over(split.has_keys);
        if is_plain && refusal.is_none() {
            let now_ms = self.node.clock().realtime_ms();
            let producer = self.producer_for(&topic, producer);
            let parts = split.encode(request.records, producer, now_ms)?;
            pass.follow(Stage::Written, ctx.deadline).await?;
            // The request is authorized and charged already.
            let ctx = RequestContext::system(ctx.deadline);
            let (records, routes, decoded) = (request.records, &split.routes[..], OnceLock::new());
            let shared = BatchedRequest { caller, records, routes, producer, routed_over, now_ms, decoded };
            let mut writes: Vec<BoxFuture<'_, Runs>> = Vec::with_capacity(parts.len());
            for (index, batches) in parts {
                let id = PartitionId { topic: topic.id, index };
                let to = Destination { messages: self, ctx: &ctx, topic: &topic, id };
                writes.push(Box::pin(shared.write(to, batches)));
            }
            let mut runs = Vec::new();
            for written in join_all(writes).await {
                runs.extend(written?);
            }
            // If the topic has grown, the request is repeated with decoded records, which can be routed again.
            if !runs.iter().any(|run| run.first.offset.as_ref().is_err_and(RequestError::is_outdated)) {
                return Ok(with_routes(split.routes, runs));
            }
        }

        // Room in queues is taken only now, so that the previous request cannot lack it.
        pass.follow(Stage::Written, ctx.deadline).await?;
        let routing = Routing { refusal: refusal.as_ref(), ..routing };
        let records = request.records.decode()?;
        if let Some(writer) = self.content_writer(request.topic) {
            let write = writer.publish(caller, request.topic, records, request.partition, routing.request);
            return Ok(join_results(write.await?));
        }
        // The first attempt has used a part of the time.
        let caller = if is_plain { &ctx } else { caller };
        let write =
            self.write_sequenced(caller, request.topic, records, producer, routing, Provenance::Client);
        Ok(join_results(Box::pin(write).await?))
    }

    /// Whether a rule has to look at each record, or change it.
    fn needs_decoded_records(&self, ctx: &RequestContext, topic: &Topic) -> bool {
        ctx.trace.is_some()
            || topic.schemas.is_some()
            || self.metadata.readers(&topic.name).is_some()
            // A retry may find nothing left to compare with, except the checksum of the decoded records.
            || deletes_early(self, topic)
    }
}

impl BatchedRequest<'_> {
    /// Writes the batches of one partition in order, and returns the results of all its records.
    async fn write(&self, to: Destination<'_>, batches: Vec<EncodedBatch>) -> Runs {
        let (mut runs, meter) = (Vec::new(), to.messages.write_meter(self.caller, to.topic, to.id.index));
        for EncodedBatch { records, bytes } in batches {
            let size = bytes.len() as u64;
            let attempt = to.ctx.with_deadline(to.ctx.deadline.at_most(ATTEMPT));
            let appended = to
                .messages
                .writes
                .append_at_owner(&attempt, &to.topic.name, to.id, bytes, self.routed_over)
                .await;
            match appended {
                Ok(written) if !written.duplicate => {
                    meter.count(records.into(), size);
                    let base = (written.base_offset.0 >= 0).then_some(written.base_offset);
                    push_run(&mut runs, Published { partition: to.id.index, offset: Ok(base) }, records);
                }
                other => {
                    let in_doubt = other.as_ref().is_err_and(leaves_doubt);
                    return Box::pin(self.write_decoded(to, runs, in_doubt)).await;
                }
            }
        }
        Ok(runs)
    }

    /// Continues after the records in `runs`. `in_doubt` says whether the next ones may have been written too.
    async fn write_decoded(&self, to: Destination<'_>, mut runs: Vec<PublishedRun>, in_doubt: bool) -> Runs {
        let submission = self.submission(to).map_err(|error| may_be_written(&error))?;
        let written: usize = runs.iter().map(|run| run.count as usize).sum();
        // Their offsets stay in `runs`.
        submission.confirm(vec![None; written]);
        let share = Share { to, producer: self.producer, records: submission.records(), is_pipelined: true };
        write_partition(share, &submission, written).await;
        for outcome in submission.close().into_iter().skip(written) {
            let offset = match outcome {
                Err(error) if in_doubt && !leaves_doubt(&error) && !error.is_outdated() => {
                    Err(may_be_written(&error))
                }
                outcome => outcome,
            };
            push_run(&mut runs, Published { partition: to.id.index, offset }, 1);
        }
        Ok(runs)
    }

    fn submission(&self, to: Destination<'_>) -> Result<Arc<Submission>, RequestError> {
        let decode = || self.decode(to.messages, to.topic);
        let all = self.decoded.get_or_init(decode).as_ref().map_err(RequestError::clone)?;
        all.get(&to.id.index)
            .cloned()
            .ok_or_else(|| RequestError::internal("publish", "a partition has no records"))
    }

    fn decode(&self, messages: &Messages, topic: &Topic) -> Result<Submissions, RequestError> {
        let mut records = self.records.decode()?;
        validate(topic, &mut records, self.now_ms)?;
        let mut parts: BTreeMap<u32, Vec<Record>> = BTreeMap::new();
        for (record, index) in records.into_iter().zip(self.routes) {
            parts.entry(*index).or_default().push(record);
        }
        // The request holds their memory.
        let submission = |(index, records)| {
            let submission =
                Submission::new(records, Provenance::Client, Arc::default()).routed_over(self.routed_over);
            (index, Arc::new(submission.metered(messages.write_meter(self.caller, topic, index))))
        };
        Ok(parts.into_iter().map(submission).collect())
    }
}
