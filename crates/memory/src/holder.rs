//! Who holds memory, and whether its client makes progress.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A client that makes no progress for this long is disconnected if others wait for its memory.
pub const STALL_LIMIT: Duration = Duration::from_secs(5);
/// Fewer bytes are not progress, so that heartbeats and pings do not hide a stall.
const PROGRESS_BYTES: usize = 1 << 10;

/// Which way the data of a connection moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client.
    Inbound,
    /// To the client.
    Outbound,
}

/// A connection, or anything else whose charges are limited together. Clones are the same holder.
#[derive(Clone, Debug)]
pub struct Holder(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    id: u64,
    disconnected: CancellationToken,
    progress: Mutex<[Progress; 2]>,
}

#[derive(Debug, Default)]
struct Progress {
    at: Option<Instant>,
    bytes_since: usize,
}

impl Default for Holder {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        Self(Arc::new(Inner { id, disconnected: CancellationToken::new(), progress: Mutex::default() }))
    }
}

impl Holder {
    pub(crate) fn id(&self) -> u64 {
        self.0.id
    }

    /// Cancelled when the connection must be closed.
    #[must_use]
    pub fn disconnected(&self) -> &CancellationToken {
        &self.0.disconnected
    }

    /// Records that its socket has transferred `bytes`.
    pub fn transferred(&self, direction: Direction, bytes: usize) {
        let progress = &mut self.0.progress.lock()[direction as usize];
        progress.bytes_since += bytes;
        if progress.bytes_since >= PROGRESS_BYTES {
            *progress = Progress { at: Some(Instant::now()), bytes_since: 0 };
        }
    }

    /// Records progress that the socket does not show, such as an acknowledgement. The kernel buffers megabytes, so a slow
    /// reader can work for long before the socket accepts more.
    pub fn progressed(&self, direction: Direction) {
        self.transferred(direction, PROGRESS_BYTES);
    }

    /// When its client last made progress, if it ever has.
    #[must_use]
    pub fn last_progress(&self, direction: Direction) -> Option<Instant> {
        self.0.progress.lock()[direction as usize].at
    }
}
