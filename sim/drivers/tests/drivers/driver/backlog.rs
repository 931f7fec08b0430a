//! Slow, stopped and retired bookies, and what the client keeps for them (R28).

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use tidemill_ledger::{AppendHandle, LedgerWriter};
use tidemill_types::BookieState;
use tokio::time::sleep;

use super::{fake::Cluster, writing::until};

const LIMIT: u64 = 10_000;
const ENTRY_BYTES: u64 = 1_000;

fn cluster(bookies: u8) -> Cluster {
    Cluster::with(bookies, |config| config.max_backlog = LIMIT)
}

fn add(w: &LedgerWriter) -> AppendHandle {
    w.append(b"e", &[Bytes::from(vec![0; ENTRY_BYTES as usize])]).unwrap()
}

/// Adds entries one at a time, a millisecond apart on the paused clock, and checks the limit after each.
async fn write(c: &Cluster, w: &LedgerWriter, entries: usize) {
    for _ in 0..entries {
        add(w).await.unwrap();
        sleep(Duration::from_millis(1)).await;
        assert!(c.client.backlog() <= LIMIT, "{} bytes", c.client.backlog());
    }
}

#[tokio::test(start_paused = true)]
async fn equally_slow_bookies_cause_no_ensemble_change() {
    let c = cluster(4);
    let w = c.client.open_writer(c.create(1, 3, 2));
    write(&c, &w, 1).await;
    c.bookies.iter().for_each(|b| b.delay_adds(Duration::from_millis(100)));
    let handles: Vec<AppendHandle> = (0..100).map(|_| add(&w)).collect();
    assert!(w.in_flight_bytes() > 10 * LIMIT);
    try_join_all(handles).await.unwrap();
    until("all replicas", || c.bookies[..3].iter().all(|b| b.holds(w.ledger()).len() == 101)).await;
    assert!(c.meta.commands.lock().is_empty());
    assert_eq!(c.bookies.iter().map(|b| b.counts().0).collect::<Vec<_>>(), [101, 101, 101, 0]);
}

#[tokio::test(start_paused = true)]
async fn one_stopped_bookie_is_replaced_at_the_limit() {
    let c = cluster(4);
    let w = c.client.open_writer(c.create(1, 3, 2));
    write(&c, &w, 1).await;
    c.bookies[1].pause();
    write(&c, &w, 9).await;
    assert!(c.client.backlog() > 9 * ENTRY_BYTES && c.meta.commands.lock().is_empty());
    write(&c, &w, 1).await;
    assert_eq!(w.record().fragments[1].ensemble, [0, 3, 2].map(|n| c.bookies[n].id));
    assert_eq!(c.client.backlog(), 0);
}

#[tokio::test(start_paused = true)]
async fn adds_that_were_given_up_do_not_pile_up_for_a_stopped_bookie() {
    let c = cluster(3);
    let w = c.client.open_writer(c.create(1, 3, 2));
    write(&c, &w, 1).await;
    c.bookies[1].pause();
    write(&c, &w, 305).await;
    c.bookies[1].resume();
    until("the awaited entries", || c.client.backlog() == 0).await;
    // The first entry, five that were in the network, and the five that were not given up.
    assert_eq!(c.bookies[1].holds(w.ledger()), [0, 1, 2, 3, 4, 5, 301, 302, 303, 304, 305]);
}

#[tokio::test(start_paused = true)]
async fn the_link_to_a_retired_bookie_ends_when_no_writer_uses_it() {
    let c = cluster(3);
    let w = c.client.open_writer(c.create(1, 3, 2));
    write(&c, &w, 1).await;
    c.bookies[1].cut();
    c.meta.edit_table(|table| table[1].state = BookieState::Retired);
    let reconnects = async || {
        sleep(Duration::from_secs(1)).await;
        let before = c.bookies[1].stream_requests();
        sleep(Duration::from_secs(1)).await;
        c.bookies[1].stream_requests() - before
    };
    assert!(reconnects().await > 0);
    drop(w);
    assert_eq!(reconnects().await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_limit_holds_while_an_ensemble_change_waits_for_the_quorum() {
    let c = cluster(4);
    let w = c.client.open_writer(c.create(1, 3, 2));
    write(&c, &w, 1).await;
    c.meta.hold_commands(true);
    c.bookies[1].cut();
    write(&c, &w, 105).await;
    assert_eq!(c.meta.commands.lock().len(), 1);
    c.meta.hold_commands(false);
    until("the kept entries", || c.client.backlog() == 0).await;
    assert_eq!(c.bookies[3].holds(w.ledger()), [101, 102, 103, 104, 105]);
}

#[tokio::test(start_paused = true)]
async fn the_limit_holds_for_a_bookie_in_any_state_until_its_ledger_is_rolled() {
    for state in [BookieState::Lost, BookieState::Ro, BookieState::Draining] {
        let c = cluster(3);
        let w = c.client.open_writer(c.create(1, 3, 2));
        write(&c, &w, 1).await;
        c.bookies[1].cut();
        c.meta.edit_table(|table| table[1].state = state);
        write(&c, &w, 30).await;
    }
}
