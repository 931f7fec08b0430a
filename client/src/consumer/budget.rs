//! The bound on decompressed records that wait for a poll.
//!
//! A fetch of a few kilobytes can decompress to gigabytes. Each response therefore takes a share of the consumer's budget, and is
//! decoded only as far as the share reaches. The rest is fetched again.

use std::sync::Arc;

use tidemill_proto::v1;
use tidemill_record::{BatchHeader, Compression};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::ConsumerConfig;

/// Responses that can have a full share at the same time.
const SHARES: usize = 4;

#[derive(Debug)]
pub(super) struct Budget {
    free: Arc<Semaphore>,
    share: u32,
}

/// What one response may decompress. Dropping it returns it to the budget.
#[derive(Debug, Default)]
pub(super) struct Share {
    /// `None` for a response without compressed batches.
    permit: Option<OwnedSemaphorePermit>,
    used: usize,
}

impl Budget {
    pub(super) fn new(config: &ConsumerConfig) -> Self {
        let bytes = config.max_inflated_bytes.max(config.fetch_bytes as usize).min(Semaphore::MAX_PERMITS);
        let bytes = bytes.max(SHARES);
        Self {
            free: Arc::new(Semaphore::new(bytes)),
            share: u32::try_from(bytes / SHARES).unwrap_or(u32::MAX),
        }
    }

    /// Waits until there is room to decode `response`.
    pub(super) async fn share_for(&self, response: &v1::FetchResponse) -> Share {
        if !response.partitions.iter().flat_map(|p| &p.batches).any(is_compressed) {
            return Share::default();
        }
        // The semaphore is never closed.
        Share { permit: self.free.clone().acquire_many_owned(self.share).await.ok(), used: 0 }
    }
}

impl Share {
    /// Never true before the first batch, so every response makes progress.
    pub(super) fn is_spent(&self) -> bool {
        self.permit.as_ref().is_some_and(|permit| self.used >= permit.num_permits())
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        self.used = self.used.saturating_add(bytes);
    }

    pub(super) fn release_unused(&mut self) {
        if let Some(permit) = &mut self.permit {
            drop(permit.split(permit.num_permits().saturating_sub(self.used)));
        }
    }
}

fn is_compressed(fetched: &v1::FetchedBatch) -> bool {
    let compression = BatchHeader::parse(&fetched.batch).and_then(|header| header.attributes.compression());
    compression.is_ok_and(|c| c != Compression::None)
}
