//! `ReadRun` returns what `Read` returns, within the same limits, and leaves every reason to `Read`.

use tidemill_proto::bookie::{Code, Identity, ReadRequest, ReadRunRequest};
use tidemill_types::{EntryId, EntryRun, LedgerId, RunPiece};

use crate::{
    broker::Broker,
    calls::{Adds, entry},
    quorum::Quorum,
    shelf::{Bookie, Disks, config},
    wait::soon,
};

/// The run, after a check that the bookie sent nothing else.
async fn read_run(bookie: &Bookie, read: ReadRequest) -> EntryRun {
    let request =
        ReadRunRequest { read: Some(read.clone()), connections: 2, blocks: false, unverified: true };
    let mut stream = bookie.data.clone().read_run(request).await.unwrap().into_inner();
    let mut pieces = Vec::new();
    while let Some(message) = soon("a run", stream.message()).await.unwrap() {
        pieces.push(RunPiece { bytes: message.entries, gap: message.gap });
    }
    let run =
        EntryRun::verify(LedgerId(read.ledger), EntryId(read.first), EntryId(read.last), pieces.clone());
    assert!(run.clone().into_pieces() == pieces);
    run
}

/// Mostly small, with some that are sent without a copy.
fn body(id: i64) -> Vec<u8> {
    vec![id.to_le_bytes()[0]; if id % 20 == 7 { 200_000 } else { 300 }]
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_have_all_entries_from_memory_and_from_the_disk() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let mut bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let ledger = broker.ledger(broker.topic("t").await, &[bookie.id()]).await.id;
    let mut adds = Adds::to(&bookie).await;
    assert_eq!(adds.add(ledger, 0, &body(0)).await, Code::Ok);
    for ids in [1..100, 100..200, 201..210] {
        let ids = adds.send(ids.map(|id| (entry(ledger, id, &body(id)), false)).collect()).await;
        assert!(adds.answers(&ids).await.iter().all(|code| *code == Code::Ok));
    }
    for _ in 0..2 {
        let identity = Some(bookie.identity().await);
        let all = ReadRequest { identity, ledger: ledger.0, last: 300, ..Default::default() };
        for max_bytes in [0, 100_000] {
            let mut next = 0;
            while next < 200 {
                let run = read_run(&bookie, ReadRequest { first: next, max_bytes, ..all.clone() }).await;
                assert!(!run.is_empty() && (max_bytes == 0 || run.len() == 1 || run.size() <= 302_000));
                for got in run.to_entries() {
                    assert!(*got.bytes() == entry(ledger, next, &body(next)), "entry {next}");
                    next += 1;
                }
            }
            assert_eq!(next, 200);
        }
        assert_eq!(read_run(&bookie, ReadRequest { last: 4, ..all.clone() }).await.len(), 5);
        assert_eq!(read_run(&bookie, ReadRequest { max_bytes: 1, ..all }).await.len(), 1);
        bookie.stop().await;
        bookie = Bookie::start(config(&quorum, &disks)).await;
    }
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_never_denies_or_fences() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let ledger = broker.ledger(broker.topic("t").await, &[bookie.id()]).await.id;
    let mut adds = Adds::to(&bookie).await;
    assert_eq!(adds.add(ledger, 0, b"a").await, Code::Ok);
    let identity = bookie.identity().await;
    let good =
        ReadRequest { identity: Some(identity.clone()), ledger: ledger.0, last: 9, ..Default::default() };
    assert_eq!(read_run(&bookie, good.clone()).await.len(), 1);
    for read in [
        ReadRequest { first: 1, ..good.clone() },
        ReadRequest { ledger: 999, ..good.clone() },
        ReadRequest { identity: Some(Identity { bookie: vec![9; 16], ..identity }), ..good.clone() },
        ReadRequest { identity: None, ..good.clone() },
    ] {
        assert!(read_run(&bookie, read.clone()).await.is_empty(), "{read:?}");
    }
    for read in [
        None,
        Some(ReadRequest { fence: true, ..good.clone() }),
        Some(ReadRequest { header_only: true, ..good.clone() }),
        Some(ReadRequest { first: -1, ..good.clone() }),
        Some(ReadRequest { last: 100_000, ..good.clone() }),
        Some(ReadRequest { max_bytes: u32::MAX, ..good }),
    ] {
        let refused = bookie
            .data
            .clone()
            .read_run(ReadRunRequest { read, connections: 0, blocks: false, unverified: false })
            .await
            .unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument, "{refused}");
    }
    assert_eq!(adds.add(ledger, 1, b"b").await, Code::Ok);
    bookie.stop().await;
}
