//! Reads the records of leased messages for receives, share groups and consumers.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use tidemill_broker_base::{access::RequestContext, error::RequestError, metadata::Topic};
use tidemill_queue::Grant;
use tidemill_record::Record;
use tidemill_types::PartitionId;

use super::Bodies;
use crate::{catalog::definition::Definition, machines::activity::Activity, records};

/// A lease with its record.
pub(crate) struct LeasedRecord<'q> {
    pub(crate) topic: &'q Topic,
    pub(crate) partition: PartitionId,
    pub(crate) grant: Grant,
    pub(crate) record: Record,
}

/// The result of reading the record of one lease.
pub(crate) enum LeaseRead<'q> {
    Found(LeasedRecord<'q>),
    /// The record was deleted, and the message has now left the queue.
    Gone,
    /// The record waits for the bucket. Once the lease is returned, the queue passes over the message until it arrives.
    Withheld,
    Failed(RequestError),
}

/// The result of reading the records of several leases.
pub(crate) struct LeasesRead<'q> {
    pub(crate) found: Vec<LeasedRecord<'q>>,
    /// The leases whose records do not fit or cannot be read now. The caller undoes them.
    pub(crate) rest: Vec<(PartitionId, Grant)>,
}

impl Bodies {
    /// Reads the record of a lease. It fails only if a message without a record cannot be removed from the queue.
    pub(crate) async fn read_lease<'q>(
        self: &Arc<Self>,
        ctx: &RequestContext,
        (activity, queue): (&Arc<Activity>, &'q Definition),
        partition: PartitionId,
        grant: Grant,
    ) -> Result<LeaseRead<'q>, RequestError> {
        let error = match queue.topic(partition.topic) {
            Some(topic) => match self.body_or_withhold(ctx, activity, (topic, partition), grant.offset).await
            {
                Ok(Some(record)) => {
                    return Ok(LeaseRead::Found(LeasedRecord { topic, partition, grant, record }));
                }
                Ok(None) => {
                    let offset = grant.offset;
                    activity
                        .update_partition(ctx.deadline, partition, move |p, now| p.discard(&[offset], now))
                        .await?;
                    return Ok(LeaseRead::Gone);
                }
                Err(error) => error,
            },
            None => RequestError::not_ready(&format!("partition {partition} of the queue is being deleted")),
        };
        Ok(if activity.passes_over(partition, &grant) {
            LeaseRead::Withheld
        } else {
            LeaseRead::Failed(error)
        })
    }

    /// Reads the records of leases in order, as many as fit `max_bytes` and at least one. `overhead` is the size of a message in
    /// the response besides its record. A read error is returned only if no record was found.
    pub(crate) async fn read_leases<'q>(
        self: &Arc<Self>,
        ctx: &RequestContext,
        (activity, queue): (&Arc<Activity>, &'q Definition),
        leases: &[(PartitionId, Grant)],
        (max_bytes, overhead): (usize, fn(&Topic) -> usize),
    ) -> Result<LeasesRead<'q>, RequestError> {
        let (mut found, mut rest, mut bytes) = (Vec::with_capacity(leases.len()), Vec::new(), 0);
        let (mut failed, mut error, mut is_full) = (BTreeSet::new(), None, false);
        for &(partition, grant) in leases {
            // Later messages of a partition must not overtake one that is left out.
            if !is_full && !failed.contains(&partition) {
                match self.read_lease(ctx, (activity, queue), partition, grant).await? {
                    LeaseRead::Found(leased) => {
                        let size = records::size(&leased.record) + overhead(leased.topic);
                        is_full = !found.is_empty() && bytes + size > max_bytes;
                        if !is_full {
                            bytes += size;
                            found.push(leased);
                            continue;
                        }
                    }
                    LeaseRead::Gone => continue,
                    LeaseRead::Withheld => {
                        failed.insert(partition);
                    }
                    LeaseRead::Failed(cause) => {
                        failed.insert(partition);
                        error = Some(cause);
                    }
                }
            }
            rest.push((partition, grant));
        }
        if let Some(average) = bytes.checked_div(found.len()) {
            activity.message_bytes.store(average, Ordering::Relaxed);
        }
        error.filter(|_| found.is_empty()).map_or(Ok(LeasesRead { found, rest }), Err)
    }
}
