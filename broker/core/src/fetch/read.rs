//! One round of reads over the partitions of a fetch.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use tidemill_partition_log::{FetchError, release_removed};

use super::{
    Reads,
    items::Item,
    merge::merge,
    redriven::remove_redriven,
    room::Room,
    share,
    slow_reads::{self, Outcome, Position},
};
use crate::deadline::Deadline;

/// Concurrent reads; catch-up reads wait for bookies.
const CONCURRENCY: usize = 16;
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

/// Reads every partition that is waiting, beginning with number `start`. Each gets an even share of what is left; what one
/// does not use goes to those after it. Reads that wait for the bucket are left to run in the background.
pub(super) async fn round(reads: &Reads, items: &mut [Item], start: usize, room: &mut Room, cutoff: Cutoff) {
    let n = items.len();
    let mut order: Vec<usize> = (0..n).map(|i| (start + i) % n).filter(|i| items[*i].is_waiting()).collect();
    if !reads.slow.is_empty() || items.iter().any(|item| item.slow.is_some()) {
        // They come first, or busy partitions would never leave room for them.
        order.retain(|&i| !resume(reads, &mut items[i], room));
    }
    let (mut at, mut largest, mut is_slow) = (0, 0, false);
    while at < order.len() && (room.left > 0 || room.used == 0) {
        // What is read and does not fit is thrown away; behind the tail it is found again while there is memory to keep it.
        let count = share::at_once(room.left, largest, CONCURRENCY);
        if count == 0 || (room.used > 0 && cutoff.start.passed()) {
            room.full = true;
            break;
        }
        let group = &order[at..order.len().min(at + count)];
        let share = share::next(room.left, order.len() - at, usize::MAX);
        let mut pending = FuturesUnordered::new();
        for &i in group {
            let Ok(r) = &items[i].state else { continue };
            let (log, offset, max) =
                (r.log.clone(), items[i].request.offset, share.min(items[i].limit()).max(1));
            let isolation = items[i].isolation;
            pending.push(async move { (i, log.read_with(offset, max, isolation).await) });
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
            if cutoff.finish.passed() && (room.used > 0 || found.iter().any(|(_, read)| has_records(read))) {
                room.full = true;
                break;
            }
            (waited, interval) = (waited + interval, BUCKET_GRACE.min(2 * interval));
            if (is_slow || waited >= BUCKET_GRACE || reads.slow.is_failing())
                && let Some(rest) = waiting_for_bucket(reads, items, group, &found)
            {
                is_slow = true;
                let mut adopted = reads.slow.adopt(pending, &rest).unwrap_or_default().into_iter();
                for (i, _) in rest {
                    match adopted.next() {
                        Some(read) => items[i].slow = Some(read),
                        None => found.push((i, Err(too_many_reads()))),
                    }
                }
                break;
            }
        }
        found.sort_unstable_by_key(|(i, _)| (i + n - start) % n);
        for (i, read) in found {
            largest = largest.max(keep(reads, &mut items[i], read, room));
        }
        at += group.len();
    }
}

fn has_records(read: &Outcome) -> bool {
    read.as_ref().is_ok_and(|read| !read.batches.is_empty())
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
        tier.is_awaited_by(log.id()).then(|| (i, Position::new(log, item.request.offset, item.isolation)))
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
        item.slow = reads.slow.find(Position::new(&log, offset, item.isolation));
    }
    let Some(slow) = &item.slow else { return false };
    if room.used > 0 && (room.full || room.left == 0) {
        return true;
    }
    let Some(outcome) = reads.slow.take(slow) else { return true };
    item.slow = None;
    let Some(mut outcome) = slow_reads::refreshed(outcome, &log, offset) else { return false };
    if let Ok(read) = &mut outcome {
        // Another fetch may have started it, with a higher limit.
        share::cut(read, item.limit(), true);
    }
    keep(reads, item, outcome, room);
    true
}

/// Adds as much of a read to the response as fits. Returns the size of the read.
fn keep(reads: &Reads, item: &mut Item, mut outcome: Outcome, room: &mut Room) -> usize {
    let mut bytes = 0;
    if let Ok(read) = &mut outcome {
        if item.hides_redriven {
            item.redriven = remove_redriven(&mut read.batches);
        }
        bytes = read.batches.iter().map(|b| b.bytes.len()).sum();
        room.admit(read);
        release_removed(&mut read.batches, bytes);
        if item.merges_batches {
            room.saved += merge(reads, &mut read.batches);
        }
    }
    item.store(reads, outcome);
    bytes
}
