//! Bookies that keep their connections and finish no work (R28).

use std::time::Duration;

use tidemill_ledger::{LedgerMeta, Recovered};
use tidemill_types::{Entry, EntryId, Replication};
use tokio::time::{Instant, sleep, timeout};

use super::{
    fake::Cluster,
    writing::{append, until},
};

/// On the paused clock.
const MINUTE: Duration = Duration::from_secs(60);

/// The number of bookies on which a new ledger could be placed.
fn candidates(c: &Cluster, copies: u8) -> usize {
    let table = c.meta.bookies().borrow().clone();
    c.client.without_stalled(table, Replication { copies, ack_quorum: 2 }).iter().filter(|b| b.live).count()
}

#[tokio::test(start_paused = true)]
async fn r28_hung_bookies_are_replaced_within_a_minute() {
    for (copies, hung) in [(2, 1), (3, 2)] {
        let c = Cluster::new(5);
        let w = c.client.open_writer(c.create(1, copies, 2));
        append(&w, 1).await;
        c.bookies[..hung].iter().for_each(|b| b.stall());
        timeout(MINUTE, append(&w, 1)).await.unwrap();
        let ensemble = w.record().fragments.pop().unwrap().ensemble;
        assert!(c.bookies[..hung].iter().all(|b| !ensemble.contains(&b.id)), "{ensemble:?}");
        assert_eq!(candidates(&c, copies), 5 - hung);
    }
}

#[tokio::test(start_paused = true)]
async fn r28_nobody_is_replaced_while_all_bookies_hang() {
    let c = Cluster::new(5);
    let w = c.client.open_writer(c.create(1, 3, 2));
    append(&w, 1).await;
    until("all acknowledgements", || c.client.backlog() == 0).await;
    c.bookies.iter().for_each(|b| b.stall());
    let written = w.append(b"e", &[]).unwrap();
    sleep(10 * MINUTE).await;
    assert_eq!(c.client.overdue_bookies().len(), 3);
    for bookie in &c.bookies {
        bookie.release().await;
        sleep(Duration::from_secs(4)).await;
    }
    written.await.unwrap();
    assert!(c.meta.commands.lock().is_empty() && c.client.stalled_bookies().is_empty());
}

#[tokio::test(start_paused = true)]
async fn r28_a_slow_bookie_is_replaced_only_by_a_spare_that_keeps_the_spread() {
    // The node and the zone of the spare. The slow bookie is at `a`, and the other member at `b`.
    for (node, zone, is_replaced) in
        [("c", "a", true), ("c", "c", true), ("c", "b", false), ("b", "a", false)]
    {
        let c = Cluster::new(3);
        c.meta.edit_table(|table| {
            for (bookie, (node, zone)) in table.iter_mut().zip([("a", "a"), ("b", "b"), (node, zone)]) {
                (bookie.node, bookie.zone) = (node.to_owned(), zone.to_owned());
            }
        });
        let (w, ids) = (c.client.open_writer(c.create(1, 2, 2)), [0, 1, 2].map(|n| c.bookies[n].id));
        c.bookies[0].delay_adds(Duration::from_secs(1));
        let end = Instant::now() + MINUTE * 3 / 4;
        while Instant::now() < end {
            append(&w, 1).await;
            sleep(Duration::from_millis(100)).await;
        }
        let slow: Vec<_> =
            c.client.slow_bookies().iter().map(|slow| (slow.bookie, slow.is_avoided)).collect();
        assert_eq!(slow, [(ids[0], is_replaced)]);
        let (expected, record) = ([ids[if is_replaced { 2 } else { 0 }], ids[1]], w.record());
        assert_eq!(record.last_fragment().unwrap().ensemble, expected);
        let table = c.meta.bookies().borrow().clone();
        assert_eq!(c.client.without_slow(&table, record.partition.topic, 2, ids[..2].to_vec()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_bookie_stays_out_until_some_time_after_its_disk_returns() {
    let c = Cluster::new(4);
    let w = c.client.open_writer(c.create(1, 3, 2));
    append(&w, 1).await;
    c.bookies[0].stall();
    append(&w, 1).await;
    until("the change", || w.record().fragments.len() == 2).await;
    sleep(10 * MINUTE).await;
    assert_eq!(c.client.stalled_bookies(), [c.bookies[0].id]);
    c.bookies[0].release().await;
    until("the end of the stall", || c.client.stalled_bookies().is_empty()).await;
    assert_eq!(
        [3, 4].map(|copies| candidates(&c, copies)),
        [3, 4],
        "it is used if a replica would be missing"
    );
    until("its return", || candidates(&c, 3) == 4).await;
    assert_eq!(c.meta.commands.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn two_of_two_take_a_recently_stalled_spare_during_a_restart() {
    let c = Cluster::new(3);
    let w = c.client.open_writer(c.create(1, 2, 2));
    append(&w, 1).await;
    c.bookies[0].stall();
    timeout(MINUTE, append(&w, 1)).await.unwrap();
    c.bookies[0].release().await;
    until("the end of the stall", || c.client.stalled_bookies().is_empty()).await;
    c.meta.edit_table(|t| t[1].restarting = true);
    c.bookies[1].cut();
    timeout(Duration::from_secs(7), append(&w, 1)).await.unwrap();
    assert_eq!(candidates(&c, 2), 2, "it is still avoided");
    assert!(w.record().fragments.pop().unwrap().ensemble.contains(&c.bookies[0].id));
}

#[tokio::test(start_paused = true)]
async fn a_recovery_replaces_a_bookie_whose_syncs_hang_while_it_serves_reads() {
    for (is_known, limit) in [(true, Duration::from_secs(3)), (false, Duration::from_secs(21))] {
        let c = Cluster::new(3);
        let record = c.create(1, 2, 2);
        let entry = Entry::encode(record.id, EntryId(0), EntryId::NONE, 0, b"e", &[]).unwrap();
        c.bookies[..2].iter().for_each(|b| b.put(&entry));
        // Ledger 1 is read from this bookie first.
        c.bookies[1].hang_recovery_adds();
        c.meta.edit_table(|table| table[1].live = !is_known);
        let reader = c.client.reader_up_to(record.clone(), EntryId(0));
        let reads = tokio::spawn(async move {
            while reader.read(EntryId(0)).await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        });
        let recovered = timeout(limit, c.client.recover(record.id)).await.unwrap().unwrap();
        let Recovered::Decided(end) = recovered else { panic!("closed") };
        assert_eq!(end.close.fragments[0].ensemble, [0, 2].map(|n| c.bookies[n].id));
        reads.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn reads_stop_waiting_for_a_bookie_whose_reads_hang() {
    let c = Cluster::new(3);
    let record = c.create(1, 3, 2);
    let entry = Entry::encode(record.id, EntryId(0), EntryId::NONE, 0, b"e", &[]).unwrap();
    c.bookies.iter().for_each(|b| b.put(&entry));
    // Ledger 1 is read from this bookie first, and each read that waits for it makes the next one wait longer.
    c.bookies[1].delay_reads(10 * MINUTE);
    let reader = c.client.reader_up_to(record, EntryId(0));
    for _ in 0..2_000 {
        let start = Instant::now();
        reader.read(EntryId(0)).await.unwrap();
        if start.elapsed().is_zero() {
            return;
        }
    }
    panic!("every read has waited");
}
