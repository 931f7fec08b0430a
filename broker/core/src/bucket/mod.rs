//! The broker's side of the bucket: opening it, restoring from it, its health and its catalog. Partition logs upload and read
//! the ledgers themselves.

mod catalog;
pub(crate) mod cleaner;
pub(crate) mod config;
mod guard;
mod metrics;
pub(crate) mod monitor;
pub(crate) mod open;
pub(crate) mod restore;
mod tiers;

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tidemill_offload::{BlockCache, CatalogKey, Store};
use tidemill_types::{GroupName, restore::RestoreRecord};

pub(crate) use self::metrics::BucketMetrics;

/// The cluster's object store, if it offloads or was restored.
pub(crate) struct Bucket {
    pub(crate) store: Store,
    pub(crate) cache: BlockCache,
    /// It does not change while a broker runs.
    pub(crate) record: RestoreRecord,
    /// Groups whose restored offsets are not stored yet. They are not served, or their members would start without offsets.
    pub(crate) pending_groups: Mutex<BTreeSet<GroupName>>,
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
}

#[derive(Clone, PartialEq, Eq)]
struct Problem {
    reason: &'static str,
    message: String,
}
