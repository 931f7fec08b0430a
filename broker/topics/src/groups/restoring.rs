//! The groups that wait for their offsets after a restore.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tidemill_broker_base::error::RequestError;
use tidemill_types::GroupName;

/// Groups whose restored offsets are not stored yet. They are not served, or their members would start without offsets.
pub struct Restoring(Mutex<BTreeSet<GroupName>>);

impl Restoring {
    pub(super) fn new(groups: BTreeSet<GroupName>) -> Self {
        Self(Mutex::new(groups))
    }

    /// Fails while a group's restored offsets, or a queue's restored state, are not stored yet.
    pub fn check(&self, group: &GroupName) -> Result<(), RequestError> {
        if self.0.lock().contains(group) {
            return Err(RequestError::not_ready("the group's position is being restored"));
        }
        Ok(())
    }

    /// Whether any group still waits for its restored offsets.
    pub fn is_pending(&self) -> bool {
        !self.0.lock().is_empty()
    }

    /// Replaces the set of groups that wait for their restored offsets.
    pub fn set(&self, groups: BTreeSet<GroupName>) {
        *self.0.lock() = groups;
    }
}
