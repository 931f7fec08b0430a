//! The transport of brokers against a real bookie.

use futures::StreamExt;
use tidemill_ledger::{
    core::{AddAnswer, FenceAnswer, ReadAnswer},
    transport::{AddBatch, GrpcTransport, ReadSpec, Target, Transport, WireAck, WireAdd},
};
use tidemill_proto::{bookie::Code, convert::parse_identity};
use tidemill_types::{Endpoint, EntryId};

use crate::{
    broker::Broker,
    calls::{Adds, entry, read_codes},
    quorum::Quorum,
    shelf::{Bookie, Disks, config},
    wait::soon,
};

#[tokio::test(flavor = "multi_thread")]
async fn the_transport_reads_the_start_of_a_range_that_is_longer_than_a_bookie_accepts() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let ledger = broker.ledger(broker.topic("t").await, &[bookie.id()]).await.id;
    let mut adds = Adds::to(&bookie).await;
    for id in 0..3 {
        assert_eq!(adds.add(ledger, id, b"a").await, Code::Ok);
    }
    // The limit applies to the requested range, however few entries are stored.
    assert_eq!(read_codes(&bookie, ledger, 0, 100_000).await, [Code::Invalid]);

    let (cluster, id, incarnation) = parse_identity(&bookie.identity().await).unwrap();
    let address = bookie.handle.addr();
    let endpoint = Endpoint { host: address.ip().to_string(), port: address.port() };
    let (transport, target) = (GrpcTransport::new(), Target { cluster, bookie: id, incarnation, endpoint });
    for (first, last) in [(0, 100_000), (1, 5_000_000)] {
        let spec = ReadSpec {
            ledger,
            first: EntryId(first),
            last: EntryId(last),
            max_bytes: 1 << 20,
            header_only: false,
            fence: false,
            blocks: false,
        };
        let stored: Vec<_> =
            (first..3).map(|id| (EntryId(id), ReadAnswer::Found(entry(ledger, id, b"a")))).collect();
        let mut items = soon("a read", transport.read(target.clone(), spec)).await;
        items.truncate(stored.len());
        assert_eq!(items, stored, "entries {first} to {last}");
    }
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_further_connection_carries_adds_and_lacs() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let ledger = broker.ledger(broker.topic("t").await, &[bookie.id()]).await.id;
    let (cluster, id, incarnation) = parse_identity(&bookie.identity().await).unwrap();
    let address = bookie.handle.addr();
    let endpoint = Endpoint { host: address.ip().to_string(), port: address.port() };
    let (transport, target) = (GrpcTransport::new(), Target { cluster, bookie: id, incarnation, endpoint });
    let mut stream = soon("a stream", transport.open_further_adds(target.clone())).await.unwrap();
    for (id, lacs) in [(0, Vec::new()), (1, vec![(ledger, EntryId(1))])] {
        let add = WireAdd { request_id: 7, entry: entry(ledger, id, b"a"), essential: false };
        stream.adds.send(AddBatch { adds: vec![add], lacs }).await.unwrap();
        let acks = soon("an acknowledgement", stream.acks.next()).await;
        assert_eq!(acks, Some(vec![WireAck { request_id: 7, answer: AddAnswer::Ok }]));
    }
    assert_eq!(transport.read_lac(target, ledger).await, FenceAnswer::Confirmed { lac: EntryId(1) });
    drop(stream);
    bookie.stop().await;
}
