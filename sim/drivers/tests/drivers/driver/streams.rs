//! What goes over the streams of adds: the load on several of them, and explicit LACs.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tidemill_ledger::LedgerWriter;
use tidemill_types::{BookieState, EntryId};
use tokio::time::sleep;

use super::{
    fake::Cluster,
    writing::{append, until},
};

/// One bookie, up to four streams, and 40 ledgers.
fn cluster() -> (Cluster, Vec<LedgerWriter>) {
    let c = Cluster::with(1, |config| {
        config.max_add_streams = 4;
        config.entries_per_add_stream = 100;
    });
    let writers = (1..=40).map(|id| c.client.open_writer(c.create(id, 1, 1))).collect();
    (c, writers)
}

/// Each ledger gets five entries at once, in each round.
async fn load(writers: &[LedgerWriter], rounds: usize) {
    for _ in 0..rounds {
        let each = writers.iter().flat_map(|w| [w; 5]);
        let handles = each.map(|w| w.append(b"e", &[Bytes::from_static(b"x")]).unwrap());
        assert!(join_all(handles).await.iter().all(Result::is_ok));
    }
}

#[tokio::test(start_paused = true)]
async fn under_load_no_stream_carries_a_third_of_the_entries_and_afterwards_one_is_left() {
    let (c, writers) = cluster();
    for w in &writers {
        append(w, 1).await;
    }
    assert_eq!(c.bookies[0].stream_requests(), 1, "a light load needs one connection");
    load(&writers, 50).await;
    let entries = c.bookies[0].entries_of_open_streams();
    assert_eq!((entries.len(), entries.iter().sum::<usize>()), (4, 10_040));
    assert!(entries.iter().all(|n| *n < 10_040 / 3), "{entries:?}");
    until("one stream", || c.bookies[0].entries_of_open_streams().len() == 1).await;
    append(&writers[0], 1).await;
    assert_eq!(c.bookies[0].stream_requests(), 4);
}

#[tokio::test(start_paused = true)]
async fn what_a_broken_further_stream_carried_is_sent_again() {
    let (c, writers) = cluster();
    load(&writers, 10).await;
    c.bookies[0].delay_adds(Duration::from_millis(1));
    let cut = async {
        sleep(Duration::from_millis(10)).await;
        c.bookies[0].cut_stream(2);
    };
    tokio::join!(load(&writers, 2), cut);
    assert!(c.bookies[0].stream_requests() > 4);
    assert!(writers.iter().all(|w| c.bookies[0].holds(w.ledger()).len() == 60));
}

#[tokio::test(start_paused = true)]
async fn all_streams_to_a_retired_bookie_end_with_its_last_writer() {
    let (c, writers) = cluster();
    load(&writers, 10).await;
    drop(writers);
    c.meta.edit_table(|bookies| bookies[0].state = BookieState::Retired);
    until("no stream", || c.bookies[0].entries_of_open_streams().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_lac_goes_with_the_next_adds_and_alone_after_five_seconds() {
    let c = Cluster::new(3);
    let records = [c.create(1, 3, 2), c.create(2, 3, 2)];
    let writers = records.clone().map(|record| c.client.open_writer(record));
    let lacs = async || join_all(records.iter().map(|r| c.client.read_lac(r))).await;
    let lac_calls = || c.bookies.iter().map(|b| b.lac_calls()).sum::<usize>();
    append(&writers[0], 1).await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(lacs().await, [Ok(EntryId::NONE); 2]);
    append(&writers[1], 1).await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!((lacs().await, lac_calls()), (vec![Ok(EntryId(0)), Ok(EntryId::NONE)], 0));
    sleep(Duration::from_secs(4)).await;
    assert_eq!((lacs().await, lac_calls()), (vec![Ok(EntryId(0)); 2], 6));
    sleep(Duration::from_secs(60)).await;
    assert_eq!(lac_calls(), 6);
}
