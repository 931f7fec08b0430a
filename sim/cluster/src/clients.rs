//! What clients do in a run: form the quorum, write, read, and check everything at the end.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use tidemill_client::At;
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::ClusterId;
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use crate::{
    hosts::{Host, PORT},
    load::{
        self, Pace, Topic, Views, Written,
        group::{self, Steps},
        kept::{self, Asked},
        operator, removed,
        replay::Replay,
        rotation, topic, transactions,
    },
    plan::Plan,
    settle,
    trace::Trace,
    zones,
};

/// The cluster is up within this time.
const UP: Duration = Duration::from_secs(60);

/// How far a run is; the clients and the faults wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Boot,
    Loaded,
    Healed,
}

/// All clients of a run.
pub(crate) struct Clients {
    pub(crate) plan: Plan,
    pub(crate) stage: watch::Sender<Stage>,
    pub(crate) seen: watch::Receiver<Stage>,
    pub(crate) trace: Trace,
    pub(crate) bookies: Vec<Host>,
    /// Set if the plan has a restore.
    pub(crate) disaster: Option<load::restore::Disaster>,
}

/// What a topic is used for while faults come.
struct Used {
    topic: Topic,
    written: Vec<Written>,
    producing: JoinSet<Result<()>>,
    ends: watch::Sender<Option<Vec<i64>>>,
    reading: JoinHandle<Result<Views>>,
}

/// The group that reads the plain topic.
struct Grouped {
    steps: Steps,
    members: JoinSet<()>,
    watching: JoinHandle<Result<()>>,
    calm: CancellationToken,
    stop: CancellationToken,
}

impl Grouped {
    /// Waits until the group has read everything, and judges what it did.
    async fn end(mut self, last: &Views, trace: &Trace) -> Result<()> {
        self.watching.await??;
        self.stop.cancel();
        while let Some(ended) = self.members.join_next().await {
            ended?;
        }
        settle::group(&self.steps.all(), last, trace)
    }
}

impl Clients {
    /// Records that were sent, and copies that were compared.
    pub(crate) async fn run(mut self) -> Result<(usize, u64)> {
        let metas = self.plan.metas().iter().map(|m| format!("{m}:{PORT}")).collect();
        form(metas, cluster_id(&self.plan)).await.context("the cluster does not come up")?;
        let brokers: Vec<String> = self.plan.broker_names().iter().map(|b| format!("{b}:{PORT}")).collect();
        let client = connect(&brokers, self.plan.bookies).await.context("no broker serves")?;
        let topics = Topic::all(&self.plan);
        for topic in &topics {
            topic.create(&client).await.with_context(|| format!("topic {}", topic.name))?;
        }
        if self.plan.queues {
            Box::pin(load::queues::create(&client)).await.context("the queues")?;
        }
        if self.plan.transactions {
            transactions::create_topics(&client).await.context("the topics for transactions")?;
        }
        if self.plan.mixed {
            Box::pin(load::mixed::create(&client, &self.plan)).await.context("the mixed scenario")?;
        }
        if self.disaster.is_some() {
            Box::pin(load::restore::create(&client)).await.context("the topics for the restore")?;
        }
        self.stage.send_replace(Stage::Loaded);
        let loaded = crate::now();
        let (stop, trace, seed) = (CancellationToken::new(), self.trace.clone(), self.plan.seed);
        let mut used = Vec::new();
        for topic in topics {
            used.push(self.begin(&brokers, topic, &stop).await?);
        }
        let mut group = None;
        if self.plan.members > 0 {
            group = Some(self.group(&brokers, used[0].ends.subscribe()).await?);
        }
        let mut replaying = self.plan.packing.then(|| {
            let replay = Replay::new(&self.plan.broker_names(), used[0].topic.clone(), trace.clone());
            tokio::spawn(replay.run(seed, stop.clone()))
        });
        let asked = Asked::default();
        let mut others = JoinSet::new();
        if let Some(kept) = used.iter().map(|u| &u.topic).find(|t| t.kept_bytes > 0) {
            let own = load::client(&brokers).await?;
            others.spawn(kept::delete(own, kept.clone(), seed, asked.clone(), stop.clone(), trace.clone()));
        }
        let operating = if self.plan.operators {
            let names = self.plan.bookie_names();
            let bookie = names[usize::try_from(seed)? % names.len()].clone();
            let pause = Duration::from_millis(seed * 997 % 12_000);
            Some(tokio::spawn(operator::retire(load::client(&brokers).await?, bookie, pause, trace.clone())))
        } else {
            None
        };
        if self.plan.rotation {
            let (own, bookies) = (load::client(&brokers).await?, self.plan.bookie_names());
            others.spawn(rotation::rotate(own, bookies, self.seen.clone(), trace.clone()));
        }
        if self.plan.churn {
            let own =
                [load::client(&brokers).await?, load::client(&brokers).await?, load::client(&brokers).await?];
            others.spawn(load::churn::run(own, seed, stop.clone(), trace.clone()));
        }
        if self.plan.queues {
            others.spawn(load::queues::run(load::client(&brokers).await?, seed, stop.clone(), trace.clone()));
        }
        if self.plan.transactions {
            others.spawn(transactions::run(load::client(&brokers).await?, seed, stop.clone(), trace.clone()));
        }
        if self.plan.backup.is_some() {
            let own = load::client(&brokers).await?;
            others.spawn(load::mixed::rebuilt::run(
                own,
                self.plan.clone(),
                loaded,
                stop.clone(),
                trace.clone(),
            ));
        } else if self.plan.mixed {
            let (own, bookies) = (load::client(&brokers).await?, self.bookies.clone());
            others.spawn(load::mixed::run(
                own,
                self.plan.clone(),
                loaded,
                bookies,
                stop.clone(),
                trace.clone(),
            ));
        }
        if let Some(disaster) = self.disaster.take() {
            let own = load::client(&brokers).await?;
            others.spawn(load::restore::run(own, self.plan.clone(), disaster, trace.clone()));
        }
        self.seen.wait_for(|s| *s == Stage::Healed).await?;
        if self.plan.zones {
            zones::check_writes_continued(&self.plan, loaded, &used[0].written)?;
        }
        if let Some(group) = &group {
            group.calm.cancel();
        }
        for u in &mut used {
            let probed = Written::default();
            u.written.push(probed.clone());
            load::probe(&client, &u.topic, &probed, settle::ALIVE_WITHIN, &trace).await?;
        }
        trace.line(format_args!("client: the cluster is alive"));
        stop.cancel();
        while let Some(ended) = others.join_next().await {
            ended??;
        }
        let mut records = 0;
        for mut u in used {
            while let Some(ended) = u.producing.join_next().await {
                ended?.with_context(|| format!("a producer of {}", u.topic.name))?;
            }
            let ends = load::offsets(&client, &u.topic, At::Latest).await;
            let ends = ends.with_context(|| format!("the ends of {}", u.topic.name))?;
            u.ends.send_replace(Some(ends));
            let live = u.reading.await?.context("a reader beside the producers")?;
            trace.line(format_args!("client: the reader of {} is at the end", u.topic.name));
            records += u.written.iter().map(|w| w.lock().len()).sum::<usize>();
            let began = crate::now();
            let last = settle::history(&client, &u.topic, &u.written, live, &trace).await?;
            let truncated = if u.topic.kept_bytes > 0 { *asked.lock() } else { 0 };
            removed::check_last_read(&u.topic, &u.written, truncated, &last, &(began..crate::now()), &trace)?;
            if let Some(replaying) = replaying.take() {
                replaying.await??.check(&last).await?;
            }
            if u.topic.name == topic::PLAIN
                && let Some(group) = group.take()
            {
                group.end(&last, &trace).await?;
            }
        }
        if let Some(operating) = operating {
            operating.await??;
        }
        let copies = if self.plan.zones { usize::from(zones::REPLICAS) } else { settle::COPIES };
        let compared = settle::replicas(&client, copies).await?;
        trace.line(format_args!("replicas: {compared:?}"));
        Ok((records, compared.copies))
    }

