//! Share groups, as Kafka clients know them. A share group is a queue that reads the topics that its members subscribe to.
//!
//! ```text
//! the group's coordinator    members, in memory only; adds topics to the queue
//! any broker                 acquire, settle, offsets ──call──> the queue's coordinator
//! ```
//!
//! Every member may read every partition, so membership decides nothing about delivery, and a new coordinator learns it from
//! the next heartbeats. A lease stores the attempt that got it, and the attempt names the member and its session.

mod config;
mod holder;
mod members;
mod offsets;
mod records;
mod roster;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidemill_queue::SettleError;
use tidemill_types::{GroupName, PartitionId};

use super::{
    Queues,
    activity::Activity,
    wire::{self, QueueOperation, Response},
};
use crate::{
    access::RequestContext,
    api::{AcquireRequest, AcquiredBatch, ShareHolder, ShareOffset, ShareSettlements},
    error::RequestError,
};

pub(super) use self::roster::Roster;

/// Sent between brokers, so only append variants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ShareOperation {
    /// Fix where the queue starts in each partition.
    Open,
    Acquire(AcquireRequest),
    Settle(ShareHolder, Vec<ShareSettlements>),
    Release(ShareHolder),
    Offsets,
    Reset(Vec<(PartitionId, u64)>),
}

/// Sent between brokers, so only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ShareResponse {
    Done,
    Acquired(Vec<AcquiredBatch>),
    Settled(Vec<Result<(), SettleError>>),
    Offsets(Vec<ShareOffset>),
}

impl Queues {
    async fn call_share(
        self: &Arc<Self>,
        ctx: &RequestContext,
        group: &GroupName,
        operation: ShareOperation,
    ) -> Result<ShareResponse, RequestError> {
        match self.call_queue(ctx, group, QueueOperation::Share(operation)).await? {
            Response::Share(response) => Ok(response),
            _ => Err(wire::unexpected()),
        }
    }

    /// Runs an operation at the queue's coordinator.
    pub(super) async fn execute_share(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        operation: ShareOperation,
    ) -> Result<Response, RequestError> {
        let response = match operation {
            ShareOperation::Open => self.open_partitions(ctx, activity).await,
            ShareOperation::Acquire(request) => self.lease_records(ctx, activity, request).await,
            ShareOperation::Settle(holder, items) => self.settle_records(ctx, activity, holder, items).await,
            ShareOperation::Release(holder) => self.release_records(ctx, activity, holder).await,
            ShareOperation::Offsets => self.read_progress(ctx, activity).await,
            ShareOperation::Reset(starts) => self.reopen_partitions(ctx, activity, starts).await,
        };
        response.map(Response::Share)
    }
}
