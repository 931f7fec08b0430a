//! A broker whose process is gone loses its data partitions long before its session ends; one that only lost its connection keeps them.

use std::{net::TcpListener, time::Duration};

use tidemill_meta_client::Session;
use tidemill_types::{
    Endpoint, MemberId, PartitionId, PartitionRecord, TopicConfig, TopicName,
    meta::{AcquireItem, Answer, Command, MemberSpec, Query, Reply},
};
use tokio::runtime::{Builder, Runtime};

use crate::common::{Client, Member, broker, cluster, until};

/// A broker in a runtime of its own, which can end without a word, as a killed process does.
struct Process {
    runtime: Runtime,
    session: Session,
    /// Its port; closed with the process.
    listener: TcpListener,
}

impl Process {
    async fn start(n: u128, quorum: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = Endpoint { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        // With a second thread the connection could still say goodbye for streams that the first one drops, as no killed process can.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let opening = runtime.spawn(async move {
            let client = Client::new(vec![quorum]);
            let spec = MemberSpec { endpoint, ..broker(n) };
            client.meta.open_session(spec, std::sync::Arc::new(Default::default)).await.unwrap()
        });
        Self { session: opening.await.unwrap(), runtime, listener }
    }

    fn id(&self) -> MemberId {
        self.session.member()
    }

    async fn acquire(&self, partitions: &[PartitionRecord]) {
        let mine = partitions.iter().filter(|p| p.assigned == Some(self.id()));
        let items = mine.map(|p| AcquireItem { partition: p.id, seen: p.epoch }).collect();
        let Ok(Reply::Acquired(each)) = self.session.propose(Command::Acquire(items)).await.unwrap() else {
            panic!("an answer to Acquire")
        };
        assert!(!each.is_empty() && each.iter().all(Result::is_ok), "{each:?}");
    }

    /// All connections break; the port stays open when it is returned.
    fn end(self) -> TcpListener {
        self.runtime.shutdown_background();
        self.listener
    }
}

async fn partitions(client: &Client, ids: &[PartitionId]) -> Vec<PartitionRecord> {
    let mut out = Vec::new();
    for id in ids {
        let (Answer::Partition(Some(view)), _) = client.meta.read(&Query::Partition(*id)).await.unwrap()
        else {
            panic!("partition {id}")
        };
        out.push(view.partition);
    }
    out
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_broker_whose_process_is_gone_is_evicted() {
    // Sessions outlive the test: what moves here does not move because of their end.
    let mut member = Member::start(|c| {
        c.session_ttl_ms = 600_000;
        c.rebalance_after_ms = 1;
    })
    .await;
    let client = Client::new(vec![member.address()]);
    client.meta.initialize(cluster(), &[member.address()]).await.unwrap();
    let mut brokers = Vec::new();
    for n in 1..=3 {
        brokers.push(Process::start(n, member.address()).await);
    }
    let create = Command::CreateTopic {
        name: TopicName::new("t").unwrap(),
        partitions: 9,
        config: TopicConfig::default(),
    };
    let Ok(Reply::Topic(topic)) = brokers[0].session.propose(create).await.unwrap() else {
        panic!("a topic")
    };
    let ids: Vec<PartitionId> = (0..9).map(|index| PartitionId { topic: topic.id, index }).collect();
    let dealt = until("every broker gets three partitions", || async {
        let now = partitions(&client, &ids).await;
        let of = |b: &Process| now.iter().filter(|p| p.assigned == Some(b.id())).count();
        brokers.iter().all(|b| of(b) == 3).then_some(now)
    })
    .await;
    for b in &brokers {
        b.acquire(&dealt).await;
    }

    // A stream that was never there cannot break.
    until("every broker attends", || async {
        let attending = "tidemill_meta_brokers_attending{member=\"meta-0\"} 3\n";
        member.metrics.encode().contains(attending).then_some(())
    })
    .await;

    let (stays, cut_off, gone) = (brokers.remove(0), brokers.remove(0), brokers.remove(0));
    let (stays_id, cut_off_id, gone_id) = (stays.id(), cut_off.id(), gone.id());
    // Both connections break at the same moment. One port stays open: its process is frozen, or it will be back.
    let port = cut_off.end();
    drop(gone.end());
    let moved = until("the partitions of the dead broker are free and meant for another", || async {
        let now = partitions(&client, &ids).await;
        let free = now.iter().filter(|p| p.owner.is_none() && p.assigned.is_some_and(|b| b != gone_id));
        (free.count() == 3).then_some(now)
    })
    .await;
    let owned = |id| moved.iter().filter(|p| p.owner.is_some_and(|o| o.broker == id)).count();
    assert_eq!((owned(stays_id), owned(cut_off_id), owned(gone_id)), (3, 3, 0));

    // Nobody's session ended.
    assert!(stays.session.valid_for() > Some(Duration::from_secs(60)));
    let text = member.metrics.encode();
    assert!(text.contains("tidemill_meta_expiries_total{member=\"meta-0\"} 0"), "{text}");
    assert!(text.contains("tidemill_meta_brokers_gone_total{member=\"meta-0\"} 1"), "{text}");
    drop((port, stays.end()));
    client.sup.stop().await;
    member.stop().await;
}
