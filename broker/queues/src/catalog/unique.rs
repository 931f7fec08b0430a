//! Generates IDs that are unique in the cluster.

use std::sync::atomic::Ordering;

use tidemill_queue::stable_hash;

use super::Catalog;

impl Catalog {
    /// A number that no other request in the cluster gets, and that is not 0.
    pub(crate) fn unique_number(&self) -> u64 {
        stable_hash(self.unique_id().as_bytes()).max(1)
    }

    /// Text that no other request in the cluster has.
    pub(crate) fn unique_id(&self) -> String {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        format!("{}/{}/{number}", self.node.member(), self.node.now_ms())
    }
}
