//! Limits how many reads use each disk at once. Reads that all start together all finish late, when their callers may have left.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bulk reads per disk. Each keeps the disk busy with several requests of its own.
const BULK_READS: usize = 4;
/// Small reads per disk. They have their own turns, so a fence, a search or a takeover does not wait for a replay.
const SMALL_READS: usize = 32;

#[derive(Debug)]
struct Disk {
    bulk: Arc<Semaphore>,
    small: Arc<Semaphore>,
}

/// The turns of all disks of a bookie.
#[derive(Debug)]
pub(crate) struct ReadTurns(Vec<Disk>);

impl ReadTurns {
    pub(crate) fn new(disks: usize) -> Self {
        let turns = |count| Arc::new(Semaphore::new(count));
        Self((0..disks).map(|_| Disk { bulk: turns(BULK_READS), small: turns(SMALL_READS) }).collect())
    }

    /// Waits for a turn, in order of arrival. A read that needs no disk gets `None` at once.
    pub(super) async fn wait(&self, disk: Option<usize>, is_bulk: bool) -> Option<OwnedSemaphorePermit> {
        let disk = self.0.get(disk?)?;
        let turns = if is_bulk { &disk.bulk } else { &disk.small };
        turns.clone().acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test]
    async fn bulk_reads_wait_in_order_and_delay_neither_small_reads_nor_other_disks() {
        let turns = ReadTurns::new(2);
        let at_once = |disk, is_bulk| turns.wait(Some(disk), is_bulk).now_or_never().flatten();
        let mut running: Vec<_> = std::iter::from_fn(|| at_once(0, true)).collect();
        assert_eq!(running.len(), BULK_READS);
        assert!(at_once(0, false).is_some() && at_once(1, true).is_some());

        let [mut gone, mut second, mut third] = [(); 3].map(|()| Box::pin(turns.wait(Some(0), true)));
        assert!(poll!(&mut gone).is_pending() && poll!(&mut second).is_pending());
        drop(gone);
        running.pop();
        assert!(poll!(&mut third).is_pending());
        assert!(second.await.is_some());
    }
}
