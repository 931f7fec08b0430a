//! What a lookup by time returns, and what it costs the bookies.

use std::sync::Arc;

use tidemill_partition_log::{ListedOffset, LogState, OffsetSpec, PartitionLog};
use tidemill_types::Offset;

use crate::cluster::{Broker, Cluster, NOW_MS, batch_at};

#[derive(Clone, Copy, Debug)]
enum Ledger {
    Open,
    Closed,
    /// Its owner has crashed, so it has no index.
    Recovered,
}

/// One ledger with an entry for each timestamp, of which the tail cache has nothing.
async fn filled(ledger: Ledger, times: &[i64], value_len: usize) -> (Cluster, Broker, Arc<PartitionLog>) {
    let c = Cluster::with(|c| c.tail_cache_bytes = 0);
    let b = c.broker(1);
    let log = c.serve(&b).await;
    let value = "v".repeat(value_len);
    for ms in times {
        log.produce(vec![batch_at(&[&value], None, *ms)]).await.unwrap();
    }
    match ledger {
        Ledger::Open => return (c, b, log),
        Ledger::Closed => assert_eq!(log.release().await, LogState::Closed),
        Ledger::Recovered => {}
    }
    let b = c.broker(2);
    let log = c.serve(&b).await;
    (c, b, log)
}

/// Compares a lookup with a scan of `times`. Returns its reads and their bytes.
async fn look_up(c: &Cluster, log: &Arc<PartitionLog>, times: &[i64], ms: i64) -> (usize, usize) {
    let before = (c.network.reads(), c.network.sent());
    let found = log.list_offset(OffsetSpec::Timestamp(ms)).await.unwrap();
    let first = (0..).zip(times).find(|(offset, at)| *offset >= log.log_start().0 && **at >= ms);
    assert_eq!(
        found,
        first.map(|(offset, at)| ListedOffset { offset: Offset(offset), timestamp_ms: *at }),
        "{ms}"
    );
    (c.network.reads() - before.0, c.network.sent() - before.1)
}

#[tokio::test(start_paused = true)]
async fn a_lookup_among_small_batches_takes_one_read_if_the_ledger_has_an_index() {
    let times: Vec<i64> = (0..1_200).map(|n| NOW_MS + n / 3).collect();
    for (ledger, max_reads) in [(Ledger::Open, 1), (Ledger::Closed, 1), (Ledger::Recovered, 3)] {
        let (c, _b, log) = filled(ledger, &times, 60).await;
        let (first_reads, _) = look_up(&c, &log, &times, NOW_MS + 200).await;
        assert!(first_reads <= max_reads + 1, "{ledger:?}: {first_reads} reads");
        for ms in (NOW_MS..NOW_MS + 400).step_by(21) {
            let (reads, bytes) = look_up(&c, &log, &times, ms).await;
            assert!(reads <= max_reads && bytes < 32 << 10, "{ledger:?}, {ms}: {reads} reads, {bytes} bytes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_continues_after_a_read_that_ends_at_its_byte_limit() {
    // Three of these batches share a range of the index, and a read ends after two.
    let times: Vec<i64> = (0..12).map(|n| NOW_MS + n).collect();
    let (c, _b, log) = filled(Ledger::Open, &times, 31_000).await;
    for ms in &times {
        let (reads, bytes) = look_up(&c, &log, &times, *ms).await;
        assert!(reads <= 2 && bytes < 128 << 10, "{ms}: {reads} reads, {bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_among_large_batches_reads_only_the_one_that_it_finds() {
    let times: Vec<i64> = (0..12).map(|n| NOW_MS + n * n).collect();
    for ledger in [Ledger::Open, Ledger::Closed] {
        let (c, _b, log) = filled(ledger, &times, 100_000).await;
        look_up(&c, &log, &times, 0).await;
        for ms in &times[1..] {
            let (reads, bytes) = look_up(&c, &log, &times, *ms).await;
            assert!(reads == 1 && bytes < 101_000, "{ledger:?}, {ms}: {reads} reads, {bytes} bytes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn uneven_and_deleted_timestamps_do_not_change_the_result() {
    let mut times: Vec<i64> = (0..900).map(|n| NOW_MS + n * n * n / 1_000 - n * 7_919 % 500).collect();
    times[300] = NOW_MS + 500_000;
    for ledger in [Ledger::Open, Ledger::Closed, Ledger::Recovered] {
        let (c, _b, log) = filled(ledger, &times, 150).await;
        for log_start in [0, 200, 301] {
            if log_start > 0 {
                log.delete_records(Offset(log_start), crate::permit()).await.unwrap();
            }
            for ms in times.iter().step_by(37).chain(&[0, NOW_MS + 500_000, NOW_MS + 500_001]) {
                let (reads, _) = look_up(&c, &log, &times, *ms).await;
                assert!(reads <= 16, "{ledger:?}, {ms}: {reads} reads");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_of_cached_records_asks_no_bookie() {
    let c = Cluster::with(|c| c.tail_cache_bytes = 1 << 20);
    let b = c.broker(1);
    let log = c.serve(&b).await;
    let times = [5, 9, 7, 12].map(|n| NOW_MS + n);
    for ms in times {
        log.produce(vec![batch_at(&["v"], None, ms)]).await.unwrap();
    }
    for ms in times {
        assert_eq!(look_up(&c, &log, &times, ms).await, (0, 0));
    }
}
