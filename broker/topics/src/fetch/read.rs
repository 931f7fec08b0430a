//! One round of reads over the partitions of a fetch.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use tidemill_broker_base::deadline::Deadline;
use tidemill_partition_log::{FetchError, Lag, release_removed};
use tidemill_types::PartitionId;

use super::{
    Reads,
    items::Item,
    partition_read::{self, Found, Outcome, Position},
    room::Room,
    rotation::{self, READS_PER_RESPONSE, Rotation},
    share, slow_reads,
};

/// Concurrent reads; catch-up reads wait for bookies.
const CONCURRENCY: usize = 16;
/// Nothing is loaded ahead for a consumer whose response had fewer catch-up bytes. It is nearly done, or wants few records.
const PREPARE_FROM_BYTES: usize = 256 << 10;
/// Reads are prepared for this many responses, because the next one takes more partitions if some of them end.
const PREPARED_RESPONSES: usize = 2;
/// A round lets its thread serve other tasks after it has merged this many batches, which takes about a millisecond.
const YIELD_AFTER_BATCHES: usize = 1_000;
/// How long the other partitions of a fetch wait for a bucket that is not known to be slow.
const BUCKET_GRACE: Duration = Duration::from_millis(150);
/// When a round first checks what its reads are waiting for. The interval doubles up to [`BUCKET_GRACE`].
const FIRST_CHECK: Duration = Duration::from_millis(5);

/// When a round that has found records returns them, although it has not read every partition. With slow bookies it would otherwise
/// run into the deadline of its request, and the client would discard the response and ask for the same records again.
#[derive(Clone, Copy)]
pub(super) struct Cutoff {
    /// No more reads are started.
    start: Deadline,
    /// The running reads are cancelled.
    finish: Deadline,
}

impl Cutoff {
    /// Leaves at least half of the time for the response, which may cross the same slow link.
    pub(super) fn before(deadline: Deadline) -> Self {
        let after =
            |share: u32| deadline.remaining().map_or(Deadline::NONE, |left| Deadline::within(left / share));
        Self { start: after(5), finish: after(2) }
    }
}

/// Reads the partitions that are waiting, beginning with number `start`. With a `rotation`, only some of those that are behind are
/// read. Reads that wait for the bucket are left to run in the background.
pub(super) async fn round(
    reads: &Reads,
    items: &mut [Item],
    start: usize,
    room: &mut Room,
    cutoff: Cutoff,
    rotation: Option<&Rotation>,
    min_bytes: usize,
) {
    let n = items.len();
    let mut order: Vec<usize> = (0..n).map(|i| (start + i) % n).filter(|i| items[*i].is_waiting()).collect();
    if !reads.slow.is_empty() || items.iter().any(|item| item.slow.is_some()) {
        // They come first, or busy partitions would never leave room for them.
        order.retain(|&i| !resume(reads, &mut items[i], room));
    }
    let mut behind = Vec::new();
    order.retain(|&i| {
        let item = &mut items[i];
        let Ok(reading) = &item.state else { return false };
        item.lag = reading.log.lag(item.request.offset);
        let takes_turns = rotation.is_some() && item.lag != Lag::Tail;
        behind.extend(takes_turns.then(|| (reading.log.id(), i)));
        !takes_turns
    });
    let mut round = Round { reads, items, room, cutoff, is_slow: false, merged_here: 0 };
    let Some(rotation) = rotation.filter(|_| !behind.is_empty()) else {
        return round.read_evenly(&order, 0).await;
    };
    rotation.arrange(&mut behind);
    if rotation.is_overdue() {
        round.read_in_turn(&behind, rotation, min_bytes).await;
        round.read_evenly(&order, 0).await;
    } else {
        round.read_evenly(&order, behind.len().min(READS_PER_RESPONSE)).await;
        round.read_in_turn(&behind, rotation, min_bytes).await;
    }
}

struct Round<'a> {
    reads: &'a Reads,
    items: &'a mut [Item],
    room: &'a mut Room,
    cutoff: Cutoff,
    /// A read of this round has been left waiting for the bucket.
    is_slow: bool,
    /// The batches that were merged on this thread since the round last yielded.
    merged_here: usize,
}

