//! The seeds in which some of five bookies have slow disks, or all of them.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use tidemill_client::{Client, v1};
use tidemill_types::ClusterId;
use tokio::time::{Instant, sleep};

use super::{Cluster, load::Load, stall::ENSEMBLE_CHANGED};
use crate::{
    clients::{connect, form},
    fault::Fault,
    hosts::{CLIENT, PORT},
    load::{Topic, Views},
    plan::Plan,
    settle,
};

/// The seeds from this one on select slow disks.
pub(super) const FIRST_SEED: u64 = 2_000;
pub(super) const BOOKIES: usize = 5;
/// Latency is measured for this long.
const WINDOW: Duration = Duration::from_secs(6);
/// This long after the disks became slow, a partition's median write takes at most [`MAX_FACTOR`] times as long as before.
const RECOVERY: Duration = Duration::from_mins(1);
const MAX_FACTOR: u32 = 2;
/// The slow disks stay so for this much longer, which exceeds the wait before a bookie returns.
const STAYS_SLOW: Duration = Duration::from_secs(45);
/// A bookie gets new ledgers within this time after its disk is fast again.
const RETURN: Duration = Duration::from_mins(1);

/// Words of the brokers' logs.
const FOUND: &str = "a bookie is much slower than the others";
const RETURNED: &str = "a bookie that was slow is in use again";

/// The choices of one seed.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowDisks {
    sync: Duration,
    /// How many bookies are slow.
    slow: usize,
    replicas: u8,
    partitions: u32,
    /// Whether every process also waits for the CPU.
    starves: bool,
}

impl SlowDisks {
    /// Any 16 consecutive seeds include every case.
    pub(super) fn of(seed: u64) -> Self {
        let case = seed.saturating_sub(FIRST_SEED) % 16;
        let sync = Duration::from_secs([1, 4, 9][(case % 3) as usize]);
        let usual = Self { sync, slow: 2, replicas: 2, partitions: 6, starves: false };
        match case {
            0..12 => Self {
                slow: if case % 6 < 3 { 1 } else { 2 },
                replicas: if case < 6 { 2 } else { 3 },
                ..usual
            },
            // Only idle bookies are left to compare with.
            12 => Self { partitions: 1, ..usual },
            13 => Self { slow: BOOKIES, ..usual },
            14 => Self { slow: BOOKIES, partitions: 1, ..usual },
            _ => Self { slow: BOOKIES, starves: true, ..usual },
        }
    }

    /// Each host has a node of its own.
    pub(super) fn nodes(plan: &Plan) -> Vec<(String, usize)> {
        plan.names().into_iter().chain([CLIENT.to_owned()]).zip(0..).collect()
    }

    /// Returns the number of records that were sent. It compares no replicas.
    pub(super) async fn run(self, cluster: Cluster) -> Result<(usize, u64)> {
        let Cluster { plan, requests, trace, .. } = &cluster;
        let addresses =
            |names: Vec<String>| names.iter().map(|name| format!("{name}:{PORT}")).collect::<Vec<_>>();
        let id = ClusterId(uuid::Uuid::from_u64_pair(plan.seed, 1));
        form(addresses(plan.metas()), id).await.context("the cluster does not come up")?;
        let client = connect(&addresses(plan.broker_names()), BOOKIES).await.context("no broker serves")?;
        let mut load = self.start_load(&client, "steady", self.partitions, &cluster).await?;
        sleep(WINDOW).await;
        let usual = load.slowest_median(WINDOW).await.context("nothing is written before the fault")?;

        let mut busiest = Vec::from_iter(open_ledgers(&client, plan, "steady").await?);
        busiest.sort_by_key(|(_, ledgers)| std::cmp::Reverse(*ledgers));
        let slow: Vec<String> = busiest.into_iter().take(self.slow).map(|(name, _)| name).collect();
        for mark in [FOUND, RETURNED, ENSEMBLE_CHANGED] {
            trace.listen(mark);
        }
        requests.lock().extend(self.faults(plan, &slow, true));
        sleep(RECOVERY).await;
        if self.slow < BOOKIES {
            let median = load.slowest_median(WINDOW).await.context("a partition takes no writes")?;
            trace.line(format_args!("slow disks: a write takes {median:?}, and took {usual:?} before"));
            ensure!(median <= usual * MAX_FACTOR, "{self:?}: a write takes {median:?} instead of {usual:?}");
            let used = open_ledgers(&client, plan, "steady").await?;
            ensure!(slow.iter().all(|name| used[name] == 0), "{self:?}: {slow:?} are in use: {used:?}");
            ensure!(trace.heard(FOUND), "{self:?}: no bookie was named");
            trace.listen(ENSEMBLE_CHANGED);
        }
        sleep(STAYS_SLOW).await;
        ensure!(!trace.heard(ENSEMBLE_CHANGED), "{self:?}: an ensemble changed without cause");
        ensure!(!trace.heard(RETURNED), "{self:?}: a bookie returned while its disk was slow");
        ensure!(
            self.slow < BOOKIES || !trace.heard(FOUND),
            "{self:?}: a bookie was named while all were slow"
        );

        requests.lock().extend(self.faults(plan, &slow, false));
        if self.slow < BOOKIES {
            self.check_new_ledgers(&client, &cluster, &slow).await?;
        }
        load.finish().await?;
        settle::history(&client, &load.topic, &load.written, Views::new(), trace).await?;
        let evicted = cluster.members.evicted();
        ensure!(evicted.is_empty(), "{self:?}: members lost their sessions: {evicted:?}");
        Ok((load.records(), 0))
    }

