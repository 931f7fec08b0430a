//! Tells whether a slow read is waiting for the bucket, so that callers can serve other records meanwhile.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_ledger::MetaError;
use tidemill_types::{Offset, PartitionId};

use super::{Tier, TierStatus};

/// The number of running reads from the bucket, by partition.
#[derive(Default)]
pub(super) struct Waits(Mutex<BTreeMap<PartitionId, usize>>);

/// Counts a read until it is dropped.
pub(super) struct Wait<'a>(&'a Waits, PartitionId);

impl Waits {
    pub(super) fn begin(&self, partition: PartitionId) -> Wait<'_> {
        *self.0.lock().entry(partition).or_default() += 1;
        Wait(self, partition)
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        if let Some(count) = counts.remove(&self.1).filter(|count| *count > 1) {
            counts.insert(self.1, count - 1);
        }
    }
}

impl Tier {
    /// Whether any read of the partition is waiting for the bucket at this moment.
    #[must_use]
    pub fn is_awaited_by(&self, partition: PartitionId) -> bool {
        self.waits.0.lock().contains_key(&partition)
    }

    /// The offset before which the records of a partition are only in the bucket. `None` if there are no such records, or this
    /// broker has no bucket. Any broker can ask.
    ///
    /// # Errors
    /// The metadata quorum is unavailable.
    pub fn bucket_only_end(
        &self,
        partition: PartitionId,
    ) -> BoxFuture<'_, Result<Option<Offset>, MetaError>> {
        Box::pin(async move {
            if self.bucket.is_none() {
                return Ok(None);
            }
            let Some((view, tier)) = self.read(partition).await? else { return Ok(None) };
            let end = TierStatus::of(&view, &tier, 0).local_start;
            Ok((end > view.partition.log_start).then_some(end))
        })
    }
}
