//! One read of one partition, with all the work that grows with its batches. A catch-up read does it on the bulk threads.

use std::{ops::Range, sync::Arc};

use tidemill_broker_base::api::Isolation;
use tidemill_partition_log::{FetchError, Lag, PartitionLog, ReadResult};
use tidemill_runtime::bulk;
use tidemill_types::{Epoch, Offset, PartitionId};

use super::{
    items::Item,
    merge::{Savings, merge},
    redriven::remove_redriven,
};

/// What a read was asked for. Its result may serve another fetch only if all of this is equal: a mirror, for example, must never
/// get merged batches.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Position {
    pub(super) partition: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) offset: Offset,
    pub(super) isolation: Isolation,
    pub(super) hides_redriven: bool,
    pub(super) recipient: Option<u64>,
    pub(super) merges_batches: bool,
}

impl Position {
    pub(super) fn new(log: &PartitionLog, item: &Item) -> Self {
        Self {
            partition: log.id(),
            epoch: log.epoch(),
            offset: item.request.offset,
            isolation: item.isolation,
            hides_redriven: item.hides_redriven,
            recipient: item.recipient,
            merges_batches: item.merges_batches,
        }
    }
}

/// The batches of a read as its consumer gets them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) read: ReadResult,
    /// The offsets of the redriven messages that were removed.
    pub(super) redriven: Vec<Range<Offset>>,
    pub(super) savings: Savings,
}

pub(super) type Outcome = Result<Found, FetchError>;

/// Reads about `max_bytes` at the item's position.
pub(super) fn read(
    log: &Arc<PartitionLog>,
    item: &Item,
    max_bytes: usize,
) -> impl Future<Output = Outcome> + Send + use<> {
    let reading = read_here(log.clone(), Position::new(log, item), max_bytes);
    // Cached batches cost almost nothing unless they are merged.
    let is_bulk = item.lag == Lag::Stored || (item.lag == Lag::Cached && item.merges_batches);
    async move { if is_bulk { bulk::run(reading).await } else { reading.await } }
}

async fn read_here(log: Arc<PartitionLog>, position: Position, max_bytes: usize) -> Outcome {
    let Position { offset, isolation, hides_redriven, recipient, merges_batches, .. } = position;
    let mut read = if merges_batches {
        log.read_merged(offset, max_bytes, isolation).await?
    } else {
        log.read_with(offset, max_bytes, isolation).await?
    };
    let redriven = if hides_redriven { remove_redriven(&mut read.batches, recipient) } else { Vec::new() };
    let savings = if merges_batches { merge(&mut read.batches) } else { Savings::default() };
    Ok(Found { read, redriven, savings })
}
