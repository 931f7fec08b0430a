//! What readers behind the tail cost the bookies.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_partition_log::{GapKind, Lag, LogState, PartitionLog};
use tidemill_types::{EntryId, ErrorCode, Offset};
use tokio::time::sleep;

use crate::cluster::{Broker, Cluster, batch, produce};

const ENTRIES: i64 = 200;

/// Entries of a kilobyte and more, in a closed ledger, of which the tail cache has nothing.
async fn filled(catch_up_bytes: usize) -> (Cluster, Broker, Arc<PartitionLog>) {
    let c = Cluster::with(|c| {
        c.tail_cache_bytes = 0;
        c.read_ahead_bytes = 32 << 10;
        c.catch_up_bytes = catch_up_bytes;
    });
    let b = c.broker(1);
    let log = c.serve(&b).await;
    let value = "v".repeat(1_000);
    for _ in 0..ENTRIES {
        produce(&log, &value).await;
    }
    assert_eq!(log.release().await, LogState::Closed);
    let b = c.broker(2);
    let log = c.serve(&b).await;
    (c, b, log)
}

/// Reads everything in answers of which the broker cuts off the end; bytes that the reader kept, and that the bookies sent for it.
async fn cut_answers(c: &Cluster, log: &Arc<PartitionLog>) -> (usize, usize) {
    let before = c.network.sent();
    let (mut at, mut kept) = (Offset(0), 0);
    while at < Offset(ENTRIES) {
        let batches = log.read(at, 10_000).await.unwrap().batches;
        assert_eq!(batches[0].base_offset, at);
        let keep = batches.len().div_ceil(3);
        kept += batches[..keep].iter().map(|b| b.bytes.len()).sum::<usize>();
        at = Offset(at.0 + i64::try_from(keep).unwrap());
    }
    (kept, c.network.sent() - before)
}

#[tokio::test(start_paused = true)]
async fn bookies_send_what_a_reader_gets_once_though_its_answers_are_cut() {
    let (c, _b, log) = filled(1 << 20).await;
    let (kept, sent) = cut_answers(&c, &log).await;
    assert!(sent * 2 <= kept * 3, "{sent} bytes were read for {kept}");
}

#[tokio::test(start_paused = true)]
async fn without_memory_nothing_is_kept_and_everything_is_still_read() {
    let (c, _b, log) = filled(0).await;
    let (kept, sent) = cut_answers(&c, &log).await;
    assert!(sent >= kept * 2, "{sent} bytes were read for {kept}: they were kept without a permit");
}

#[tokio::test(start_paused = true)]
async fn what_was_handed_out_is_there_until_the_reader_asks_from_behind_it() {
    let (c, _b, log) = filled(1 << 20).await;
    let first = log.read(Offset(10), 10_000).await.unwrap().batches;
    assert!(first.len() > 5);
    let sent = c.network.sent();
    // Twice the same place, then in the middle of what came.
    assert_eq!(log.read(Offset(10), 10_000).await.unwrap().batches, first);
    let rest = log.read(Offset(13), 3_000).await.unwrap().batches;
    assert_eq!(rest[..2], first[3..5]);
    assert_eq!(c.network.sent(), sent, "asked again");
    // What stands before is done with.
    assert_eq!(log.read(Offset(10), 10_000).await.unwrap().batches, first);
    assert!(c.network.sent() > sent);
}

#[tokio::test(start_paused = true)]
async fn two_readers_close_to_each_other_keep_what_is_theirs() {
    let (c, _b, log) = filled(1 << 20).await;
    let before = c.network.sent();
    let (mut ahead, mut behind, mut bytes) = (Offset(7), Offset(0), 0);
    while behind < Offset(ENTRIES) {
        for at in [&mut ahead, &mut behind] {
            if *at < Offset(ENTRIES) {
                let r = log.read(*at, 5_000).await.unwrap();
                bytes += r.batches.iter().map(|b| b.bytes.len()).sum::<usize>();
                *at = r.next_offset;
            }
        }
    }
    let sent = c.network.sent() - before;
    assert!(sent * 2 <= bytes * 3, "{sent} bytes were read for {bytes}");
}

/// A reader that is at the tail, or gone, leaves its memory to others.
#[tokio::test(start_paused = true)]
async fn what_nobody_comes_back_for_is_dropped() {
    let (c, b, log) = filled(40 << 10).await;
    log.produce(vec![batch(&["open"], None)]).await.unwrap();
    log.read(Offset(0), 1_000).await.unwrap();
    let sent = c.network.sent();
    log.read(Offset(1), 1_000).await.unwrap();
    assert_eq!(c.network.sent(), sent);
    b.tick(&log, Duration::from_secs(31));
    log.read(Offset(2), 1_000).await.unwrap();
    assert!(c.network.sent() > sent);
}

