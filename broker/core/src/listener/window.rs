//! Keeps waiting messages from filling their connection's flow-control window, which heartbeats and commits need too.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tidemill_runtime::defaults::{CONNECTION_WINDOW, STREAM_WINDOW};

/// The part of the window that waiting messages may fill.
const ROOM: u64 = CONNECTION_WINDOW as u64 / 4 * 3;

/// The bytes that the waiting calls of one connection can leave unread.
#[derive(Clone, Default)]
pub(super) struct Window(Arc<AtomicU64>);

/// One call's share, returned on drop.
pub(super) struct Share(Window, u64);

impl Window {
    /// Returns `None` if there is no room for `bytes` more.
    pub(super) fn share(&self, bytes: u64) -> Option<Share> {
        let bytes = bytes.min(STREAM_WINDOW.into());
        let add = |used: u64| Some(used + bytes).filter(|sum| *sum <= ROOM);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok().map(|_| Share(self.clone(), bytes))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_one_call_may_wait_but_together_they_leave_room() {
        let window = Window::default();
        let first = window.share(u64::MAX).unwrap();
        assert!(window.share(u64::MAX).is_none());
        assert!(window.share(1 << 20).is_some());
        drop(first);
        assert!(window.share(u64::MAX).is_some());
    }
}
