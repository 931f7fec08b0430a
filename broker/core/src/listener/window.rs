//! Keeps waiting messages from filling their connection's flow-control window, which heartbeats and commits need too.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tidemill_broker_base::memory::{Charge, Holder, Pool};
use tidemill_runtime::defaults::{CONNECTION_WINDOW, STREAM_WINDOW};

/// The part of the window that waiting messages may fill.
const ROOM: u64 = CONNECTION_WINDOW as u64 / 4 * 3;

/// The bytes that the waiting calls of one connection can leave unread.
#[derive(Clone)]
pub(super) struct Window {
    used: Arc<AtomicU64>,
    pool: Pool,
    holder: Holder,
}

/// One call's share, returned on drop.
pub(super) struct Share {
    used: Arc<AtomicU64>,
    memory: Charge,
}

impl Window {
    /// What waits in it is charged to `holder` in `pool`.
    pub(super) fn new(pool: Pool, holder: Holder) -> Self {
        Self { used: Arc::default(), pool, holder }
    }

    /// Returns `None` if the window or the broker's memory has no room for `bytes` more.
    pub(super) fn share(&self, bytes: u64) -> Option<Share> {
        let bytes = bytes.min(STREAM_WINDOW.into());
        let add = |used: u64| Some(used + bytes).filter(|sum| *sum <= ROOM);
        let memory = self.pool.try_charge(Some(&self.holder), usize::try_from(bytes).ok()?)?;
        self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Share { used: self.used.clone(), memory })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.used.fetch_sub(self.memory.bytes() as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_one_call_may_wait_but_together_they_leave_room() {
        let window = Window::new(Pool::fixed(1 << 30), Holder::default());
        let first = window.share(u64::MAX).unwrap();
        assert!(window.share(u64::MAX).is_none());
        assert!(window.share(1 << 20).is_some());
        drop(first);
        assert!(window.share(u64::MAX).is_some());
    }

    #[test]
    fn the_waiting_calls_of_all_connections_share_a_pool() {
        let pool = Pool::fixed(3 << 20);
        let [first, second] = [(); 2].map(|()| Window::new(pool.clone(), Holder::default()));
        let waiting = first.share(2 << 20).unwrap();
        assert!(second.share(2 << 20).is_none());
        drop(waiting);
        assert!(second.share(2 << 20).is_some());
    }
}