/// What the first readers read ahead does not take the memory in which the last ones keep what was cut off their answers.
#[tokio::test(start_paused = true)]
async fn many_readers_at_once_share_the_memory() {
    // Enough for two whole read-aheads.
    let (c, _b, log) = filled(64 << 10).await;
    let before = c.network.sent();
    let readers = 6;
    let mut at: Vec<i64> = (0..readers).map(|i| i * ENTRIES / readers).collect();
    let mut kept = 0;
    for _ in 0..10 {
        for at in &mut at {
            let batches = log.read(Offset(*at), 5_000).await.unwrap().batches;
            let keep = batches.len().div_ceil(3);
            kept += batches[..keep].iter().map(|b| b.bytes.len()).sum::<usize>();
            *at += i64::try_from(keep).unwrap();
        }
    }
    let sent = c.network.sent() - before;
    assert!(sent <= kept * 2, "{sent} bytes were read for {kept}");
}

/// 32 readers fetch in turn, and keep `kept` of the three batches of each response. Returns the header reads, all reads and the
/// bytes read for the 64 fetches after the first ones.
async fn read_in_turn(kept: usize) -> (usize, usize, usize) {
    let (c, _b, log) = filled(1 << 20).await;
    let mut offsets: Vec<i64> = (0..32).map(|i| i * 5).collect();
    let mut round = async || {
        for at in &mut offsets {
            let batches = log.read(Offset(*at), 4_000).await.unwrap().batches;
            let bases: Vec<i64> = batches.iter().map(|b| b.base_offset.0).collect();
            assert_eq!(bases, [*at, *at + 1, *at + 2]);
            *at = bases[kept - 1] + 1;
        }
        (c.network.header_reads(), c.network.reads(), c.network.sent())
    };
    let first = round().await;
    round().await;
    let last = round().await;
    (last.0 - first.0, last.1 - first.1, last.2 - first.2)
}

#[tokio::test(start_paused = true)]
async fn many_readers_search_only_for_their_first_fetch() {
    let (header_reads, reads, bytes) = read_in_turn(3).await;
    assert_eq!((header_reads, reads), (0, 64), "{bytes} bytes");
    assert!(bytes < 64 * 5_000, "{bytes} bytes");
}

#[tokio::test(start_paused = true)]
async fn many_readers_do_not_search_after_truncated_responses() {
    let (header_reads, reads, _) = read_in_turn(2).await;
    assert_eq!((header_reads, reads), (0, 64));
}

