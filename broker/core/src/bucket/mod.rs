//! The broker's side of the bucket: opening it, restoring from it, its health and its catalog. Partition logs upload and read
//! the ledgers themselves.

mod catalog;
pub(crate) mod cleaner;
mod fence;
mod guard;
pub(crate) mod monitor;
pub(crate) mod open;
mod progress;
pub(crate) mod recovery;
pub(crate) mod restore;
mod takeover;
#[cfg(test)]
mod tests;
mod tiers;
mod unchanged;

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use tidemill_broker_base::{
    common::Common, metadata::Metadata, node::Node, ownership::Ownership, routing::Router,
};
use tidemill_broker_topics::groups::Groups;
use tidemill_offload::{BlockCache, CatalogKey, Store};
use tidemill_types::{GroupName, LedgerId, restore::RestoreRecord};

/// The cluster's object store, if it offloads or was restored.
pub(crate) struct Bucket {
    pub(crate) store: Store,
    pub(crate) cache: BlockCache,
    /// It does not change while a broker runs.
    pub(crate) record: RestoreRecord,
    /// The groups whose restored offsets were not stored yet when the bucket was opened.
    pub(crate) pending_groups: BTreeSet<GroupName>,
    /// The ledgers whose loss was accepted in a restore.
    lost_ledgers: Arc<BTreeSet<LedgerId>>,
    /// `None` if the cluster has no prefix of its own.
    fence: Option<Arc<fence::Fence>>,
    point_requests: recovery::Requests,
    health: Mutex<Health>,
    /// Held while a catalog is written.
    writing: tokio::sync::Mutex<()>,
}

/// The result of the latest check.
#[derive(Clone, Default)]
struct Health {
    checked: bool,
    problem: Option<Problem>,
    catalog: Option<CatalogKey>,
    recovery: progress::Progress,
    unchanged: unchanged::Unchanged,
}

impl Health {
    /// The latest time at which the newest catalog is known to have been up to date, in ms.
    fn catalog_ms(&self) -> Option<i64> {
        self.catalog.map(|key| self.unchanged.confirmed_catalog.time_of(key.created_ms))
    }
}

#[derive(Clone, PartialEq, Eq)]
struct Problem {
    reason: tidemill_broker_base::api::HealthReason,
    message: String,
}

/// Watches the cluster's bucket, writes its catalog and reports where records are stored.
pub struct Offload {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    groups: Arc<Groups>,
    bucket: Option<Bucket>,
}

impl Offload {
    pub(crate) fn new(
        Common { node, metadata, ownership, router }: Common,
        groups: Arc<Groups>,
        bucket: Option<Bucket>,
    ) -> Self {
        Self { bucket, node, metadata, ownership, router, groups }
    }
}
