//! Bookies with a real quorum of three members: everything over gRPC, everything on disk.

mod quorum;

use tidemill_bookie::BookieConfig;
use tidemill_proto::bookie::Code;
use tidemill_types::{BookieState, LedgerState};

use self::quorum::Quorum;
use crate::{
    calls::{Adds, fence, held, read_codes},
    shelf::{Bookie, Disks, config},
    wait::until,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_bookies_life() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(2));
    // Before there is a cluster at all.
    let mut bookie = Bookie::try_start(config(&quorum, &disks)).await.unwrap();
    assert_eq!(bookie.state().await, "starting");
    quorum.initialise().await;
    bookie.serves().await;
    let id = bookie.id();
    let broker = quorum.broker().await;
    let (kept, doomed) = (broker.partition("kept").await, broker.partition("doomed").await);

    // Writing and reading.
    let ledger = broker.ledger(kept, &[id]).await.id;
    let gone = broker.ledger(doomed, &[id]).await.id;
    let mut adds = Adds::to(&bookie).await;
    for e in 0..10 {
        assert_eq!(adds.add(ledger, e, b"kept").await, Code::Ok);
    }
    assert_eq!(adds.add(gone, 0, b"gone").await, Code::Ok);

    // A member of the quorum goes; the others carry on.
    quorum.stop_one().await;
    let untouched = broker.ledger(kept, &[id]).await.id;

    // A restart keeps the identity; the mark is above all ledgers now (R27).
    let before = bookie.incarnation().await;
    bookie.stop().await;
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    assert_eq!((bookie.id(), bookie.state().await.as_str()), (id, "rw"));
    assert_ne!(bookie.incarnation().await, before);
    assert_eq!(read_codes(&bookie, ledger, 0, 10).await[9..], [Code::Ok, Code::NoSuchEntry]);
    let mut adds = Adds::to(&bookie).await;
    assert_eq!(adds.add(untouched, 0, b"first").await, Code::Ok, "the quorum says OPEN");

    // A deleted topic is collected.
    broker.delete(doomed.0.topic).await;
    until("collection", async || (!held(&bookie).await.contains(&gone.0)).then_some(())).await;
    assert_eq!(adds.add(gone, 1, b"zombie").await, Code::Fenced);
    assert_eq!(read_codes(&bookie, ledger, 0, 9).await, [Code::Ok; 10]);

    // A lost lane is limbo.
    bookie.stop().await;
    disks.empty(0);
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    assert_eq!((bookie.id(), bookie.state().await.as_str()), (id, "limbo"));
    let member = broker.member(id).await;
    assert_eq!((member.state, member.limbo_count), (BookieState::Limbo, 1));
    let mut adds = Adds::to(&bookie).await;
    assert_eq!(adds.add(ledger, 10, b"late").await, Code::Fenced);
    assert_eq!(fence(&bookie, ledger).await, (Code::Unknown, -1));

    // Owners close, copies come back, limbo ends.
    assert_eq!(broker.close(ledger, 9).await.state, LedgerState::Closed);
    broker.close(untouched, 0).await;
    for e in 0..10 {
        assert_eq!(adds.recovery_add(ledger, e, b"kept").await, Code::Ok);
    }
    assert_eq!(adds.recovery_add(untouched, 0, b"first").await, Code::Ok);
    until("the end of limbo", async || (bookie.state().await == "rw").then_some(())).await;
    assert_eq!(broker.member(id).await.state, BookieState::Rw);
    bookie.stop().await;
    let member = broker.member(id).await;
    assert!(member.restarting && member.session.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn positions_that_the_quorum_was_told_are_expected_back() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    quorum.initialise().await;
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    let id = bookie.id();
    let broker = quorum.broker().await;
    let owned = broker.partition("t").await;
    let ledger = broker.ledger(owned, &[id]).await.id;
    let mut adds = Adds::to(&bookie).await;
    assert_eq!(adds.add(ledger, 0, b"x").await, Code::Ok);
    let start = broker.member(id).await.lanes[0].group;
    until("a report", async || (broker.member(id).await.lanes[0].group > start).then_some(())).await;
    bookie.stop().await;
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    assert_eq!(bookie.state().await, "rw", "everything is there");
    bookie.stop().await;
    disks.empty(0);
    let bookie = Bookie::start(config(&quorum, &disks)).await;
    assert_ne!(bookie.id(), id, "all disks empty: a new bookie (R15)");
    assert_eq!(bookie.state().await, "rw");
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_bookie_reads_nothing_and_still_learns_of_a_drain() {
    let (quorum, disks) = (Quorum::start().await, Disks::new(1));
    quorum.initialise().await;
    let bookie = Bookie::start(BookieConfig { gc_pass_ms: 600_000, ..config(&quorum, &disks) }).await;
    // Eight renewals take longer than the intervals of the looks for repairs and for the bookie's state.
    let mut last_read = (0, 0);
    until("eight renewals without a read", async || {
        let (reads, renewals) = (quorum.count("reads"), quorum.count("renewals"));
        if reads != last_read.0 {
            last_read = (reads, renewals);
        }
        (reads > 0 && renewals >= last_read.1 + 8).then_some(())
    })
    .await;
    quorum.broker().await.drain(bookie.id()).await;
    until("the drain", async || (bookie.state().await == "draining").then_some(())).await;
    bookie.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_bookie_in_a_pod_is_unready_until_it_is_refilled() {
    let (quorum, kept, emptied) = (Quorum::start().await, Disks::new(1), Disks::new(1));
    quorum.initialise().await;
    let in_pod = |disks| BookieConfig { waits_for_refill: true, ..config(&quorum, disks) };
    let (source, old) = (Bookie::start(in_pod(&kept)).await, Bookie::start(in_pod(&emptied)).await);
    let (old_id, listen, broker) = (old.id(), old.handle.addr(), quorum.broker().await);
    let ledger = broker.ledger(broker.partition("t").await, &[source.id(), old_id]).await.id;
    for bookie in [&source, &old] {
        until("a first start to be ready", async || bookie.sup.health().is_ready().then_some(())).await;
        assert_eq!(Adds::to(bookie).await.add(ledger, 0, b"x").await, Code::Ok);
    }
    broker.close(ledger, 0).await;
    old.stop().await;
    emptied.empty(0);

    let bookie = Bookie::start(BookieConfig { listen, ..in_pod(&emptied) }).await;
    let exit = format!("tidemill admin bookie lost {old_id}");
    let says_so = || bookie.sup.health().waiting().iter().any(|(_, why)| why.contains(&exit));
    until("the wait for the refill", async || says_so().then_some(())).await;
    let client = quorum.client();
    // What is read from a quorum of 0.6.0 agrees.
    for (count, _) in [client.replicas().await.unwrap(), client.replicas_at_floor().await.unwrap()] {
        assert_eq!(
            (count.under_replicated, count.absent[0].bookie, count.absent[0].repairable),
            (1, old_id, 1)
        );
    }
    broker.lose(old_id).await;
    until("the refill", async || bookie.sup.health().is_ready().then_some(())).await;
    assert_eq!(read_codes(&bookie, ledger, 0, 0).await, [Code::Ok]);
    assert_eq!(client.replicas().await.unwrap().0.under_replicated, 0);
    bookie.stop().await;
    source.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bookie_without_its_disk_starts_only_once_that_is_declared_lost() {
    let quorum = Quorum::start().await;
    let (disks, unmounted, replacement) = (Disks::new(1), Disks::new(1), Disks::new(1));
    quorum.initialise().await;
    let on_machine = |disks| BookieConfig { may_lack_its_mount: true, ..config(&quorum, disks) };
    let (first, broker) = (Bookie::start(on_machine(&disks)).await, quorum.broker().await);
    let id = first.id();
    first.stop().await;
    until("the session to end", async || broker.member(id).await.session.is_none().then_some(())).await;

    let why = Bookie::try_start(on_machine(&unmounted)).await.unwrap().fatal().await;
    assert!(why.contains(&format!("tidemill admin bookie lost {id}")), "{why}");
    assert!(!unmounted.dirs[0].join("cookie").exists());

    let mounted = Bookie::start(on_machine(&disks)).await;
    assert_eq!(mounted.id(), id);
    mounted.stop().await;
    until("the session to end", async || broker.member(id).await.session.is_none().then_some(())).await;

    broker.lose(id).await;
    let new = Bookie::start(on_machine(&replacement)).await;
    assert_ne!(new.id(), id);
    new.stop().await;
}