impl Round<'_> {
    /// Reads all of `order`. Each gets an even share of what is left, and so many `others` have one too. What a partition does not
    /// use goes to those after it.
    async fn read_evenly(&mut self, order: &[usize], others: usize) {
        let (mut at, mut largest) = (0, 0);
        while at < order.len() {
            let Some(count) = self.at_once(largest) else { break };
            let group = &order[at..order.len().min(at + count)];
            let share = share::next(self.room.left, order.len() - at + others, usize::MAX);
            largest = self.read_group(group, share).await.into_iter().fold(largest, usize::max);
            at += group.len();
        }
    }

    /// Gives the first few of `behind` a full read each, and prepares the reads of the next ones.
    async fn read_in_turn(&mut self, behind: &[(PartitionId, usize)], rotation: &Rotation, min_bytes: usize) {
        let order: Vec<usize> = behind.iter().map(|&(_, i)| i).collect();
        let limit = order.iter().map(|&i| self.items[i].limit()).fold(1, usize::max);
        let (mut at, mut largest, mut bytes, mut left_out) = (0, 0, 0, None);
        while at < order.len() {
            let expected = if largest == 0 { limit } else { largest };
            let missing = if self.room.full { 0 } else { min_bytes.saturating_sub(self.room.stored()) };
            let wanted =
                rotation::reads_for(rotation::response_bytes(limit).saturating_sub(bytes), missing, expected);
            if wanted == 0 {
                break;
            }
            let Some(most) = self.at_once(largest) else { break };
            // Each group would wait for a slow bucket again.
            let wanted = if self.is_slow { most } else { wanted };
            let count = wanted.min(most).min(self.room.left / expected).max(1);
            let group = &order[at..order.len().min(at + count)];
            for size in self.read_group(group, self.room.left / group.len()).await {
                if size > 0 && self.items[order[at]].is_waiting() {
                    // Nothing of it fitted, so it keeps its turn.
                    left_out.get_or_insert(at);
                }
                (at, largest, bytes) = (at + 1, largest.max(size), bytes + size);
            }
        }
        let served = left_out.unwrap_or(at);
        rotation.advance(behind, served);
        if bytes >= PREPARE_FROM_BYTES {
            let next = order[served..].iter().chain(&order[..served]);
            for &i in next.take(CONCURRENCY.min(PREPARED_RESPONSES * served)) {
                self.items[i].prepare_next_read();
            }
        }
    }

    /// How many reads to start next, if the largest so far had this size. `None` means that the response is complete.
    fn at_once(&mut self, largest: usize) -> Option<usize> {
        if self.room.left == 0 && self.room.used > 0 {
            return None;
        }
        // What is read and does not fit is thrown away; behind the tail it is found again while there is memory to keep it.
        let count = share::at_once(self.room.left, largest, CONCURRENCY);
        if count == 0 || (self.room.used > 0 && self.cutoff.start.passed()) {
            self.room.full = true;
            return None;
        }
        Some(count)
    }

    /// Reads up to `share` bytes of each partition at once. Returns the size of each read, or 0 for one that has not finished.
    async fn read_group(&mut self, group: &[usize], share: usize) -> Vec<usize> {
        if self.merged_here >= YIELD_AFTER_BATCHES {
            self.merged_here = 0;
            tokio::task::yield_now().await;
        }
        let mut found = self.wait_for_reads(group, share).await;
        let mut sizes = vec![0; group.len()];
        for (size, &i) in sizes.iter_mut().zip(group) {
            let Some(place) = found.iter().position(|(done, _)| *done == i) else { continue };
            let (item, (_, outcome)) = (&mut self.items[i], found.swap_remove(place));
            if let (Lag::Tail, Ok(found)) = (item.lag, &outcome) {
                self.merged_here += found.savings.batches;
            }
            *size = keep(self.reads, item, outcome, self.room);
        }
        sizes
    }

    /// The reads that finish in time. The others are cancelled, or continue in the background if they wait for the bucket.
    async fn wait_for_reads(&mut self, group: &[usize], share: usize) -> Vec<(usize, Outcome)> {
        let mut pending = FuturesUnordered::new();
        for &i in group {
            let item = &self.items[i];
            let Ok(reading) = &item.state else { continue };
            let read = partition_read::read(&reading.log, item, share.min(item.limit()).max(1));
            pending.push(async move { (i, read.await) });
        }
        let mut found: Vec<(usize, Outcome)> = Vec::with_capacity(group.len());
        let (mut waited, mut interval) = (Duration::ZERO, FIRST_CHECK);
        loop {
            let all = async {
                while let Some(read) = pending.next().await {
                    found.push(read);
                }
            };
            if tokio::time::timeout(interval, all).await.is_ok() {
                break;
            }
            if self.cutoff.finish.passed()
                && (self.room.used > 0 || found.iter().any(|(_, read)| has_records(read)))
            {
                self.room.full = true;
                break;
            }
            (waited, interval) = (waited + interval, BUCKET_GRACE.min(2 * interval));
            if (self.is_slow || waited >= BUCKET_GRACE || self.reads.slow.is_failing())
                && let Some(rest) = waiting_for_bucket(self.reads, self.items, group, &found)
            {
                self.is_slow = true;
                let mut adopted = self.reads.slow.adopt(pending, &rest).unwrap_or_default().into_iter();
                for (i, _) in rest {
                    match adopted.next() {
                        Some(read) => self.items[i].slow = Some(read),
                        None => found.push((i, Err(too_many_reads()))),
                    }
                }
                break;
            }
        }
        found
    }
}

