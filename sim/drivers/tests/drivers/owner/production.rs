//! The partition log of production between bookies in memory and the quorum's state machine, and what can be seen of it.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_sim::partition::Seen;

use super::{
    cluster::{Broker, Cluster, batch, settle, submit, tick_until},
    quorum::Fault,
};

/// Old enough to be rolled, however young the last record is.
const DAY: Duration = Duration::from_secs(24 * 3600);
const PRODUCER: i64 = 7;

type Record = Arc<Mutex<(Vec<Seen>, Vec<(i32, i64)>)>>;

/// A cluster whose partition is watched.
pub(crate) struct Production {
    cluster: Cluster,
    brokers: u128,
    owner: Broker,
    log: Arc<PartitionLog>,
    next: i32,
    record: Record,
    deeds: Deeds,
}

/// What was done, and how often each thing of which a model may do only so many.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deeds {
    pub(crate) told: Vec<String>,
    pub(crate) batches: u8,
    pub(crate) take_overs: u8,
    pub(crate) rolls: u8,
    pub(crate) closes: u8,
    pub(crate) faults: u8,
}

impl Production {
    pub(crate) async fn start() -> Self {
        // Each roll takes a day, and the one producer must outlast them all.
        let cluster = Cluster::with(|config| config.producer_expiry = 1_000 * DAY);
        let record: Record = Arc::default();
        let (partition, note) = (cluster.partition, record.clone());
        note.lock().0.push(Seen::of(&cluster.quorum.state.lock(), partition, Vec::new()));
        *cluster.quorum.watcher.lock() = Some(Box::new(move |state| {
            let (seen, acked) = &mut *note.lock();
            push(seen, Seen::of(state, partition, acked.clone()));
        }));
        let owner = cluster.broker(1);
        let log = cluster.serve(&owner).await;
        Self { cluster, brokers: 1, owner, log, next: 0, record, deeds: Deeds::default() }
    }

    /// Does one thing that happens to a partition, and waits until it is over.
    pub(crate) async fn deed(&mut self, chance: &mut StdRng) {
        let deed = chance.random_range(0..9);
        self.deeds.told.push(
            [
                "write",
                "write",
                "write",
                "roll",
                "roll with a record under way",
                "idle",
                "release",
                "take over",
                "take over for a client",
            ][deed]
                .to_owned(),
        );
        if chance.random_range(0..3) == 0 {
            self.fault(["append", "roll", "close", "create"][chance.random_range(0..4)], chance);
        }
        match deed {
            0..=2 => self.write().await,
            3 | 4 => self.roll(deed == 4).await,
            5 => {
                self.write().await;
                self.deeds.closes += 1;
                let idle = self.cluster.config.idle_close;
                self.cluster.clock.advance(idle);
                let log = self.log.clone();
                tick_until(&self.owner, &log, "the close", || log.describe().open_ledger.is_none()).await;
            }
            6 => {
                self.deeds.closes += 1;
                assert_eq!(self.log.release().await, LogState::Closed);
                self.take_over(false).await;
            }
            _ => self.take_over(deed == 8).await,
        }
        // What still goes on behind an answer belongs to this deed.
        settle().await;
    }

    /// The next command of this kind is lost, or its answer is.
    fn fault(&mut self, kind: &'static str, chance: &mut StdRng) {
        let fault = [Fault::AppliedUnheard, Fault::Lost][chance.random_range(0..2)];
        self.deeds.told.push(format!("next {kind} {fault:?}"));
        self.deeds.faults += 1;
        self.owner.meta.fault(kind, fault);
    }

    /// What was seen, each change once, and what was done.
    pub(crate) fn end(self) -> (Vec<Seen>, Deeds) {
        let seen = self.record.lock().0.clone();
        (seen, self.deeds)
    }

    async fn write(&mut self) {
        let one = batch(&["v"], Some((PRODUCER, 0, self.next)));
        let done = submit(&self.log, one).await.await.unwrap();
        self.acked(done.base_offset.0);
    }

    fn acked(&mut self, offset: i64) {
        let state = self.cluster.quorum.state.lock();
        let (seen, acked) = &mut *self.record.lock();
        acked.push((self.next, offset));
        self.next += 1;
        self.deeds.batches += 1;
        push(seen, Seen::of(&state, self.cluster.partition, acked.clone()));
    }

    async fn roll(&mut self, under_way: bool) {
        self.write().await;
        self.cluster.clock.advance(DAY);
        // Used just now, so that it is rolled and not closed as idle.
        self.write().await;
        self.deeds.rolls += 1;
        if !under_way {
            self.rolled().await;
            return;
        }
        self.cluster.hold_adds(true);
        let one = batch(&["v"], Some((PRODUCER, 0, self.next)));
        let held = submit(&self.log, one).await;
        self.rolled().await;
        self.cluster.hold_adds(false);
        let done = held.await.unwrap();
        self.acked(done.base_offset.0);
    }

    async fn rolled(&self) {
        let (log, old) = (&self.log, self.log.describe().open_ledger);
        let another = || log.describe().open_ledger.is_some_and(|l| Some(l) != old);
        tick_until(&self.owner, log, "a roll", another).await;
    }

    /// Another broker; the old one hears of it or not.
    async fn take_over(&mut self, waiting: bool) {
        self.brokers += 1;
        self.deeds.take_overs += 1;
        let replaced = self.log.clone();
        // What was to befall its next command would befall one that is refused.
        self.owner.meta.calm();
        self.owner = self.cluster.broker(self.brokers);
        self.log = self.cluster.own(&self.owner);
        if waiting {
            self.write().await;
        }
        assert_eq!(self.log.ready().await, LogState::Serving);
        // The old owner has heard of nothing, or of its release: whatever it is given now, it acknowledges nothing.
        let late = batch(&["v"], Some((PRODUCER, 0, self.next)));
        assert!(submit(&replaced, late).await.await.is_err());
    }
}

fn push(seen: &mut Vec<Seen>, now: Seen) {
    if seen.last() != Some(&now) {
        seen.push(now);
    }
}
