//! Which partitions this broker owns, and how it acquires and releases them.

pub mod manager;
pub mod marks;
mod open;
mod plan;
mod release;
mod route;
mod sizes;
pub mod table;
mod upkeep;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};

use tidemill_partition_log::LogContext;
use tidemill_runtime::Opaque;
use tokio::sync::Semaphore;

use self::table::OwnedTable;
use crate::{deadline::Deadline, memory::Charge, metadata::Metadata, node::Node};

/// The partitions that this broker owns, and their logs.
pub struct Ownership {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    logs: Opaque<Arc<LogContext>>,
    owned: Opaque<OwnedTable>,
    degraded: Arc<AtomicU32>,
    can_write: AtomicBool,
    size_memos: sizes::SizeMemos,
    figures: upkeep::LogFigures,
    /// Limits the reads of partitions that are being opened.
    metadata_reads: Semaphore,
    /// The memory of the logs, without their records.
    memory: parking_lot::Mutex<Charge>,
}

impl Ownership {
    /// Creates the part, which owns no partition yet.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>, logs: Arc<LogContext>) -> Self {
        Self {
            logs: Opaque::new(logs),
            owned: Opaque::new(OwnedTable::new()),
            degraded: Arc::default(),
            can_write: AtomicBool::new(true),
            memory: node.pools().objects.empty(None).into(),
            size_memos: sizes::SizeMemos::default(),
            figures: upkeep::LogFigures::default(),
            metadata_reads: Semaphore::new(open::MAX_READS),
            node,
            metadata,
        }
    }

    /// The partitions that this broker holds.
    pub fn owned(&self) -> &OwnedTable {
        &self.owned
    }

    /// What all partition logs share.
    pub fn logs(&self) -> &Arc<LogContext> {
        &self.logs
    }

    /// Open ledgers with fewer replicas than configured, updated every second.
    pub fn degraded(&self) -> &Arc<AtomicU32> {
        &self.degraded
    }

    /// False while this broker cannot reach enough bookies, or no other broker. Its renewals report that.
    pub fn can_write(&self) -> bool {
        self.can_write.load(Ordering::Relaxed)
    }

    pub(crate) fn set_can_write(&self, can_write: bool) {
        self.can_write.store(can_write, Ordering::Relaxed);
    }

    /// Waits until `condition` holds for the mirror and the owned partitions. Returns false if the wait ends first.
    pub async fn wait_for_partitions(&self, deadline: Deadline, condition: impl Fn() -> bool) -> bool {
        let mut view = self.metadata.mirror().changed();
        let mut owned = self.owned.subscribe();
        let wait = async {
            loop {
                view.mark_unchanged();
                owned.mark_unchanged();
                if condition() {
                    return true;
                }
                tokio::select! {
                    r = view.changed() => if r.is_err() { return false },
                    r = owned.changed() => if r.is_err() { return false },
                    () = self.node.stopping().cancelled() => return false,
                }
            }
        };
        deadline.bound(wait).await.unwrap_or(false)
    }
}
