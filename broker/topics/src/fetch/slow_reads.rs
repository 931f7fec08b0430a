//! Reads that wait for the bucket continue in the background, so that their fetch can return the records of other partitions.
//! The same fetch, or a later one at the same offset, picks up the result.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tidemill_broker_base::memory::{Charge, Pool};
use tidemill_partition_log::{FetchError, PartitionLog, ReadResult};
use tidemill_types::Offset;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::partition_read::{Found, Outcome, Position};

/// The most reads that run in the background or wait to be picked up.
const MAX_READS: usize = 4_096;
/// A download gives up after 30 seconds, and a read may need several.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// A result waits at least this long for the next fetch.
const KEEP: Duration = Duration::from_secs(10);
/// How long after a failed read the bucket is expected to be slow.
const SUSPECT_FOR: Duration = Duration::from_secs(60);

/// A read in the background.
#[derive(Clone)]
pub(super) struct SlowRead {
    position: Position,
    number: u64,
    outcome: watch::Receiver<Option<(Outcome, Charge)>>,
}

impl SlowRead {
    /// Resolves once [`SlowReads::take`] returns its outcome.
    pub(super) async fn finished(&self) {
        let mut outcome = self.outcome.clone();
        let _has_outcome = outcome.wait_for(Option::is_some).await.is_ok();
    }
}

#[derive(Default)]
struct Table {
    reads: HashMap<Position, SlowRead>,
    next_number: u64,
    failed_at: Option<Instant>,
}

pub(super) struct SlowReads {
    table: Mutex<Table>,
    /// For the results that wait to be picked up.
    memory: Pool,
}

impl SlowReads {
    pub(super) fn new(memory: Pool) -> Arc<Self> {
        Arc::new(Self { table: Mutex::default(), memory })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table.lock().reads.is_empty()
    }

    /// Whether a read has failed recently.
    pub(super) fn is_failing(&self) -> bool {
        self.table.lock().failed_at.is_some_and(|at| at.elapsed() < SUSPECT_FOR)
    }

    pub(super) fn find(&self, position: Position) -> Option<SlowRead> {
        self.table.lock().reads.get(&position).cloned()
    }

    /// The outcome of a read, unless it is still running. No later fetch finds it.
    pub(super) fn take(&self, read: &SlowRead) -> Option<Outcome> {
        let has_ended = read.outcome.has_changed().is_err();
        let outcome = read.outcome.borrow().as_ref().map(|(outcome, _)| outcome.clone());
        let cancelled = || Err(FetchError::Unavailable("the read was cancelled".to_owned()));
        let outcome = outcome.or_else(|| has_ended.then(cancelled))?;
        self.forget(read.position, read.number);
        Some(outcome)
    }

    /// Continues `reads` in the background. Each returns the index that it has in `positions`. The result is in the order of
    /// `positions`, or `None` if there are too many reads already.
    pub(super) fn adopt<F>(
        self: &Arc<Self>,
        mut reads: FuturesUnordered<F>,
        positions: &[(usize, Position)],
    ) -> Option<Vec<SlowRead>>
    where
        F: Future<Output = (usize, Outcome)> + Send + 'static,
    {
        let (mut adopted, mut running, mut entries) = (Vec::new(), Vec::new(), Vec::new());
        {
            let mut table = self.table.lock();
            if table.reads.len() + positions.len() > MAX_READS {
                return None;
            }
            for &(index, position) in positions {
                table.next_number += 1;
                let (number, (sender, outcome)) = (table.next_number, watch::channel(None));
                let read = SlowRead { position, number, outcome };
                table.reads.insert(position, read.clone());
                adopted.push(read);
                running.push(Running { index, position, number, sender });
                entries.push((position, number));
            }
        }
        let this = self.clone();
        tokio::spawn(async move {
            let all = async {
                while let Some((index, outcome)) = reads.next().await {
                    if let Some(at) = running.iter().position(|read| read.index == index) {
                        this.finish(&running.swap_remove(at), outcome);
                    }
                }
            };
            if timeout(READ_TIMEOUT, all).await.is_err() {
                for read in running {
                    this.finish(&read, Err(no_response()));
                }
            }
            drop(reads);
            sleep(KEEP).await;
            for (position, number) in entries {
                this.forget(position, number);
            }
        });
        Some(adopted)
    }

    fn finish(&self, read: &Running, outcome: Outcome) {
        let bytes =
            outcome.as_ref().map_or(0, |found| found.read.batches.iter().map(|b| b.bytes.len()).sum());
        let mut charge = self.memory.empty(None);
        if !charge.try_resize(bytes) {
            // Only the fetches that are waiting get it. A later one reads it again, usually from a cache.
            self.forget(read.position, read.number);
        }
        if matches!(outcome, Err(FetchError::Unavailable(_))) {
            self.table.lock().failed_at = Some(Instant::now());
        }
        read.sender.send_replace(Some((outcome, charge)));
    }

