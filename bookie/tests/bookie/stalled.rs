//! Callers that do not take their answers, and then go: the bookie reads for them what its budget holds, and no more.

use tidemill_proto::bookie::{Code, ReadManyRequest, ReadRequest, ReadRunRequest};

use crate::{
    broker::Broker,
    calls::{Adds, read},
    quorum::Quorum,
    shelf::{Bookie, Disks, config},
    wait::until,
};

/// Bytes of the one entry: the budget holds 33 of them.
const SIZE: u32 = 1_000_000;

/// A bookie with one entry, and the request for it.
async fn with_an_entry(quorum: &Quorum, disks: &Disks) -> (Bookie, Broker, ReadRequest) {
    let bookie = Bookie::start(config(quorum, disks)).await;
    let broker = Broker::start(quorum).await;
    let ledger = broker.ledger(broker.topic("t").await, &[bookie.id()]).await.id;
    assert_eq!(Adds::to(&bookie).await.add(ledger, 0, &vec![7; SIZE as usize]).await, Code::Ok);
    let request =
        ReadRequest { identity: Some(bookie.identity().await), ledger: ledger.0, ..Default::default() };
    (bookie, broker, request)
}

/// How often the entry was read in all. Room is given in order: when one more read is answered, all before it have had their turn.
async fn times_read(bookie: &Bookie, request: ReadRequest) -> f64 {
    assert_eq!(read(bookie, request).await[0].code(), Code::Ok);
    bookie.metric("read_bytes_total") / f64::from(SIZE)
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_that_wait_in_the_transport_count_against_the_budget() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let (bookie, _broker, request) = with_an_entry(&quorum, &disks).await;
    let mut calls = Vec::new();
    for _ in 0..500 {
        calls.push(bookie.data.clone().read(request.clone()).await.unwrap());
    }
    // The last first: who goes with room in hand gives it to those behind.
    calls.into_iter().rev().for_each(drop);
    let times = times_read(&bookie, request).await;
    assert!(times < 250.0, "{times}");
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_that_wait_in_the_transport_count_against_the_budget() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let (bookie, _broker, request) = with_an_entry(&quorum, &disks).await;
    let run = ReadRunRequest { read: Some(request.clone()), connections: 1, blocks: false, unverified: true };
    let mut calls = Vec::new();
    for _ in 0..500 {
        calls.push(bookie.data.clone().read_run(run.clone()).await.unwrap());
    }
    calls.into_iter().rev().for_each(drop);
    let times = times_read(&bookie, request).await;
    assert!(times < 250.0, "{times}");
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_reads_of_a_connection_are_limited_and_end_with_their_caller() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let (bookie, _broker, request) = with_an_entry(&quorum, &disks).await;
    let many =
        async || bookie.data.clone().read_many(ReadManyRequest { reads: vec![request.clone(); 1_000] }).await;
    let mut calls = Vec::new();
    for _ in 0..32 {
        calls.push(many().await.unwrap());
    }
    let refused = many().await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::ResourceExhausted, "{refused}");
    drop(calls);
    drop(until("places for another call", async || many().await.ok()).await);
    let times = times_read(&bookie, request.clone()).await;
    assert!(times < 2_000.0, "{times} of 33 000");
    bookie.stop().await;
}
