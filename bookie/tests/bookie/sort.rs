//! Sorting of segments in the background.

use tidemill_proto::bookie::{Code, ReadRequest};

use crate::{
    broker::Broker,
    calls::{Adds, entry, read},
    quorum::Quorum,
    shelf::{Bookie, Disks, config},
    wait::until,
};

const BODY: &[u8] = &[7; 1_000];
const ENTRIES: i64 = 100;

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_bookie_sorts_interleaved_ledgers() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let mut adds = Adds::to(&bookie).await;
    let mut ledgers = Vec::new();
    for name in ["a", "b", "c"] {
        let ledger = broker.ledger(broker.topic(name).await, &[bookie.id()]).await.id;
        assert_eq!(adds.add(ledger, 0, BODY).await, Code::Ok);
        ledgers.push(ledger);
    }
    let rest = (1..ENTRIES).flat_map(|id| ledgers.iter().map(move |l| (entry(*l, id, BODY), false)));
    let ids = adds.send(rest.collect()).await;
    assert!(adds.answers(&ids).await.iter().all(|code| *code == Code::Ok));
    until("a sort", async || (bookie.metric("sorted_segments_total") > 0.0).then_some(())).await;
    until("no backlog", async || (bookie.metric("unsorted_segments") < 1.0).then_some(())).await;
    for ledger in ledgers {
        let request = ReadRequest { ledger: ledger.0, first: 0, last: ENTRIES - 1, ..Default::default() };
        let got = read(&bookie, request).await;
        assert!(got.into_iter().map(|r| r.bytes).eq((0..ENTRIES).map(|id| entry(ledger, id, BODY))));
    }
    bookie.stop().await;
}
