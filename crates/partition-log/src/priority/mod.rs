//! Gives writes priority over catch-up reads and uploads, which compete with them for CPU, network and the bookies' disks.

mod limiter;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) use self::limiter::Background;
use self::limiter::Limiter;

/// The timer's resolution. A shorter wait is added to the next one.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// Shared by all partitions of a broker. Internal topics take no part: their writes are not timed, and their reads never wait.
#[derive(Debug)]
pub(crate) struct WritePriority {
    origin: Instant,
    limiter: Mutex<Limiter>,
}

/// Times a write until it is dropped.
#[derive(Debug)]
pub(crate) struct WriteTimer {
    priority: Arc<WritePriority>,
    began: Instant,
    bytes: u32,
}

impl WritePriority {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { origin: Instant::now(), limiter: Mutex::new(Limiter::new()) })
    }

    pub(crate) fn time_write(self: &Arc<Self>, bytes: u32) -> WriteTimer {
        WriteTimer { priority: self.clone(), began: Instant::now(), bytes }
    }

    /// Counts `bytes` that background work has just read, and waits until it may continue.
    pub(crate) async fn yield_to_writes(&self, work: Background, bytes: usize) {
        let wait = self.limiter.lock().delay(self.origin.elapsed(), work, bytes as u64);
        if wait >= MIN_WAIT {
            tokio::time::sleep(wait).await;
        }
    }
}

impl Drop for WriteTimer {
    fn drop(&mut self) {
        let end = Instant::now();
        let now = end.saturating_duration_since(self.priority.origin);
        let latency = end.saturating_duration_since(self.began);
        self.priority.limiter.lock().written(now, latency, u64::from(self.bytes));
    }
}
