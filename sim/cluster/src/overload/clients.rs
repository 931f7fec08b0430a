//! The steps of the overload scenario, and its checks.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tidemill_client::{At, Client};
use tidemill_e2e::{bookie_id, declare_lost};
use tidemill_types::ClusterId;
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use super::{
    case::{Case, LOST_BOOKIE, Trigger},
    flood::{self, Flood},
    load::Load,
    members::Members,
    stall,
};
use crate::{
    clients::{connect, form},
    faults::Requests,
    hosts::PORT,
    load::{self, Topic, Views},
    network::Network,
    plan::Plan,
    settle,
    trace::Trace,
};

const STEADY: Topic = Topic {
    name: "steady",
    partitions: 12,
    producers: 2,
    keys: 0,
    kept_bytes: 0,
    padding: 24 << 10,
    is_erased: false,
};
const BURST: Topic = Topic { name: "burst", partitions: 1, producers: 8, padding: 40 << 10, ..STEADY };
/// What each producer of [`BURST`] sends.
const BURST_BYTES: u64 = 1_300 << 10;
const REPLICAS: u64 = 3;
/// The cluster recovers within this time, plus [`MAX_FACTOR`] times what one link takes for the bytes that it needs.
const RECOVERY: Duration = Duration::from_secs(20);
/// The cluster may move this many times the bytes that it needs.
const MAX_FACTOR: u64 = 2;
/// And these bytes for requests, acknowledgements and keepalives.
const OVERHEAD_BYTES: u64 = 1 << 20;
const POLL: Duration = Duration::from_millis(250);

/// The clients of a run.
pub(super) struct Clients {
    pub(super) plan: Plan,
    pub(super) case: Case,
    pub(super) members: Members,
    pub(super) network: Network,
    pub(super) requests: Requests,
    pub(super) trace: Trace,
}

/// The load and the background work that the cluster has to cope with.
struct Work {
    steady: Load,
    burst: Load,
    flood: Option<Flood>,
    replay: Option<JoinHandle<Result<Views>>>,
}

/// Counts of bytes since the start of the run.
#[derive(Clone, Copy)]
struct Traffic {
    produced: u64,
    to_bookies: u64,
    from_bookies: u64,
}

impl Clients {
    /// Returns the number of records that were sent, and of replicas that were compared.
    pub(super) async fn run(self) -> Result<(usize, u64)> {
        let addresses =
            |names: Vec<String>| names.iter().map(|name| format!("{name}:{PORT}")).collect::<Vec<_>>();
        let id = ClusterId(uuid::Uuid::from_u64_pair(self.plan.seed, 1));
        form(addresses(self.plan.metas()), id).await.context("the cluster does not come up")?;
        let brokers = addresses(self.plan.broker_names());
        let client = connect(&brokers, self.plan.bookies).await.context("no broker serves")?;
        STEADY.create(&client).await?;
        if self.case.trigger == Trigger::Burst {
            BURST.create(&client).await?;
        }
        let (ends, known_ends) = watch::channel(None);
        let tail = read(load::client(&brokers).await?, known_ends);
        let (steady, burst) = (Load::new(STEADY, &self.trace), Load::new(BURST, &self.trace));
        let mut work = Work { steady, burst, flood: None, replay: None };
        work.steady.start_bulk(&client, self.case.backlog_bytes);
        work.steady.join().await?;
        work.steady.start_steady(&client);
        sleep(Duration::from_secs(1)).await;
        self.network.limit(Some(self.case.rate));

        let schedule =
            self.case.schedule(&self.plan, self.members.leader().context("the quorum has no leader")?);
        let before = self.traffic(&work);
        self.start_work(&brokers, &mut work).await?;
        stall::listen(&self.trace);
        self.requests.lock().extend(schedule.faults);
        let mut violations: Vec<String> = self.await_recovery(&client, &work).await?.into_iter().collect();
        violations.extend(self.check_traffic(before, self.traffic(&work)));
        violations.extend(self.check_evictions());
        if let Trigger::Stall(stall) = self.case.trigger {
            violations.extend(stall.violations(&self.members, &self.trace));
        }
        ensure!(violations.is_empty(), "{:?}: {}", self.case.trigger, violations.join("; "));
        let created = client.admin().create_topic("after", 1, [], true).await;
        created.with_context(|| format!("{:?}: the quorum takes no commands", self.case.trigger))?;

        self.requests.lock().extend(schedule.repairs.into_iter().map(|repair| (Duration::ZERO, repair)));
        self.network.limit(None);
        if let Trigger::Stall(stall) = self.case.trigger {
            stall.await_return(&self.members, &self.trace).await?;
        }
        work.steady.finish().await?;
        work.burst.finish().await?;
        if let Some(flood) = work.flood {
            flood.finish(&client).await?;
        }
        ends.send_replace(Some(load::offsets(&client, &STEADY, At::Latest).await?));
        let live = tail.await?.context("the consumer at the tail")?;
        settle::history(&client, &STEADY, &work.steady.written, live, &self.trace).await?;
        if let Some(replay) = work.replay {
            let views = replay.await?.context("the replay")?;
            ensure!(views.values().all(|view| view.stuck.is_none()), "the replay did not reach its end");
        }
        if work.burst.records() > 0 {
            settle::history(&client, &BURST, &work.burst.written, Views::new(), &self.trace).await?;
        }
        let compared = settle::replicas(&client, settle::COPIES).await?;
        // A member that was cut off learns of its eviction only now.
        let late = self.check_evictions();
        ensure!(late.is_none(), "{:?}: {}", self.case.trigger, late.unwrap_or_default());
        Ok((work.steady.records() + work.burst.records(), compared.copies))
    }

