//! Reads messages at a queue's coordinator.

mod cache;
pub(super) mod chunk;
pub(super) mod leases;
pub(super) mod offloaded;
pub(super) mod read;
pub(super) mod storage;

use std::sync::Arc;

use tidemill_broker_base::{ownership::Ownership, routing::Router};
use tidemill_broker_topics::fetch::Reads;
use tidemill_types::PartitionId;

use self::cache::BodyCache;
use super::{base::Base, machines::Machines};

/// Reads the records of messages, and caches them for their delivery.
pub(super) struct Bodies {
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    reads: Arc<Reads>,
    machines: Arc<Machines>,
    cache: BodyCache,
}

impl Bodies {
    pub(super) fn new(base: &Base, machines: Arc<Machines>) -> Self {
        Self {
            cache: BodyCache::new(base.node.pools().body_cache.clone()),
            ownership: base.ownership.clone(),
            router: base.router.clone(),
            reads: base.reads.clone(),
            machines,
        }
    }

    /// Drops the cached records of the partitions that were deleted.
    pub(super) fn sweep(&self, exists: impl Fn(PartitionId) -> bool) {
        self.cache.sweep(exists);
    }

    /// Drops the cached records of a partition before `log_start`.
    pub(super) fn forget(&self, id: PartitionId, log_start: u64) {
        self.cache.forget(id, log_start);
    }
}
