//! C4: keeps the ledgers of a recovery point as they are until it is saved.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Tier;

/// The end of each hold, by the ID that its holder chose.
#[derive(Default)]
pub(super) struct Holds(Mutex<BTreeMap<u64, Instant>>);

impl Tier {
    /// Postpones compactions, manifests and deletions on acknowledgement in offloaded topics, for at most `time`.
    pub fn hold_history(&self, id: u64, time: Duration) {
        let (mut holds, now) = (self.holds.0.lock(), Instant::now());
        holds.retain(|_, until| *until > now);
        holds.insert(id, now + time);
    }

    /// Ends a hold.
    pub fn release_history(&self, id: u64) {
        self.holds.0.lock().remove(&id);
    }

    /// Whether a hold applies. None does while a bookie is short of space, because freeing it comes first.
    #[must_use]
    pub fn holds_history(&self) -> bool {
        let is_held = self.holds.0.lock().values().any(|until| *until > Instant::now());
        is_held && self.writable().is_some_and(|bucket| self.full_bookies(&bucket.config).is_empty())
    }
}
