//! Leases and settles the records of a share group.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_broker_base::{
    access::RequestContext,
    api::{AcquireRequest, AcquiredBatch, ShareHolder, ShareSettlements},
    error::RequestError,
    limits::MAX_QUEUE_MESSAGES,
};
use tidemill_queue::{GrantRequest, SettleError};
use tidemill_record::{BatchBuilder, BatchError, BatchOptions, HeaderRef, Limits};
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, deliver::Undelivered};
use crate::{
    bodies::leases::{LeasedRecord, LeasesRead},
    catalog::definition::Definition,
    headers::stored_name,
    machines::machine::QueueMachine,
    mover::wait::Moves,
    records::signed,
};

const MAX_BYTES: u32 = 2 << 20;
/// Well within the timeout of one attempt, and within the time for which feeds keep running.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(10);
/// Batches are not compressed again, so one record may be as large as its inflated batch.
const LIMITS: Limits = Limits { batch: 2 * Limits::DEFAULT.inflated, ..Limits::DEFAULT };

/// Whether `next` can follow `earlier` in one batch. If the topic stamps its records, a batch has one timestamp.
fn continues(earlier: &LeasedRecord<'_>, next: &LeasedRecord<'_>) -> bool {
    (next.partition, next.grant.offset, next.grant.deliveries)
        == (earlier.partition, earlier.grant.offset + 1, earlier.grant.deliveries)
        && (!next.topic.stamps || next.record.timestamp == earlier.record.timestamp)
}

/// Encodes records that are in order of partition and offset.
fn encode(leased: &[LeasedRecord<'_>]) -> Result<Vec<AcquiredBatch>, BatchError> {
    let (mut batches, mut builder) = (Vec::new(), BatchBuilder::new(LIMITS));
    for run in leased.chunk_by(continues) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
        for LeasedRecord { record, .. } in run {
            let names: Vec<_> =
                record.headers.iter().map(|h| String::from_utf8_lossy(stored_name(h))).collect();
            let headers = names.iter().zip(&record.headers);
            let headers: Vec<_> =
                headers.map(|(key, h)| HeaderRef { key, value: h.value.as_deref() }).collect();
            // The distance between any two of these timestamps can be encoded.
            let timestamp = record.timestamp.clamp(-1, i64::MAX - 1);
            builder.append(timestamp, record.key.as_deref(), record.value.as_deref(), &headers)?;
        }
        let bytes = builder.finish_with(&BatchOptions {
            base_offset: signed(first.grant.offset),
            append_time: first.topic.stamps.then_some(first.record.timestamp),
            ..BatchOptions::default()
        })?;
        let (offsets, deliveries) = (first.grant.offset..=last.grant.offset, first.grant.deliveries);
        batches.push(AcquiredBatch { partition: first.partition, offsets, deliveries, bytes });
    }
    Ok(batches)
}

impl Coordinator {
    pub(crate) async fn lease_records(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        request: AcquireRequest,
    ) -> Result<Vec<AcquiredBatch>, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let wait = ctx.deadline.at_most(request.wait.min(MAX_WAIT));
        let (max_bytes, attempt) =
            (request.max_bytes.min(MAX_BYTES) as usize, request.holder.attempt(request.number));
        let max_records = (request.max_records as usize).clamp(1, MAX_QUEUE_MESSAGES);
        loop {
            let queue = self.catalog.stored_definition(name)?;
            self.follow(activity, &queue);
            let wanted = request.partitions.iter().copied().filter(|id| queue.topic(id.topic).is_some());
            let ids: Arc<[PartitionId]> = wanted.collect();
            let fitting = max_bytes / activity.message_bytes.load(Ordering::Relaxed).max(1);
            let grant = GrantRequest {
                max: fitting.clamp(1, max_records),
                lease_ms: queue.options.lease_ms,
                attempt,
                spread_groups: false,
            };
            let (options, from, holder) = (queue.options.clone(), ids.clone(), activity.clone());
            let granted = activity.update(ctx.deadline, move |store, name, now| {
                let grants =
                    store.queue_mut(name).map(|state| state.receive_from(&from, grant, &options, now));
                Undelivered { activity: holder, grants: grants.unwrap_or_default() }
            });
            let batches = self.read_leased(ctx, &queue, granted.await?, max_bytes).await?;
            if !batches.is_empty() || wait.passed() {
                return Ok(batches);
            }
            let (name, options) = (activity.name.clone(), queue.options.clone());
            let is_ready = move |machine: &QueueMachine| {
                ids.iter().find_map(|id| machine.store.partition(&name, *id)?.next_priority(&options))
            };
            let _waiting = activity.waiting_receives.add(grant.max as u64);
            match wait.bound(activity.handle.park(activity.name.clone(), is_ready)).await {
                Ok(ready) => ready?,
                Err(_) => return Ok(Vec::new()),
            };
        }
    }

    /// Reads leased records, and undoes the leases of those that do not fit or cannot be read.
    async fn read_leased(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        mut leases: Undelivered,
        max_bytes: usize,
    ) -> Result<Vec<AcquiredBatch>, RequestError> {
        let read =
            self.bodies.read_leases(ctx, (&leases.activity, queue), &leases.grants, (max_bytes, |_| 0));
        let LeasesRead { mut found, rest } = read.await?;
        found.sort_by_key(|leased| (leased.partition, leased.grant.offset));
        let batches =
            encode(&found).map_err(|e| RequestError::internal("encode leased records", &e.to_string()))?;
        leases.grants = rest;
        Ok(batches)
    }

    pub(crate) async fn settle_records(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        holder: ShareHolder,
        items: Vec<ShareSettlements>,
    ) -> Result<Vec<Result<(), SettleError>>, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let options = self.catalog.stored_definition(name)?.options;
        let settled = activity.update(ctx.deadline, move |store, name, now| {
            let before = Moves::of(store, name);
            let settle = |(id, ranges): ShareSettlements| {
                let partition = store.partition_mut(name, id).ok_or(SettleError::Expired)?;
                partition.advance(&options, now);
                partition.settle_held(&holder.attempts_of_member(), &ranges, &options, now)
            };
            let results: Vec<_> = items.into_iter().map(settle).collect();
            (results, Moves::of(store, name).if_more_than(before))
        });
        let (results, moves) = settled.await?;
        self.mover.finish_moves(ctx, activity, moves).await;
        Ok(results)
    }

    pub(crate) async fn release_records(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        holder: ShareHolder,
    ) -> Result<(), RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let options = self.catalog.stored_definition(name)?.options;
        let released = activity.update(ctx.deadline, move |store, name, now| {
            for partition in store.queue_mut(name).into_iter().flat_map(|state| state.partitions.values_mut())
            {
                partition.release_held(&holder.attempts_of_session(), &options, now);
            }
        });
        released.await
    }
}
