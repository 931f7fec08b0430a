//! The broker that coordinates a group dies in the middle of a rebalance, at each of its steps at once: one group stands before each
//! call when it is killed. Whatever became of the call, it is made again, and the rebalance ends as if nothing had happened.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use futures::future::{try_join, try_join_all};
use tidemill_client::{
    Client, ErrorCode,
    v1::{self, GroupAssignment, groups_client::GroupsClient},
};
use tidemill_e2e::{Cluster, Options, client};
use tokio::sync::Barrier;
use tonic::{Response, Status, transport::Channel};

use super::{LIMIT, at, code};

const PARTITIONS: u32 = 6;
/// Calls of the script.
const STEPS: usize = 13;
const TOPIC: &str = "t";

/// Two members that share a topic by unary calls, and which of the calls meets the death of the coordinator.
struct Script {
    group: String,
    brokers: Vec<String>,
    meets: usize,
    step: usize,
    blow: Option<Arc<Barrier>>,
    /// Codes of answers that said "come again".
    refusals: BTreeSet<&'static str>,
}

fn parts(of: &[v1::AssignedPartition]) -> BTreeSet<u32> {
    of.iter().map(|p| p.partition).collect()
}

impl Script {
    async fn coordinator(&self) -> Result<GroupsClient<Channel>, Status> {
        let mut last = Status::unavailable("no broker");
        for b in &self.brokers {
            let found = async {
                let any = connect(b).await?;
                let request = v1::FindCoordinatorRequest { group: self.group.clone() };
                let told = any.clone().find_coordinator(request).await?.into_inner();
                connect(&told.address).await
            };
            match found.await {
                Ok(stub) => return Ok(stub),
                Err(s) => last = s,
            }
        }
        Err(last)
    }