    fn forget(&self, position: Position, number: u64) {
        let mut table = self.table.lock();
        if table.reads.get(&position).is_some_and(|read| read.number == number) {
            table.reads.remove(&position);
        }
    }
}

/// The background task's end of a [`SlowRead`].
struct Running {
    index: usize,
    position: Position,
    number: u64,
    sender: watch::Sender<Option<(Outcome, Charge)>>,
}

pub(super) fn no_response() -> FetchError {
    FetchError::Unavailable("the records are in object storage, which has not responded in time".to_owned())
}

/// An earlier read's outcome as of now, or `None` if it may no longer be true: records were deleted since, or it describes the
/// end of the log.
pub(super) fn refreshed(outcome: Outcome, log: &PartitionLog, offset: Offset) -> Option<Outcome> {
    let (log_start, high_watermark) = (log.log_start(), log.high_watermark());
    match outcome {
        Ok(Found { read, .. }) if read.next_offset <= offset || log_start > read.log_start.max(offset) => {
            None
        }
        Ok(found) => {
            Some(Ok(Found { read: ReadResult { high_watermark, log_start, ..found.read }, ..found }))
        }
        Err(FetchError::OutOfRange { .. }) => None,
        Err(error) => Some(Err(error)),
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::api::Isolation;
    use tidemill_partition_log::StoredBatch;
    use tidemill_types::{Epoch, PartitionId, TopicId};

    use super::*;
    use crate::fetch::merge::Savings;

    const POSITION: Position = Position {
        partition: PartitionId { topic: TopicId(1), index: 0 },
        epoch: Epoch(1),
        offset: Offset(0),
        isolation: Isolation::ReadCommitted,
        hides_redriven: true,
        recipient: None,
        merges_batches: true,
    };

    /// Starts a read that finds 100 bytes after so many seconds.
    fn start(reads: &Arc<SlowReads>, position: Position, seconds: u64) -> Option<SlowRead> {
        let read = async move {
            sleep(Duration::from_secs(seconds)).await;
            let batch = StoredBatch { base_offset: Offset(0), append_time_ms: 0, bytes: vec![0; 100].into() };
            let (log_start, end) = (Offset(0), Offset(1));
            let batches = vec![batch];
            let read = ReadResult { batches, high_watermark: end, log_start, next_offset: end, gap: None };
            (7, Ok(Found { read, redriven: Vec::new(), savings: Savings::default() }))
        };
        reads.adopt(std::iter::once(read).collect(), &[(7, position)])?.pop()
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_fetch_picks_up_the_result_once() {
        let reads = SlowReads::new(Pool::fixed(1 << 20));
        start(&reads, POSITION, 5).unwrap();
        let read = reads.find(POSITION).unwrap();
        assert_eq!(reads.take(&read), None);
        read.finished().await;
        assert_eq!(reads.take(&read).unwrap().unwrap().read.next_offset, Offset(1));
        assert!(reads.is_empty() && !reads.is_failing());
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_that_needs_the_stored_batches_does_not_find_the_read_of_another() {
        let reads = SlowReads::new(Pool::fixed(1 << 20));
        start(&reads, POSITION, 5).unwrap().finished().await;
        assert!(reads.find(Position { merges_batches: false, ..POSITION }).is_none());
        assert!(reads.find(Position { hides_redriven: false, ..POSITION }).is_none());
        assert!(reads.find(Position { recipient: Some(7), ..POSITION }).is_none());
        assert!(reads.find(POSITION).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_bucket_becomes_an_error_that_is_forgotten_if_nobody_asks() {
        let reads = SlowReads::new(Pool::fixed(1 << 20));
        let read = start(&reads, POSITION, 3_600).unwrap();
        read.finished().await;
        assert!(reads.is_failing() && !reads.is_empty());
        sleep(2 * KEEP).await;
        assert!(reads.is_empty());
        assert_eq!(reads.take(&read), Some(Err(no_response())));
    }

    #[tokio::test(start_paused = true)]
    async fn without_memory_only_a_waiting_fetch_gets_the_result() {
        let reads = SlowReads::new(Pool::fixed(150));
        let other = Position { offset: Offset(9), ..POSITION };
        start(&reads, POSITION, 1).unwrap();
        let second = start(&reads, other, 2).unwrap();
        second.finished().await;
        assert!(reads.find(POSITION).is_some() && reads.find(other).is_none());
        assert_eq!(reads.take(&second).unwrap().unwrap().read.batches.len(), 1);
    }
}
