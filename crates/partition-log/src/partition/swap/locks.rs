//! One rewrite of a chain at a time, because the swap of the first would void the work of the second.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{Mutex as Turns, OwnedMutexGuard};

use crate::failures::LogId;

/// Only the logs that are being rewritten, or wait for that, have an entry.
#[derive(Default)]
pub(crate) struct ChainLocks(Mutex<BTreeMap<LogId, Arc<Turns<()>>>>);

pub(in crate::partition) struct ChainLock<'a> {
    locks: &'a ChainLocks,
    id: LogId,
    turns: Option<Arc<Turns<()>>>,
    guard: Option<OwnedMutexGuard<()>>,
}

impl ChainLocks {
    /// Callers get the lock in the order of their calls.
    pub(in crate::partition) async fn lock(&self, id: LogId) -> ChainLock<'_> {
        let turns = Arc::clone(self.0.lock().entry(id).or_default());
        let mut lock = ChainLock { locks: self, id, turns: Some(turns.clone()), guard: None };
        lock.guard = Some(turns.lock_owned().await);
        lock
    }

    pub(in crate::partition) fn is_locked(&self, id: LogId) -> bool {
        self.0.lock().contains_key(&id)
    }
}

impl Drop for ChainLock<'_> {
    fn drop(&mut self) {
        (self.guard, self.turns) = (None, None);
        let mut all = self.locks.0.lock();
        if all.get(&self.id).is_some_and(|turns| Arc::strong_count(turns) == 1) {
            all.remove(&self.id);
        }
    }
}
