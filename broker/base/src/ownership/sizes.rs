//! The sizes of the partitions that this broker serves.

use std::collections::HashMap;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tidemill_partition_log::{LogState, SizeMemo, StoredBytes};
use tidemill_types::PartitionId;

use super::Ownership;
use crate::deadline::Deadline;

/// Reads of the quorum at once. After a restart every partition needs one, and they must not crowd out the takeovers.
const CONCURRENCY: usize = 64;

/// What the last measurement learned from the quorum.
pub(super) type SizeMemos = Mutex<HashMap<PartitionId, SizeMemo>>;

impl Ownership {
    /// The size of each partition that this broker serves. The quorum is asked only about those whose chain of ledgers has changed
    /// since the last call. A partition is left out if that does not succeed by the deadline.
    pub fn partition_sizes(&self, deadline: Deadline) -> BoxFuture<'_, Vec<(PartitionId, StoredBytes)>> {
        Box::pin(async move {
            let (mut sizes, mut changed) = (Vec::new(), Vec::new());
            {
                let mut memos = self.size_memos.lock();
                memos.retain(|id, _| self.owned.log(*id).is_some());
                for log in self.owned.logs().into_iter().filter(|log| log.state() == LogState::Serving) {
                    match log.known_size(memos.get(&log.id())) {
                        Some(size) => sizes.push((log.id(), size)),
                        None => changed.push(log),
                    }
                }
            }
            let mut measured = Vec::new();
            for logs in changed.chunks(CONCURRENCY) {
                if deadline.passed() {
                    break;
                }
                let mut reads = Vec::new();
                for log in logs {
                    reads.push(deadline.bound(log.measure_size()));
                }
                let results = join_all(reads).await;
                measured.extend(results);
            }
            let mut memos = self.size_memos.lock();
            for (log, result) in changed.iter().zip(measured) {
                let Ok(Ok((size, memo))) = result else { continue };
                sizes.push((log.id(), size));
                memos.extend(memo.map(|memo| (log.id(), memo)));
            }
            sizes
        })
    }
}
