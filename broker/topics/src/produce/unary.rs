//! One request, one write.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Flow, Payload, ProduceRequest, Produced, Record},
    deadline::Deadline,
    error::RequestError,
    metadata::Topic,
    metrics::usage::UsageMeter,
};
use tidemill_partition_log::{LogState, ProduceHandle};
use tidemill_record::partition_for_key;
use tidemill_types::{Epoch, Offset, PartitionId};

use super::{
    LengthCheck, RoomPermit, WriteGroup, Writes,
    append::{Append, InFlight, Usage},
    moves::MoveTerms,
};

/// Longest wait for this broker to finish taking the partition over.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// A write that its partition has accepted and not acknowledged yet.
pub struct PendingWrite {
    /// The time that replaced the records' timestamps, in a topic with `LogAppendTime`.
    pub stamped_ms: Option<i64>,
    /// The first offset that its partition stored when it was submitted.
    pub log_start: Offset,
    handle: ProduceHandle,
    topic: Topic,
    id: PartitionId,
    epoch: Epoch,
    usage: Usage,
    meter: UsageMeter,
    deadline: Deadline,
    in_flight: InFlight,
    _permits: Vec<RoomPermit>,
}

impl Writes {
    /// Writes to one partition that this broker owns, and returns once the write is durable.
    ///
    /// # Errors
    /// `OUTCOME_UNKNOWN`, and `DEADLINE_EXCEEDED` with an unknown outcome, mean that the write may still succeed. After any
    /// other error, this request has written nothing.
    pub fn produce<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ProduceRequest,
    ) -> BoxFuture<'a, Result<Produced, RequestError>> {
        Box::pin(async move {
            self.finish_produce(self.submit_produce(ctx, request, Flow::Implicit).await?).await
        })
    }

    /// The first half of [`Self::produce`]. It returns once the write has its place in the partition's order, so that a
    /// caller can keep several in flight. The write continues even if the result is dropped. `flow` decides whether a
    /// transactional write adds its partition to the transaction.
    ///
    /// # Errors
    /// As [`Self::produce`]. Nothing was written.
    pub fn submit_produce<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ProduceRequest,
        flow: Flow,
    ) -> BoxFuture<'a, Result<PendingWrite, RequestError>> {
        self.submit_with(ctx, request, flow, LengthCheck::of(ctx))
    }

    pub(super) fn submit_with<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ProduceRequest,
        flow: Flow,
        check: LengthCheck,
    ) -> BoxFuture<'a, Result<PendingWrite, RequestError>> {
        Box::pin(async move {
            self.write(ctx, request, flow, check, None, None).await.inspect_err(|_| self.count_append(None))
        })
    }

    /// Waits until a submitted write is durable.
    ///
    /// # Errors
    /// As [`Self::produce`].
    pub fn finish_produce(&self, write: PendingWrite) -> BoxFuture<'_, Result<Produced, RequestError>> {
        Box::pin(async move {
            let PendingWrite {
                handle,
                topic,
                id,
                epoch,
                usage,
                meter,
                deadline,
                in_flight: _in_flight,
                _permits,
                ..
            } = write;
            let outcome = match deadline.bound(handle).await {
                Ok(outcome) => self.append_result((&topic, id), usage, outcome),
                Err(_) => Err(RequestError::deadline_unknown()),
            };
            usage.count(&meter, &outcome);
            self.count_append(outcome.as_ref().ok().map(|outcome| (usage, outcome)));
            Ok(Produced { partition: id.index, epoch, records: usage.records, outcome: outcome? })
        })
    }

    pub(super) async fn write(
        &self,
        ctx: &RequestContext,
        request: ProduceRequest,
        flow: Flow,
        check: LengthCheck,
        moved: Option<MoveTerms>,
        group: Option<&WriteGroup>,
    ) -> Result<PendingWrite, RequestError> {
        let (arrived, deadline) = (Instant::now(), ctx.deadline);
        let resolve = || {
            authorize(ctx, Permission::Write, Resource::Topic(&request.topic))?;
            self.metadata.client_topic(&request.topic)
        };
        let topic = group.map_or_else(resolve, |group| group.topic.lock().get(&request.topic, resolve))?;
        let topic = topic.with_id(request.topic_id)?;
        let topic = if moved.is_some() { topic.without_size_limit() } else { topic };
        let partition = match request.partition {
            Some(index) => index,
            None => self.choose_partition(&topic, &request.payload)?,
        };
        let id = topic.partition(partition)?;
        let has_key = |records: &[Record]| records.first().is_some_and(|record| record.key.is_some());
        let routed_over = match (request.partition, &request.payload) {
            (None, Payload::Records(records, _)) if has_key(records) => topic.count.get(),
            _ => request.routed_over,
        };
        let append = Append::validate(self, ctx, &topic, request.payload, arrived, check)?;
        let mut append = Append { routed_over, ..append };
        let usage = append.usage;
        let mut in_flight = InFlight::new(self);
        in_flight.add(usage.bytes);
        if deadline.passed() {
            return Err(RequestError::deadline_not_written());
        }
        let log =
            self.ownership.ready_log(&topic, id, request.epoch, deadline.at_most(TAKEOVER_TIMEOUT)).await?;
        if topic.schemas.is_some() && check == LengthCheck::Needed {
            append.allows_new &= self.check_batch_schemas(ctx, (&topic, &log), &append.batches).await?;
        }
        let permits = match append.demands.is_empty() {
            true => Vec::new(),
            false => self.rooms.admit_all(&append.demands, deadline).await?,
        };
        if let Some(producer) =
            append.transaction().filter(|producer| !self.transactions.is_enrolled(ctx, &log, *producer))
        {
            Box::pin(self.transactions.enrol_partition(ctx, &log, producer, flow)).await?;
        }
        let room = match moved {
            Some(terms) => deadline.bound(terms.reserve(&log, usage.bytes)?).await,
            None => {
                let bytes = usize::try_from(usage.bytes).unwrap_or(usize::MAX);
                deadline.bound(log.reserve_with(bytes, group.map(|group| &group.memory))).await
            }
        };
        let room = room.map_err(|_| RequestError::deadline_not_written())?;
        let room = room.map_err(|e| self.append_error(&topic, id, &e))?;
        if deadline.passed() {
            return Err(RequestError::deadline_not_written());
        }
        let stamped_ms = append.stamped_ms();
        let (handle, usage) = append.submit(self, (&topic, &log), room, request.expired_producer)?;
        // A broker has counted what it has admitted.
        let meter =
            if check == LengthCheck::Needed { self.direct_meter(ctx, &topic) } else { UsageMeter::default() };
        Ok(PendingWrite {
            stamped_ms,
            log_start: log.log_start(),
            handle,
            topic,
            id,
            epoch: log.epoch(),
            usage,
            meter,
            deadline,
            in_flight,
            _permits: permits,
        })
    }

    /// By the first record's key, as Kafka does. Without a key, this broker's own partitions take turns.
    fn choose_partition(&self, topic: &Topic, payload: &Payload) -> Result<u32, RequestError> {
        static TURN: AtomicUsize = AtomicUsize::new(0);
        let Payload::Records(records, _) = payload else {
            return Err(RequestError::missing("partition", "a partition for encoded batches"));
        };
        if let Some(key) = records.first().and_then(|r| r.key.as_ref()) {
            return Ok(partition_for_key(key, topic.count));
        }
        let serving = |index: &u32| {
            let log = self.ownership.owned().log(PartitionId { topic: topic.id, index: *index });
            log.is_some_and(|l| l.state() == LogState::Serving)
        };
        let turn = TURN.fetch_add(1, Ordering::Relaxed);
        let own: Vec<u32> = (0..topic.count.get()).filter(serving).collect();
        if own.is_empty() {
            // The write fails, and its error names this partition's owner.
            let any = u32::try_from(turn % topic.count.get() as usize).unwrap_or(0);
            return Ok(self.metadata.local_partition(topic, turn as u64).unwrap_or(any));
        }
        Ok(own[turn % own.len()])
    }
}