    /// The next step. A call that was answered with "come again", or not at all, is made again; any other refusal is the step's.
    async fn call<T>(
        &mut self,
        call: impl AsyncFn(GroupsClient<Channel>) -> Result<Response<T>, Status>,
    ) -> Result<Result<T, ErrorCode>> {
        let mut ready = None;
        if self.step == self.meets
            && let Some(blow) = self.blow.take()
        {
            // With the connection made, so that the call is what the death meets.
            ready = Some(self.coordinator().await?);
            blow.wait().await;
        }
        self.step += 1;
        let end = Instant::now() + LIMIT;
        loop {
            let tried = match ready.take() {
                Some(stub) => call(stub).await,
                None => match self.coordinator().await {
                    Ok(stub) => call(stub).await,
                    Err(s) => Err(s),
                },
            };
            match tried {
                Ok(answer) => return Ok(Ok(answer.into_inner())),
                Err(s) => match code::<()>(Err(s.clone())) {
                    Some(c) if !c.retryable() && c != ErrorCode::OutcomeUnknown => return Ok(Err(c)),
                    _ if Instant::now() >= end => bail!("{}: no answer in {LIMIT:?}: {s}", self.group),
                    told => self.refusals.extend(told.map(ErrorCode::wire)),
                },
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn ok<T>(
        &mut self,
        what: &str,
        call: impl AsyncFn(GroupsClient<Channel>) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let step = self.step;
        let told = self.call(call).await?;
        told.map_err(|c| anyhow::anyhow!("{}, step {step}, {what}: {}", self.group, c.wire()))
    }

    async fn join(&mut self, member: &str) -> Result<GroupAssignment> {
        let request = v1::JoinGroupRequest {
            group: self.group.clone(),
            member: member.into(),
            incarnation: 7,
            attempt: 1,
            subscription: Some(v1::Subscription { topics: vec![TOPIC.into()], pattern: String::new() }),
            ..v1::JoinGroupRequest::default()
        };
        self.ok("join", async |mut c| c.join_group(request.clone()).await).await
    }

    /// Tells what it owns until the answer is what is waited for.
    async fn beat(
        &mut self,
        last: &GroupAssignment,
        until: impl Fn(&GroupAssignment) -> bool,
    ) -> Result<GroupAssignment> {
        let owned = last.assigned.iter().map(|p| v1::GroupPartition {
            topic: TOPIC.into(),
            partition: p.partition,
            ..v1::GroupPartition::default()
        });
        let request = v1::HeartbeatRequest {
            group: self.group.clone(),
            member: last.member.clone(),
            epoch: last.epoch,
            revision: last.revision,
            owned: Some(v1::OwnedPartitions { partitions: owned.collect() }),
            ..v1::HeartbeatRequest::default()
        };
        let end = Instant::now() + LIMIT;
        loop {
            let now = self.ok("heartbeat", async |mut c| c.heartbeat(request.clone()).await).await?;
            if until(&now) {
                return Ok(now);
            }
            ensure!(Instant::now() < end, "{}: still {now:?}", self.group);
            // One step, however often it takes.
            self.step -= 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn commit(&mut self, by: &GroupAssignment, of: &BTreeSet<u32>, add: i64) -> Result<()> {
        let offsets = of.iter().map(|p| v1::OffsetToCommit {
            topic: TOPIC.into(),
            partition: *p,
            offset: i64::from(*p) + add,
            ..v1::OffsetToCommit::default()
        });
        let request = v1::CommitOffsetsRequest {
            group: self.group.clone(),
            member: by.member.clone(),
            epoch: by.epoch,
            offsets: offsets.collect(),
            ..v1::CommitOffsetsRequest::default()
        };
        let end = Instant::now() + LIMIT;
        loop {
            let done = self.ok("commit", async |mut c| c.commit_offsets(request.clone()).await).await?;
            let refused: Vec<_> = done.results.iter().filter_map(|r| r.error.as_ref()).collect();
            if refused.is_empty() {
                return Ok(());
            }
            // The end of a partition whose owner died as well is not known for a moment.
            let later = refused.iter().all(|e| e.retryable);
            ensure!(later && Instant::now() < end, "{}: commit: {refused:?}", self.group);
            self.step -= 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn committed(&mut self, by: &GroupAssignment) -> Result<BTreeMap<u32, i64>> {
        let request = v1::FetchOffsetsRequest {
            group: self.group.clone(),
            member: by.member.clone(),
            epoch: by.epoch,
            ..Default::default()
        };
        let found = self.ok("fetch offsets", async |mut c| c.fetch_offsets(request.clone()).await).await?;
        Ok(found.offsets.into_iter().map(|o| (o.partition, o.offset - i64::from(o.partition))).collect())
    }

    /// A member reads, another one comes, gets its half with the offsets that were committed, and leaves again.
    async fn run(mut self) -> Result<BTreeSet<&'static str>> {
        let all: BTreeSet<u32> = (0..PARTITIONS).collect();
        let half = PARTITIONS as usize / 2;
        let a = self.join("a").await?;
        ensure!(parts(&a.assigned) == all, "{a:?}");
        self.commit(&a, &all, 1).await?;
        let b = self.join("b").await?;
        ensure!(b.assigned.is_empty(), "granted before it was given up: {b:?}");
        let a = self.beat(&a, |a| a.revoking.len() == half).await?;
        let given = parts(&a.revoking);
        ensure!(parts(&a.assigned).is_disjoint(&given), "{a:?}");
        // What was processed before it is given up.
        self.commit(&a, &given, 5).await?;
        let b = self.beat(&b, |_| true).await?;
        ensure!(b.assigned.is_empty(), "granted before it was given up: {b:?}");
        let a = self.beat(&a, |a| a.revoking.is_empty()).await?;
        let b = self.beat(&b, |b| !b.assigned.is_empty()).await?;
        ensure!(parts(&b.assigned) == given && parts(&a.assigned).is_disjoint(&given), "{a:?} {b:?}");
        let found = self.committed(&b).await?;
        let want = |p: &u32, theirs| (*p, if given.contains(p) { theirs } else { 1 });
        ensure!(found == all.iter().map(|p| want(p, 5)).collect(), "{}: {found:?}", self.group);
        self.commit(&b, &given, 7).await?;
        let leave = v1::LeaveGroupRequest {
            group: self.group.clone(),
            member: "b".into(),
            epoch: b.epoch,
            ..Default::default()
        };
        // When the first one was heard and not answered, the second one meets nobody.
        let left = self.call(async |mut c| c.leave_group(leave.clone()).await).await?;
        ensure!(matches!(left, Ok(_) | Err(ErrorCode::UnknownMember)), "leave: {left:?}");
        let a = self.beat(&a, |a| a.assigned.len() == PARTITIONS as usize).await?;
        let found = self.committed(&a).await?;
        ensure!(found == all.iter().map(|p| want(p, 7)).collect(), "{}: {found:?}", self.group);
        ensure!(self.step == STEPS, "{} steps", self.step);
        Ok(self.refusals)
    }
}

async fn connect(address: &str) -> Result<GroupsClient<Channel>, Status> {
    let to =
        Channel::from_shared(format!("http://{address}")).map_err(|e| Status::internal(e.to_string()))?;
    // A call to a process that died without a word ends, too.
    let channel = to.timeout(Duration::from_secs(10)).connect().await;
    Ok(GroupsClient::new(channel.map_err(|e| Status::unavailable(e.to_string()))?))
}

/// The broker that owns the only partition of the offsets topic, which the first call of a group makes.
async fn coordinator_of_all(client: &Client) -> Result<String> {
    let end = Instant::now() + LIMIT;
    loop {
        let told = client.admin().describe_partition(tidemill_types::OFFSETS_TOPIC, 0).await;
        match told.map(|t| t.partition.map(|p| p.owner_name).unwrap_or_default()) {
            Ok(name) if !name.is_empty() => return Ok(name),
            other => ensure!(Instant::now() < end, "nobody coordinates: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_coordinator_is_killed_at_every_step_of_a_rebalance() -> Result<()> {
    // One partition: all groups have one coordinator.
    let set = vec!["broker.internal-partitions=1".to_owned()];
    let options = Options { brokers: 3, set, ..Options::default() };
    let mut cluster = tokio::task::spawn_blocking(|| Cluster::start(options)).await??;
    at(&cluster, &["topic", "create", TOPIC, &format!("--partitions={PARTITIONS}")], b"")?.ok()?;
    for p in 0..PARTITIONS {
        let lines: String = (0..20).map(|n| format!("{n}\n")).collect();
        at(&cluster, &["produce", TOPIC, &format!("--partition={p}")], lines.as_bytes())?.ok()?;
    }
    let client = client(&cluster.server()).await?;
    let brokers: Vec<String> =
        client.admin().describe([TOPIC]).await?.brokers.into_iter().map(|b| b.address).collect();
    let mut refusals = BTreeSet::new();
    // What the calls have come to when it dies differs: on their way, in the log, answered.
    for (round, after) in [0, 2, 10].map(Duration::from_millis).into_iter().enumerate() {
        let blow = Arc::new(Barrier::new(STEPS + 1));
        let scripts = (0..STEPS).map(|meets| {
            let script = Script {
                group: format!("g-{round}-{meets}"),
                brokers: brokers.clone(),
                meets,
                step: 0,
                blow: Some(blow.clone()),
                refusals: BTreeSet::new(),
            };
            script.run()
        });
        let kill = async {
            let owner = coordinator_of_all(&client).await?;
            let old = cluster.pid(&owner)?;
            let there = tokio::time::timeout(LIMIT, blow.wait()).await;
            there.with_context(|| format!("the groups did not come to their steps in {LIMIT:?}"))?;
            tokio::time::sleep(after).await;
            cluster.kill(&owner)?;
            anyhow::Ok((owner, old))
        };
        let (told, (owner, old)) = try_join(try_join_all(scripts), kill).await?;
        refusals.extend(told.into_iter().flatten());
        cluster.restarted(&owner, old)?;
    }
    let words = [
        ErrorCode::NotOwner,
        ErrorCode::NoOwner,
        ErrorCode::NotReady,
        ErrorCode::OutcomeUnknown,
        ErrorCode::DeadlineExceeded,
    ]
    .map(ErrorCode::wire);
    ensure!(refusals.iter().all(|c| words.contains(c)), "{refusals:?}");
    cluster.stop()
}