    async fn start_load(
        self,
        client: &Client,
        name: &'static str,
        partitions: u32,
        cluster: &Cluster,
    ) -> Result<Load> {
        let config = [("retention.ms", "-1".to_owned()), ("copies", self.replicas.to_string())];
        client
            .admin()
            .create_topic(name, partitions, config.map(|(key, value)| (key.to_owned(), value)), true)
            .await?;
        let topic =
            Topic { name, partitions, producers: 1, keys: 0, kept_bytes: 0, padding: 0, is_erased: false };
        let mut load = Load::new(topic, &cluster.trace);
        load.start_steady(client);
        Ok(load)
    }

    /// The faults, or their ends.
    fn faults(self, plan: &Plan, slow: &[String], begin: bool) -> Vec<(Duration, Fault)> {
        let (sync, cpu) = if begin { (self.sync, Duration::from_millis(300)) } else { Default::default() };
        let mut faults: Vec<Fault> = slow.iter().map(|name| Fault::Slow(name.clone(), sync)).collect();
        if self.starves {
            faults.extend(plan.names().into_iter().map(|name| Fault::Starve(name, cpu)));
        }
        faults.into_iter().map(|fault| (Duration::ZERO, fault)).collect()
    }

    /// Checks that new ledgers avoid the bookies at the moment that their disks are fast again, and use them after [`RETURN`].
    async fn check_new_ledgers(self, client: &Client, cluster: &Cluster, slow: &[String]) -> Result<()> {
        let returned = Instant::now() + RETURN;
        for (topic, at, is_used) in [("early", Instant::now(), false), ("late", returned, true)] {
            tokio::time::sleep_until(at).await;
            let mut load = self.start_load(client, topic, 16, cluster).await?;
            sleep(WINDOW).await;
            let used = open_ledgers(client, &cluster.plan, topic).await?;
            load.finish().await?;
            ensure!(
                slow.iter().all(|name| (used[name] > 0) == is_used),
                "{self:?}: {slow:?} were slow, and the {topic} topic has its ledgers on {used:?}"
            );
        }
        Ok(())
    }
}

/// How many of a topic's open ledgers each bookie is a current member of.
async fn open_ledgers(client: &Client, plan: &Plan, topic: &str) -> Result<BTreeMap<String, usize>> {
    let request = v1::ListLedgersRequest { topic: topic.to_owned(), limit: 1_000, ..Default::default() };
    let mut ledgers = client.admin().list_ledgers(request).await?.ledgers;
    ledgers.retain(|ledger| ledger.state == "open");
    ensure!(!ledgers.is_empty(), "{topic} has no open ledger");
    let mut counts = BTreeMap::new();
    for name in plan.bookie_names() {
        let current = ledgers.iter().filter_map(|ledger| ledger.fragments.last());
        let count = current.filter(|fragment| fragment.names.contains(&name)).count();
        counts.insert(name, count);
    }
    Ok(counts)
}
