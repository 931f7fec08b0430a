//! Records, commands and the table of bookies.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use tidemill_ledger::{BookieTable, LedgerMeta, MetaError};
use tidemill_meta_client::{MetaClient, MetaMirror, ViewEvent};
use tidemill_partition_log::{PartitionMeta, envelope::TopicStamp};
use tidemill_runtime::Supervisor;
use tidemill_types::{
    LedgerId, LedgerRecord, PartitionId, TopicId, Version,
    meta::{Answer, Change, Command, PartitionView, Query, RecoveryStart, Rejection, Reply, TakeOver},
};
use tokio::sync::watch;

use super::{
    batch::{Batches, Recoveries, TakeOvers},
    errors::{of_command, of_read},
    views::Views,
};

/// The quorum as ledgers and partition logs see it.
#[derive(Debug)]
pub struct QuorumAccess {
    client: MetaClient,
    bookies: watch::Receiver<Arc<BookieTable>>,
    take_overs: Batches<TakeOvers>,
    recoveries: Batches<Recoveries>,
    views: Views,
}

impl QuorumAccess {
    /// Starts the tasks that follow the members and send take-overs, starts of recoveries and reads of partitions in batches.
    pub fn start(client: &MetaClient, sup: &Supervisor) -> Arc<Self> {
        let mirror = client.view();
        let (tx, bookies) = watch::channel(table(&mirror));
        sup.spawn_until_stop("bookie table", follow(mirror, tx));
        let take_overs = Batches::start(client.clone(), sup);
        let recoveries = Batches::start(client.clone(), sup);
        Arc::new(Self {
            client: client.clone(),
            bookies,
            take_overs,
            recoveries,
            views: Views::start(client.clone(), sup),
        })
    }
}

fn table(mirror: &MetaMirror) -> Arc<BookieTable> {
    let t = mirror.table();
    Arc::new(
        BookieTable::from_members(t.members().map(AsRef::as_ref)).with_topics(t.topics().map(AsRef::as_ref)),
    )
}

/// Keeps the table of bookies: a new one only when a member or the pools of a topic changed.
async fn follow(mirror: MetaMirror, tx: watch::Sender<Arc<BookieTable>>) {
    let mut events = mirror.events();
    loop {
        let new = table(&mirror);
        tx.send_if_modified(|old| {
            let changed = **old != *new;
            *old = new;
            changed
        });
        loop {
            match events.next().await {
                None => return,
                Some(ViewEvent::Reload) => break,
                Some(ViewEvent::Changes(w)) if w.changes.iter().any(|c| affects(c, &tx.borrow())) => break,
                Some(ViewEvent::Changes(_)) => {}
            }
        }
    }
}

fn affects(change: &Change, table: &BookieTable) -> bool {
    if let Change::Topic(topic) = change {
        return topic.config.settings.get(tidemill_placement::BOOKIE_POOLS).is_some()
            || !table.preferred(topic.id).is_empty();
    }
    matches!(change, Change::Member(_) | Change::MemberRemoved(_))
}

impl LedgerMeta for QuorumAccess {
    fn bookies(&self) -> watch::Receiver<Arc<BookieTable>> {
        self.bookies.clone()
    }

    fn ledger(&self, ledger: LedgerId) -> BoxFuture<'_, Result<Option<LedgerRecord>, MetaError>> {
        async move { self.client.ledger(ledger).await.map_err(of_read) }.boxed()
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Result<Reply, Rejection>, MetaError>> {
        async move { self.client.propose(command).await.map_err(of_command) }.boxed()
    }

    fn start_recovery(
        &self,
        ledger: LedgerId,
        version: Version,
    ) -> BoxFuture<'_, Result<Result<LedgerRecord, Rejection>, MetaError>> {
        self.recoveries.send(RecoveryStart { ledger, version }).boxed()
    }
}

impl QuorumAccess {
    /// The upper bound of every time by which something expires. The ticks never go back, so they stay ahead after a wrong jump.
    fn passed_ms(&self) -> i64 {
        let (now_ms, jump) = self.client.clock().realtime_and_jump();
        jump.map_or(now_ms, |jump| jump.earlier_ms(now_ms))
    }
}

impl PartitionMeta for QuorumAccess {
    fn partition(&self, partition: PartitionId) -> BoxFuture<'_, Result<Option<PartitionView>, MetaError>> {
        self.views.read(partition).boxed()
    }

    fn query(&self, query: Query) -> BoxFuture<'_, Result<Answer, MetaError>> {
        async move { self.client.read(&query).await.map(|(answer, _)| answer).map_err(of_read) }.boxed()
    }

    fn quorum_time_ms(&self) -> Option<i64> {
        let time = self.client.session()?.quorum_time()?;
        Some(time.at(self.client.clock().boottime()).min(self.passed_ms()))
    }

    fn confirmed_time_ms(&self) -> Option<i64> {
        Some(self.client.session()?.confirmed_time_ms()?.min(self.passed_ms()))
    }

    fn topic_stamp(&self, topic: TopicId) -> Option<TopicStamp> {
        let mirror = self.client.view();
        // The caller holds a log's lock, which another reader of the table may be waiting for.
        let table = mirror.table_recursive();
        Some(TopicStamp::of(table.cluster()?, table.topic(topic)?))
    }

    fn take_over(&self, item: TakeOver) -> BoxFuture<'_, Result<Result<(), Rejection>, MetaError>> {
        self.take_overs.send(item).boxed()
    }
}