#[tokio::test(start_paused = true)]
async fn the_next_stretch_is_fetched_meanwhile_only_for_who_reads_on() {
    let (c, _b, log) = filled(1 << 20).await;
    let (start, mut at, mut stretches) = (c.network.sent(), Offset(0), Vec::new());
    for _ in 0..3 {
        let read = log.read(at, 32 << 10).await.unwrap();
        assert_eq!(read.batches[0].base_offset, at);
        // With what passed the limit.
        at = log.read(at, 64 << 10).await.unwrap().next_offset;
        // The clock is paused: it moves when all tasks wait.
        sleep(Duration::from_millis(100)).await;
        stretches.push((c.network.sent() - start + (16 << 10)) / (32 << 10));
    }
    assert_eq!(stretches, [1, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_is_only_read_is_not_idle() {
    let (c, b, log) = filled(1 << 20).await;
    assert_eq!(log.describe().open_ledger, None);
    log.read(Offset(0), 1_000).await.unwrap();
    let sent = c.network.sent();
    b.tick(&log, Duration::from_secs(1));
    log.read(Offset(1), 1_000).await.unwrap();
    assert_eq!(c.network.sent(), sent);
}

#[tokio::test(start_paused = true)]
async fn the_beginning_of_a_ledger_is_not_searched_for() {
    let (c, _b, log) = filled(1 << 20).await;
    let before = c.network.reads();
    assert_eq!(log.read(Offset(0), 1_000).await.unwrap().batches[0].base_offset, Offset(0));
    assert_eq!(c.network.reads() - before, 1);
}

#[tokio::test(start_paused = true)]
async fn a_lost_state_entry_hides_no_record() {
    let (c, _b, log) = filled(1 << 20).await;
    let ledger = c.quorum.view(c.partition).ledgers[0].clone();
    let holders = c.network.bookies.iter().filter(|b| b.entries(ledger.id) > 0);
    holders.for_each(|b| b.forget(ledger.id, EntryId::FIRST));
    assert_eq!(log.read(Offset(0), 1_000).await.unwrap().batches[0].base_offset, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_read_whose_ledger_keeps_being_replaced_is_retryable_and_not_trimmed() {
    let (_c, b, log) = filled(1 << 20).await;
    b.meta.ledgers_vanish.store(true, Ordering::SeqCst);
    assert_eq!(log.read(Offset(50), 1).await.unwrap_err().code(), ErrorCode::NotReady);
    b.meta.ledgers_vanish.store(false, Ordering::SeqCst);
    assert_eq!(log.read(Offset(50), 1).await.unwrap().batches[0].base_offset, Offset(50));
}

/// Prepares a read and lets its load finish. The clock is paused: it moves when all tasks wait.
async fn prepare(log: &Arc<PartitionLog>, offset: Offset) {
    log.prepare_read(offset, 32 << 10, false);
    sleep(Duration::from_millis(100)).await;
}

#[tokio::test(start_paused = true)]
async fn a_prepared_read_does_not_go_to_the_bookies() {
    let (c, _b, log) = filled(1 << 20).await;
    for start in [0, 120] {
        let (before, mut at, mut bytes) = (c.network.sent(), Offset(start), 0);
        for _ in 0..2 {
            prepare(&log, at).await;
            let reads = c.network.reads();
            let read = log.read(at, 64 << 10).await.unwrap();
            assert_eq!((read.batches[0].base_offset, c.network.reads()), (at, reads));
            bytes += read.batches.iter().map(|b| b.bytes.len()).sum::<usize>();
            at = read.next_offset;
        }
        let sent = c.network.sent() - before;
        assert!(sent * 2 <= bytes * 3, "{sent} bytes were read for {bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_its_preparation_instead_of_repeating_it() {
    let (c, _b, log) = filled(1 << 20).await;
    let before = c.network.reads();
    log.prepare_read(Offset(0), 32 << 10, false);
    log.prepare_read(Offset(0), 32 << 10, false);
    log.read(Offset(0), 32 << 10).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert_eq!(c.network.reads() - before, 1);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_prepared_while_memory_is_short() {
    let (c, _b, log) = filled(64 << 10).await;
    let before = c.network.reads();
    prepare(&log, Offset(0)).await;
    assert_eq!(c.network.reads(), before);
}

#[tokio::test(start_paused = true)]
async fn returned_runs_do_not_stop_the_read_ahead() {
    // Reading ahead needs 512 KiB to be free.
    let (c, _b, log) = filled(560 << 10).await;
    for start in [0, 40, 80] {
        log.read(Offset(start), 32 << 10).await.unwrap();
        // With what passed the limit.
        log.read(Offset(start), 64 << 10).await.unwrap();
    }
    prepare(&log, Offset(150)).await;
    let reads = c.network.reads();
    assert_eq!(log.read(Offset(150), 32 << 10).await.unwrap().batches[0].base_offset, Offset(150));
    assert_eq!(c.network.reads(), reads);
}

#[tokio::test(start_paused = true)]
async fn a_reader_continues_without_a_search_after_its_returned_run_was_evicted() {
    for is_truncated in [false, true] {
        // Room for one run.
        let (c, _b, log) = filled(30 << 10).await;
        log.read(Offset(10), 20_000).await.unwrap();
        let end = log.read(Offset(10), 30_000).await.unwrap().next_offset;
        log.read(Offset(100), 20_000).await.unwrap();
        let (at, searches, reads) =
            (if is_truncated { Offset(15) } else { end }, c.network.header_reads(), c.network.reads());
        assert_eq!(log.read(at, 20_000).await.unwrap().batches[0].base_offset, at);
        assert_eq!((c.network.header_reads(), c.network.reads()), (searches, reads + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn prepared_records_are_not_served_after_a_seek_a_deletion_or_a_release() {
    let (_c, _b, log) = filled(1 << 20).await;
    prepare(&log, Offset(0)).await;
    assert_eq!(log.read(Offset(100), 1).await.unwrap().batches[0].base_offset, Offset(100));

    assert_eq!(log.delete_records(Offset(5), crate::permit()).await.unwrap(), Offset(5));
    let read = log.read(Offset(0), 32 << 10).await.unwrap();
    assert_eq!((read.gap.unwrap().kind, read.batches[0].base_offset), (GapKind::Trimmed, Offset(5)));

    prepare(&log, Offset(150)).await;
    assert_eq!(log.release().await, LogState::Closed);
    assert_eq!(log.read(Offset(150), 32 << 10).await.unwrap_err().code(), ErrorCode::NotOwner);
}

#[tokio::test(start_paused = true)]
async fn a_reader_is_behind_if_its_records_are_many_or_not_cached() {
    let c = Cluster::with(|c| c.tail_cache_bytes = 1 << 20);
    let b = c.broker(1);
    let log = c.serve(&b).await;
    for _ in 0..300 {
        produce(&log, "v").await;
    }
    assert_eq!([0, 200, 300].map(|offset| log.lag(Offset(offset))), [Lag::Cached, Lag::Tail, Lag::Tail]);
    let (_c, _b, log) = filled(1 << 20).await;
    assert_eq!([ENTRIES - 1, ENTRIES].map(|offset| log.lag(Offset(offset))), [Lag::Stored, Lag::Tail]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_is_behind_if_more_than_a_mebibyte_follows_its_entry() {
    let c = Cluster::with(|c| c.tail_cache_bytes = 32 << 20);
    let b = c.broker(1);
    let (log, value) = (c.serve(&b).await, "v".repeat(200_000));
    for _ in 0..8 {
        produce(&log, &value).await;
    }
    assert_eq!([1, 2, 7].map(|offset| log.lag(Offset(offset))), [Lag::Cached, Lag::Tail, Lag::Tail]);
}
