//! The steps of every write, unary or streamed: validate, reserve, submit and count.

use std::{sync::Arc, time::Instant};

use prometheus_client::metrics::gauge::Gauge;
use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::{Payload, Producer},
    error::RequestError,
    metadata::{Topic, UsagePath, growths::outdated, name_of},
    metrics::usage::{Direction, Place, UsageMeter},
    tenants::Origin,
};
use tidemill_partition_log::{
    PartitionLog, ProduceError, ProduceHandle, ProduceOutcome, Reservation,
    producers::{ExpiredProducer, producer_of},
};
use tidemill_record::{Batch, Provenance};
use tidemill_types::{ErrorCode, PartitionId, Subcode};

use super::{Demand, LengthCheck, Writes, batches, encode, pause};

/// What is needed of a write when it finishes, mostly for the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    pub(super) records: u64,
    pub(super) arrived: Instant,
    /// Whether its topic had queues.
    pub(super) is_queued: bool,
    /// Whether it was routed over too few partitions, so that it can only be a duplicate.
    pub(super) is_outdated: bool,
}

/// A validated write.
pub(super) struct Append {
    pub(super) batches: Vec<Batch>,
    pub(super) usage: Usage,
    /// What the topic's queues must have room for. It is usually empty.
    pub(super) demands: Vec<Demand>,
    /// False if a tenant of the topic is full, or the records violate its schema. The log then only recognises a retry.
    pub(super) allows_new: bool,
    /// The number of partitions over which its records were routed by key, or 0.
    pub(super) routed_over: u32,
}

impl Usage {
    /// Counts an acknowledged write for its topic and its user, unless it repeats an earlier one.
    pub(super) fn count(self, meter: &UsageMeter, result: &Result<ProduceOutcome, RequestError>) {
        if result.as_ref().is_ok_and(|outcome| !outcome.duplicate) {
            meter.count(self.records, self.bytes);
        }
    }
}

impl Append {
    /// Checks a payload against the topic's rules, except its schemas, which may have to be loaded first.
    pub(super) fn validate(
        writes: &Writes,
        ctx: &RequestContext,
        topic: &Topic,
        payload: Payload,
        arrived: Instant,
        check: LengthCheck,
    ) -> Result<Self, RequestError> {
        // A broker marks the records of its clients when it encodes them.
        let marked = |mut all: Vec<Batch>| match check {
            LengthCheck::Needed => batches::mark_client_headers(&mut all).map(|()| all),
            LengthCheck::Done => Ok(all),
        };
        let split = if matches!(payload, Payload::Built(_)) { batches::split_built } else { batches::split };
        let mut batches = match payload {
            Payload::Batches(bytes) | Payload::Built(bytes) => {
                let mut inflated = 0;
                let checked = split(bytes, topic.max_batch, topic.compacted, &mut inflated)
                    .and_then(marked)
                    .and_then(|all| writes.check_batch_timing(topic, &all, &mut inflated).map(|()| all));
                ctx.principal.charge_work(Work::Inflated(inflated));
                checked?
            }
            Payload::Records(records, compression) => {
                if let Some(i) = records.iter().position(|r| topic.compacted && r.key.is_none()) {
                    return Err(batches::no_key(&format!("records[{i}]")));
                }
                writes.check_record_timing(topic, &records, Provenance::Client)?;
                marked(vec![encode::traced_batch(
                    ctx,
                    &records,
                    compression,
                    writes.node.clock().realtime_ms(),
                    topic.max_batch,
                )?])?
            }
        };
        if topic.stamps {
            batches::stamp(&mut batches, writes.node.clock().realtime_ms())?;
        }
        let bytes = batches.iter().map(|b| b.bytes.len() as u64).sum();
        let (readers, mut demands) = (writes.metadata.readers(&topic.name), Vec::new());
        if let Some(readers) = &readers {
            pause::check_open(topic, readers)?;
            demands = writes.announce(ctx, topic, readers, &batches, check);
        }
        let usage = Usage {
            bytes,
            records: batches::count(&batches),
            arrived,
            is_queued: readers.is_some(),
            is_outdated: false,
        };
        let is_admitted = check == LengthCheck::Done && !ctx.principal.is_user();
        let origin = if is_admitted { Origin::Broker } else { Origin::Client };
        let allows_new = writes.tenants.check_storage(&topic.name, origin).is_ok();
        let append = Self { usage, batches, demands, allows_new, routed_over: 0 };
        // Only the first batch's transaction is authorized.
        if ctx.principal.is_user() && append.has_second_transaction() {
            return Err(RequestError::invalid(
                "batches",
                "with a second transaction",
                "transactional batches of the first batch's producer only",
            ));
        }
        Ok(append)
    }

    fn has_second_transaction(&self) -> bool {
        let first = self.transaction().map(|producer| producer.id);
        self.batches
            .iter()
            .any(|b| b.header.attributes.is_transactional() && Some(producer_of(&b.header).id) != first)
    }

    /// The producer of the write's transaction, if it has one.
    #[inline]
    pub(super) fn transaction(&self) -> Option<Producer> {
        let header = &self.batches.first()?.header;
        header.attributes.is_transactional().then(|| producer_of(header))
    }

    /// The time that replaced the records' timestamps, if the topic asks for that.
    pub(super) fn stamped_ms(&self) -> Option<i64> {
        let header = &self.batches.first()?.header;
        (header.attributes.timestamp_type() == tidemill_record::TimestampType::Append)
            .then_some(header.max_timestamp)
    }

