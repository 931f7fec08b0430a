//! Calls for many: each element is answered as if it had come alone.

use tidemill_proto::bookie::{
    Code, Identity, ReadManyRequest, ReadRequest, ReadResult, WriteLacRequest, WriteLacsRequest,
};

use crate::{
    broker::Broker,
    calls::{Adds, fence, is_bulk, read},
    quorum::Quorum,
    shelf::{Bookie, Disks, config},
    wait::soon,
};

/// The results of each read. Nothing may come behind a read's last part, and every read has one.
async fn read_many(bookie: &Bookie, reads: Vec<ReadRequest>) -> Vec<Vec<ReadResult>> {
    let mut each = vec![(Vec::new(), false); reads.len()];
    let mut client = bookie.data.clone().max_decoding_message_size(8 << 20);
    let mut rx = client.read_many(ReadManyRequest { reads }).await.unwrap().into_inner();
    while let Some(message) = soon("parts", rx.message()).await.unwrap() {
        for part in message.parts {
            let (results, ended) = &mut each[part.read as usize];
            assert!(!std::mem::replace(ended, part.last));
            results.extend(part.results);
        }
    }
    assert!(each.iter().all(|(_, ended)| *ended));
    each.into_iter().map(|(results, _)| results).collect()
}

fn stranger(identity: &Identity) -> Identity {
    Identity { bookie: vec![9; 16], ..identity.clone() }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_in_one_call_are_answered_as_alone_also_when_they_are_more_than_the_budget() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let owned = broker.topic("t").await;
    let (long, short) =
        (broker.ledger(owned, &[bookie.id()]).await.id, broker.ledger(owned, &[bookie.id()]).await.id);
    let mut adds = Adds::to(&bookie).await;
    for id in 0..4 {
        assert_eq!(adds.add(long, id, &vec![id.to_le_bytes()[0]; 600_000]).await, Code::Ok);
        assert_eq!(adds.add(short, id, b"s").await, Code::Ok);
    }
    let identity = bookie.identity().await;
    let all = ReadRequest { identity: Some(identity.clone()), ledger: long.0, last: 5, ..Default::default() };
    let kinds = [
        ReadRequest { header_only: true, ..all.clone() },
        ReadRequest { max_bytes: 1, first: 2, ..all.clone() },
        ReadRequest { ledger: short.0, fence: true, ..all.clone() },
        ReadRequest { ledger: 999, ..all.clone() },
        ReadRequest { first: 6, ..all.clone() },
        all.clone(),
    ];
    // Twenty times 3 MB, and a connection has 32 MiB in flight.
    let mut reads: Vec<_> = kinds.iter().cycle().take(20 * kinds.len()).cloned().collect();
    reads.push(ReadRequest { identity: Some(stranger(&identity)), ..all });
    let mut answers = read_many(&bookie, reads).await;
    assert_eq!(
        answers.pop().unwrap().iter().map(ReadResult::code).collect::<Vec<_>>(),
        [Code::WrongIdentity]
    );
    assert_eq!(adds.add(short, 4, b"s").await, Code::Fenced);
    for (n, kind) in kinds.iter().enumerate() {
        let alone = read(&bookie, kind.clone()).await;
        let agrees = |a: &Vec<_>| *a == alone || (is_bulk(kind) && !a.is_empty() && alone.starts_with(a));
        assert!(answers.iter().skip(n).step_by(kinds.len()).all(agrees), "{kind:?}");
    }
    assert!(read_many(&bookie, Vec::new()).await.is_empty());
    let too_many = ReadManyRequest { reads: vec![ReadRequest::default(); 1_001] };
    let refused = bookie.data.clone().read_many(too_many).await.unwrap_err();
    assert!(refused.message().contains("reads: at most 1000"), "{refused}");
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lacs_in_one_call_are_judged_each_and_outlast_a_restart() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let broker = Broker::start(&quorum).await;
    let ledger = broker.ledger(broker.topic("t").await, &[bookie.id()]).await.id;
    assert_eq!(Adds::to(&bookie).await.add(ledger, 0, b"a").await, Code::Ok);
    let identity = bookie.identity().await;
    let good = WriteLacRequest { identity: Some(identity.clone()), ledger: ledger.0, lac: 0 };
    let lacs = vec![
        WriteLacRequest { identity: Some(stranger(&identity)), lac: 7, ..good.clone() },
        good.clone(),
        WriteLacRequest { ledger: 999, ..good.clone() },
        WriteLacRequest { lac: -1, ..good.clone() },
    ];
    let answer = bookie.control.clone().write_lacs(WriteLacsRequest { lacs }).await.unwrap().into_inner();
    let codes: Vec<_> = answer.codes().collect();
    assert_eq!(codes, [Code::WrongIdentity, Code::Ok, Code::NoSuchLedger, Code::Invalid]);
    let refused = bookie.control.clone().write_lacs(WriteLacsRequest { lacs: vec![good; 1_001] }).await;
    assert!(refused.unwrap_err().message().contains("lacs: at most 1000"));
    bookie.stop().await;

    let bookie = Bookie::start(config(&quorum, &disks)).await;
    assert_eq!(fence(&bookie, ledger).await, (Code::Ok, 0));
    bookie.stop().await;
}
