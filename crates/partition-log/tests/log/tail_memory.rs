//! The heap that the tail cache really holds.

use allocation_counter::measure;

use crate::cluster::{Cluster, produce, settle};

const BUDGET: u32 = 256 << 10;

/// The heap that a log holds after single records of `len` bytes have filled a cache of [`BUDGET`].
fn heap_after_writes(tail_cache_bytes: u32, len: usize) -> i64 {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let _entered = runtime.enter();
    let cluster = Cluster::with(|config| config.tail_cache_bytes = tail_cache_bytes.into());
    let broker = cluster.broker(1);
    let (log, value) = (runtime.block_on(cluster.serve(&broker)), "v".repeat(len));
    let counted = measure(|| {
        runtime.block_on(async {
            for _ in 0..2 * BUDGET as usize / (len + 400) {
                produce(&log, &value).await;
            }
            settle().await;
        });
        // These bookies share their buffers with the cache.
        let ledger = log.describe().open_ledger.unwrap();
        cluster.network.bookies.iter().for_each(|bookie| bookie.collect(ledger));
    });
    // The system allocator adds about 16 bytes to each block.
    counted.bytes_current + 16 * counted.count_current
}

#[test]
fn the_tail_cache_stays_near_its_budget() {
    for len in [1, 100, 4_000] {
        let percent = 100 * (heap_after_writes(BUDGET, len) - heap_after_writes(0, len)) / i64::from(BUDGET);
        assert!((60..=130).contains(&percent), "{percent}% of the budget with records of {len} bytes");
    }
}