    /// Waits for room in the broker's memory budget.
    pub(super) fn reserve(
        &self,
        log: &Arc<PartitionLog>,
    ) -> impl Future<Output = Result<Reservation, ProduceError>> + Send + use<> {
        let (log, bytes) = (log.clone(), usize::try_from(self.usage.bytes).unwrap_or(usize::MAX));
        async move { log.reserve(bytes).await }
    }

    /// Hands the write to the log, where it continues even if the handle is dropped.
    pub(super) fn submit(
        self,
        writes: &Writes,
        (topic, log): (&Topic, &Arc<PartitionLog>),
        room: Reservation,
        expired: ExpiredProducer,
    ) -> Result<(ProduceHandle, Usage), RequestError> {
        writes.metadata.submit_routed(topic, self.routed_over, |is_outdated| {
            let room = if self.allows_new && !is_outdated { room } else { room.only_for_duplicates() };
            (log.submit_with(self.batches, room, expired), Usage { is_outdated, ..self.usage })
        })
    }
}

/// Bytes that one caller has waiting for acknowledgement. What is left is taken off the gauge on drop.
pub(super) struct InFlight {
    gauge: Gauge,
    bytes: u64,
}

impl InFlight {
    pub(super) fn new(writes: &Writes) -> Self {
        Self { gauge: writes.node.metrics().in_flight_bytes.clone(), bytes: 0 }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.gauge.inc_by(bytes.cast_signed());
    }

    pub(super) fn remove(&mut self, bytes: u64) {
        self.bytes -= bytes;
        self.gauge.dec_by(bytes.cast_signed());
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.remove(self.bytes);
    }
}

impl Writes {
    /// The meter for a client that sends its batches to the owners itself.
    pub(super) fn direct_meter(&self, ctx: &RequestContext, topic: &Topic) -> UsageMeter {
        self.metadata.usage_meter(ctx, Place::Topic(&topic.name), Direction::Written, UsagePath::Direct)
    }

    /// Does for batches that this broker appends to a log itself what `Append::validate` does besides its checks.
    pub fn prepare_own_batches(&self, topic: &Topic, all: &mut [Batch]) -> Result<(), RequestError> {
        if topic.stamps {
            batches::stamp(all, self.node.clock().realtime_ms())?;
        }
        if let Some(readers) = self.metadata.readers(&topic.name) {
            self.wake_queues(&readers);
        }
        Ok(())
    }

    /// Counts a finished write; `None` is one that failed.
    pub(super) fn count_append(&self, written: Option<(Usage, &ProduceOutcome)>) {
        let m = self.node.metrics();
        m.produce_calls.inc();
        let Some((usage, outcome)) = written else {
            m.produce_failed.inc();
            return;
        };
        let latency = usage.arrived.elapsed();
        m.produce_latency.observe(latency.as_secs_f64());
        m.write_latencies.count(latency);
        m.produce_records.inc_by(usage.records);
        m.produce_bytes.inc_by(usage.bytes);
        m.produce_duplicates.inc_by(outcome.duplicate.into());
    }

    /// What a client is told about a write that its log has finished.
    pub(super) fn append_result(
        &self,
        (topic, id): (&Topic, PartitionId),
        usage: Usage,
        result: Result<ProduceOutcome, ProduceError>,
    ) -> Result<ProduceOutcome, RequestError> {
        let outcome = result.map_err(|e| {
            // The batches that follow a refused one are out of sequence, which is not the cause.
            let is_new = matches!(e, ProduceError::NotDuplicate)
                || matches!(e.code(), ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducer);
            if usage.is_outdated && is_new { outdated(topic) } else { self.append_error(topic, id, &e) }
        })?;
        if usage.is_queued {
            self.check_still_wanted(topic)?;
        }
        Ok(outcome)
    }

    /// Fails with `TENANT_LIMIT` if a tenant of the topic is full. Call it for a client's records that a broker will write.
    pub fn check_storage(&self, topic: &Topic) -> Result<(), RequestError> {
        self.tenants.check_storage(&topic.name, Origin::Client).inspect_err(|_| {
            self.node.metrics().tenants.refused.inc();
        })
    }

    /// Translates an error of the log.
    pub fn append_error(&self, topic: &Topic, id: PartitionId, e: &ProduceError) -> RequestError {
        let error = || RequestError::new(e.code(), format!("append to {}: {e}", name_of(topic, id)));
        match e {
            ProduceError::NotOwner => self.ownership.not_here(topic, id),
            ProduceError::OutOfOrder { expected, .. } => error().with_expected_sequence(*expected),
            ProduceError::TooLarge { max, .. } => {
                error().with_field("batches", &format!("at most {max} bytes"))
            }
            ProduceError::Overloaded { retry_after } => {
                self.node.metrics().overloaded.inc();
                error().with_retry(*retry_after)
            }
            ProduceError::DiskFull { retry_after, .. } => error().with_retry(*retry_after),
            ProduceError::Full { .. } => {
                self.node.metrics().tenants.topic_full.inc();
                error().with_subcode(Subcode::TOPIC_FULL)
            }
            ProduceError::ReadOnly(_) => error().with_subcode(Subcode::TOPIC_READ_ONLY),
            ProduceError::NotDuplicate => self.check_storage(topic).err().unwrap_or_else(|| {
                let why =
                    format!("a tenant of topic {} was full a moment ago; nothing was written", topic.name);
                RequestError::new(ErrorCode::NotWritten, why)
            }),
            ProduceError::Empty => RequestError::missing("batches", "one or more record batches"),
            _ => error(),
        }
    }
}