fn has_records(read: &Outcome) -> bool {
    read.as_ref().is_ok_and(|found| !found.read.batches.is_empty())
}

/// The reads of `group` that have not finished, if all of them are waiting for the bucket.
fn waiting_for_bucket(
    reads: &Reads,
    items: &[Item],
    group: &[usize],
    found: &[(usize, Outcome)],
) -> Option<Vec<(usize, Position)>> {
    let position = |&i: &usize| {
        let (item, tier) = (&items[i], &reads.ownership.logs().tier);
        let log = &item.state.as_ref().ok()?.log;
        tier.is_awaited_by(log.id()).then(|| (i, Position::new(log, item)))
    };
    group.iter().filter(|&&i| found.iter().all(|(done, _)| *done != i)).map(position).collect()
}

fn too_many_reads() -> FetchError {
    FetchError::Unavailable("too many reads are waiting for object storage".to_owned())
}

/// Picks up a background read at the item's position. Returns false if the partition has to be read.
fn resume(reads: &Reads, item: &mut Item, room: &mut Room) -> bool {
    let Ok(reading) = &item.state else { return false };
    let (log, offset) = (reading.log.clone(), item.request.offset);
    if item.slow.is_none() {
        item.slow = reads.slow.find(Position::new(&log, item));
    }
    let Some(slow) = &item.slow else { return false };
    if room.used > 0 && (room.full || room.left == 0) {
        return true;
    }
    let Some(outcome) = reads.slow.take(slow) else { return true };
    item.slow = None;
    let Some(mut outcome) = slow_reads::refreshed(outcome, &log, offset) else { return false };
    if let Ok(Found { read, .. }) = &mut outcome {
        // Another fetch may have started it, with a higher limit.
        share::cut(read, item.limit(), true);
    }
    keep(reads, item, outcome, room);
    true
}

/// Adds as much of a read to the response as fits. Returns the size of the read.
fn keep(reads: &Reads, item: &mut Item, outcome: Outcome, room: &mut Room) -> usize {
    let mut bytes = 0;
    let read = outcome.map(|Found { mut read, redriven, savings }| {
        item.redriven = redriven;
        bytes = read.batches.iter().map(|b| b.bytes.len()).sum();
        room.admit(&mut read);
        release_removed(&mut read.batches, bytes);
        if savings.batches > 0 && !read.batches.is_empty() {
            room.saved += savings.bytes;
            reads.node.metrics().fetch_merged_batches.inc_by(savings.batches as u64);
        }
        read
    });
    item.store(reads, read);
    bytes
}
