//! The timeout of a read from each source. It grows while reads time out, so that a slow source or link can finish one.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use tidemill_ledger::BookieInfo;
use tidemill_types::BookieId;

const SHORTEST: Duration = Duration::from_secs(10);
const LONGEST: Duration = Duration::from_secs(320);
/// A source counts as slow for this long after a slow read.
const REMEMBERED: Duration = Duration::from_mins(5);

/// Shared by all repairs of a bookie, so that a repair that starts again does not repeat the timeouts.
#[derive(Debug, Default)]
pub(super) struct Timeouts(Mutex<HashMap<BookieId, (Duration, tokio::time::Instant)>>);

impl Timeouts {
    /// The sources that a new repair should ask last.
    pub(super) fn slow(&self) -> Vec<BookieId> {
        let all = self.0.lock();
        let mut slow: Vec<_> =
            all.iter().filter(|(_, (_, at))| at.elapsed() < REMEMBERED).map(|(id, _)| *id).collect();
        slow.sort_unstable();
        slow
    }

    /// Waits for a read. Returns `None` if it times out. A source without a session is probably down, and gets no extra time.
    pub(super) async fn run<T>(&self, source: &BookieInfo, read: impl Future<Output = T>) -> Option<T> {
        let timeout = self
            .0
            .lock()
            .get(&source.id)
            .map(|(timeout, _)| *timeout)
            .filter(|_| source.live)
            .unwrap_or(SHORTEST);
        let start = tokio::time::Instant::now();
        let result = tokio::time::timeout(timeout, read).await.ok();
        let next = (2 * start.elapsed()).max(timeout / 2).min(LONGEST);
        if next > SHORTEST {
            self.0.lock().insert(source.id, (next, tokio::time::Instant::now()));
        } else {
            self.0.lock().remove(&source.id);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{BookieState, Endpoint, Incarnation, MemberId};
    use tokio::time::sleep;
    use uuid::Uuid;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_source_times_out_only_until_its_speed_is_known() {
        let timeouts = Timeouts::default();
        let source = BookieInfo {
            id: MemberId(Uuid::from_u128(1)),
            incarnation: Incarnation(1),
            endpoint: Endpoint { host: "h".into(), port: 1 },
            zone: String::new(),
            node: String::new(),
            state: BookieState::Rw,
            limbo_count: 0,
            restarting: false,
            live: true,
            free_bytes: 0,
        };
        let mut finished = Vec::new();
        for seconds in [35, 35, 35, 35, 1, 1, 1, 35] {
            finished.push(timeouts.run(&source, sleep(Duration::from_secs(seconds))).await.is_some());
        }
        assert_eq!(finished, [false, false, true, true, true, true, true, false]);
        let down = BookieInfo { live: false, ..source };
        assert!(timeouts.run(&down, sleep(Duration::from_secs(15))).await.is_none());
    }
}