    /// Starts the clients that belong to the trigger.
    async fn start_work(&self, brokers: &[String], work: &mut Work) -> Result<()> {
        if self.case.has_replay() {
            let client = load::client(brokers).await?;
            let ends = load::offsets(&client, &STEADY, At::Latest).await?;
            work.replay = Some(read(client, watch::channel(Some(ends)).1));
        }
        if self.case.trigger == Trigger::Burst {
            // One connection gets only a part of a pool.
            for _ in 0..BURST.producers {
                work.burst.start_bulk(&load::client(brokers).await?, BURST_BYTES);
            }
            work.flood = Some(Flood::start(&load::client(brokers).await?, &brokers[0]).await?);
        }
        Ok(())
    }

    /// Waits until the throughput is back and the background work is done. Returns what is missing if that takes too long.
    async fn await_recovery(&self, client: &Client, work: &Work) -> Result<Option<String>> {
        let since = crate::now() + self.case.lasts;
        let burst_bytes = if self.case.trigger == Trigger::Burst {
            u64::from(BURST.producers) * BURST_BYTES + flood::BYTES
        } else {
            0
        };
        let needed = self.case.passes() * work.steady.bytes() + REPLICAS * burst_bytes;
        let limit = RECOVERY + Duration::from_secs(MAX_FACTOR * needed / self.case.rate);
        // A lost bookie is found only by its id.
        let mut lost = None;
        if self.case.trigger == Trigger::BookieLost {
            declare_lost(client, lost.insert(bookie_id(client, LOST_BOOKIE).await?), limit).await?;
        }
        let mut watches_pools = self.case.trigger == Trigger::Burst;
        loop {
            sleep(POLL).await;
            if watches_pools && let Some((broker, pool)) = self.members.full_pool() {
                self.trace.line(format_args!("overload: a pool is full: {pool} of {broker}"));
                watches_pools = false;
            }
            let waited = crate::now().saturating_sub(since);
            let Some(missing) = Self::missing(client, work, since, lost.as_deref()).await? else {
                self.trace.line(format_args!("overload: recovered after {waited:?} of {limit:?}"));
                return Ok(None);
            };
            if waited > limit {
                return Ok(Some(format!("not recovered after {limit:?}: {missing}")));
            }
        }
    }

    async fn missing(
        client: &Client,
        work: &Work,
        since: Duration,
        lost: Option<&str>,
    ) -> Result<Option<String>> {
        if let Some(shortfall) = work.steady.shortfall(since) {
            return Ok(Some(shortfall));
        }
        if work.replay.as_ref().is_some_and(|replay| !replay.is_finished()) {
            return Ok(Some("the replay has not finished".to_owned()));
        }
        let Some(lost) = lost else { return Ok(None) };
        let ledgers = client.admin().describe_bookie(lost).await?.ledgers;
        Ok((ledgers > 0).then(|| format!("{ledgers} ledgers still have a replica on {LOST_BOOKIE}")))
    }

    fn traffic(&self, work: &Work) -> Traffic {
        Traffic {
            produced: work.steady.bytes()
                + work.burst.bytes()
                + work.flood.as_ref().map_or(0, |_| flood::BYTES),
            to_bookies: self.network.moved("broker", "bookie"),
            from_bookies: self.network.moved("bookie", "broker") + self.network.moved("bookie", "bookie"),
        }
    }

    /// New records are written to each replica and may be read once. Older ones are read as often as the trigger requires.
    fn check_traffic(&self, before: Traffic, after: Traffic) -> Vec<String> {
        let new = after.produced - before.produced;
        let mut violations = Vec::new();
        for (what, moved, needed) in [
            ("writes", after.to_bookies - before.to_bookies, REPLICAS * new),
            ("reads", after.from_bookies - before.from_bookies, self.case.passes() * before.produced + new),
        ] {
            let text = format!("{what} moved {} KiB and needed {} KiB", moved >> 10, needed >> 10);
            self.trace.line(format_args!("overload: {text}"));
            violations.extend((moved > MAX_FACTOR * needed + OVERHEAD_BYTES).then_some(text));
        }
        violations
    }

    fn check_evictions(&self) -> Option<String> {
        let mut evicted = self.members.evicted();
        evicted.retain(|name| Some(*name) != self.case.unhealthy());
        (!evicted.is_empty()).then(|| format!("healthy members lost their sessions: {}", evicted.join(", ")))
    }
}

/// Starts a consumer that reads from the first offset up to `ends`, once they are known.
fn read(client: Client, mut ends: watch::Receiver<Option<Vec<i64>>>) -> JoinHandle<Result<Views>> {
    tokio::spawn(async move { load::read(&client, &STEADY, &mut ends, settle::PATIENCE).await })
}