    /// Producers and a reader of a topic.
    async fn begin(&self, brokers: &[String], topic: Topic, stop: &CancellationToken) -> Result<Used> {
        let (mut written, mut producing) = (Vec::new(), JoinSet::new());
        for index in 0..topic.producers {
            let part = Written::default();
            written.push(part.clone());
            producing.spawn(load::produce(
                load::client(brokers).await?,
                (topic.clone(), index),
                Pace { pause: self.plan.pause, patience: self.plan.patience, compresses: self.plan.packing },
                stop.clone(),
                part,
                self.trace.clone(),
            ));
        }
        let (ends, mut known) = watch::channel(None);
        let (reader, of) = (load::client(brokers).await?, topic.clone());
        let reading =
            tokio::spawn(async move { load::read(&reader, &of, &mut known, settle::PATIENCE).await });
        Ok(Used { topic, written, producing, ends, reading })
    }

    async fn group(&self, brokers: &[String], ends: watch::Receiver<Option<Vec<i64>>>) -> Result<Grouped> {
        let steps = Steps::new(&self.trace);
        let (calm, stop) = (CancellationToken::new(), CancellationToken::new());
        let mut members = JoinSet::new();
        for place in 0..self.plan.members {
            let (own, whose) = (load::client(brokers).await?, (place, self.plan.seed));
            members.spawn(group::members(own, whose, steps.clone(), calm.clone(), stop.clone()));
        }
        let own = load::client(brokers).await?;
        let watching =
            tokio::spawn(group::watch(own, self.plan.partitions, steps.clone(), ends, settle::PATIENCE));
        Ok(Grouped { steps, members, watching, calm, stop })
    }
}

pub(crate) fn cluster_id(plan: &Plan) -> ClusterId {
    ClusterId(uuid::Uuid::from_u64_pair(plan.seed, 1))
}

/// Makes a quorum of the empty members.
pub(crate) async fn form(addresses: Vec<String>, id: ClusterId) -> Result<()> {
    let sup = Supervisor::new(Health::new());
    let client = MetaClient::connect(MetaClientConfig::new(addresses.clone()), &sup);
    let end = Instant::now() + UP;
    loop {
        let tried = client.initialize(id, &addresses).await;
        match tried {
            Ok(()) => break,
            Err(e) if Instant::now() >= end => return Err(e.into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    loop {
        match client.raise_feature_level(0, false).await {
            Ok(_) => break,
            Err(e) if Instant::now() >= end => return Err(e.into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    sup.stop().await;
    Ok(())
}

/// Waits for the brokers and for all bookies.
pub(crate) async fn connect(brokers: &[String], bookies: usize) -> Result<tidemill_client::Client> {
    let end = Instant::now() + UP;
    let client = loop {
        match load::client(brokers).await {
            Ok(client) => break client,
            Err(e) if Instant::now() >= end => return Err(e),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    };
    loop {
        let status = client.admin().cluster_status().await;
        let up =
            status.as_ref().is_ok_and(|s| s.members.iter().filter(|m| m.role == "bookie").count() == bookies);
        if up {
            break;
        }
        if Instant::now() >= end {
            bail!("not all members are there: {status:?}");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(client)
}
