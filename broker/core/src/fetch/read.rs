//! One round of reads over the partitions of a fetch.

use futures::{StreamExt, stream::FuturesOrdered};

use super::{Reads, items::Item, redriven::is_redriven, room::Room, share};

/// Concurrent reads; catch-up reads wait for bookies.
const CONCURRENCY: usize = 16;

/// Reads every partition that is waiting, beginning with number `start`. Each gets an even share of what is left; what one
/// does not use goes to those after it.
pub(super) async fn round(reads: &Reads, items: &mut [Item], start: usize, room: &mut Room) {
    let n = items.len();
    let order: Vec<usize> = (0..n).map(|i| (start + i) % n).filter(|i| items[*i].is_waiting()).collect();
    let (mut at, mut largest) = (0, 0);
    while at < order.len() && (room.left > 0 || room.used == 0) {
        // What is read and does not fit is thrown away; behind the tail it is found again while there is memory to keep it.
        let count = share::at_once(room.left, largest, CONCURRENCY);
        if count == 0 {
            room.full = true;
            break;
        }
        let group = &order[at..order.len().min(at + count)];
        let share = share::next(room.left, order.len() - at, usize::MAX);
        let mut pending = FuturesOrdered::new();
        for &i in group {
            let Ok(r) = &items[i].state else { continue };
            let (log, offset, max) =
                (r.log.clone(), items[i].request.offset, share.min(items[i].limit()).max(1));
            let isolation = items[i].isolation;
            pending.push_back(async move { (i, log.read_with(offset, max, isolation).await) });
        }
        let found: Vec<_> = pending.collect().await;
        for (i, read) in found {
            let hides_redriven = items[i].hides_redriven;
            let read = read.map(|mut r| {
                if hides_redriven {
                    r.batches.retain(|batch| !is_redriven(batch));
                }
                largest = largest.max(r.batches.iter().map(|b| b.bytes.len()).sum());
                room.admit(&reads.memory.responses().budget, &mut r);
                r
            });
            items[i].store(reads, read);
        }
        at += group.len();
    }
}
