//! The clients of the deletion scenario. They write to topics and queues whose records expire within the run, and to others whose
//! records must outlive it. They change the settings, list what is left about once a second, and let the oracle decide.

mod protected;
mod queue;
mod requests;
pub(crate) mod restored;
mod settings;
mod subject;
mod topic;

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_client::Client;
use tokio::{sync::watch, task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

use self::subject::Subject;
use super::{removed::ensure_allowed, timing::Disturbances};
use crate::{
    clients::{self, Stage},
    hosts::PORT,
    oracle::Reason,
    plan::Plan,
    settle::PATIENCE,
    trace::Trace,
};

/// How long the clients write and change settings.
pub(crate) const WRITES_FOR: Duration = Duration::from_secs(12);
/// How long they watch afterwards, at least. The last ledgers close, and their records reach their age.
const WATCH_FOR: Duration = Duration::from_secs(6);
/// Between two lists of a topic or queue. The oracle does not notice a deletion that is early by less than this.
const LIST_PAUSE: Duration = Duration::from_secs(1);
/// Every run must remove records for each of these reasons.
const REQUIRED: [Reason; 4] = [Reason::Requested, Reason::Retention, Reason::Replaced, Reason::Expired];

/// What the clients share.
struct Run {
    client: Client,
    trace: Trace,
    disturbances: Disturbances,
    /// Nothing more is written or changed.
    stop: CancellationToken,
}

impl Run {
    /// Waits for a random number of milliseconds. Returns false as soon as the writes are over.
    async fn pause(&self, rng: &mut StdRng, ms: Range<u64>) -> bool {
        let time = Duration::from_millis(rng.random_range(ms));
        self.stop.run_until_cancelled(sleep(time)).await.is_some()
    }
}

/// The legitimate removals and delays of all topics and queues.
#[derive(Debug, Default)]
struct Totals {
    removed: BTreeMap<Reason, usize>,
    delayed: usize,
}

impl Totals {
    /// Fails if the oracle finds a violation.
    fn of(subjects: &[Arc<Subject>], tolerance: Duration, trace: &Trace) -> Result<Self> {
        let mut totals = Self::default();
        for subject in subjects {
            let verdict = subject.account.lock().verdict(tolerance);
            ensure_allowed(subject.name, &verdict, trace)?;
            totals.delayed += verdict.delayed;
            for (reason, count) in verdict.removed {
                *totals.removed.entry(reason).or_default() += count;
            }
        }
        Ok(totals)
    }

    fn is_complete(&self) -> bool {
        self.delayed > 0 && REQUIRED.iter().all(|reason| self.removed.contains_key(reason))
    }

    /// Writes one line for each, so that they are counted as situations.
    fn trace(&self, trace: &Trace) {
        for (reason, count) in &self.removed {
            (0..*count).for_each(|_| trace.line(format_args!("oracle: removal allowed: {reason:?}")));
        }
        (0..self.delayed).for_each(|_| trace.line(format_args!("oracle: delivered after its delay")));
    }
}

/// Lists each of these to its end.
async fn list_all(run: &Run, subjects: &[Arc<Subject>]) -> Result<()> {
    let began = crate::now();
    for subject in subjects {
        loop {
            let listed = subject.list(run).await;
            if subject.is_listed_since(began) {
                break;
            }
            ensure!(crate::now() < began + PATIENCE, "{} cannot be listed: {listed:?}", subject.name);
            sleep(LIST_PAUSE).await;
        }
    }
    Ok(())
}

/// Returns the number of records and messages that were sent. The cluster's time may be off by `tolerance`.
pub(crate) async fn run(
    plan: Plan,
    tolerance: Duration,
    stage: watch::Sender<Stage>,
    trace: Trace,
) -> Result<usize> {
    let addresses =
        |names: Vec<String>| names.iter().map(|name| format!("{name}:{PORT}")).collect::<Vec<_>>();
    let formed = clients::form(addresses(plan.metas()), clients::cluster_id(&plan)).await;
    formed.context("the cluster does not come up")?;
    let client = clients::connect(&addresses(plan.broker_names()), plan.bookies).await?;
    let mut seeds = StdRng::seed_from_u64(plan.seed ^ 0x6465_6c65);
    let subjects = Subject::all(&mut seeds).map(Arc::new);
    for subject in &subjects {
        Box::pin(subject.create(&client)).await.with_context(|| format!("cannot create {}", subject.name))?;
    }
    stage.send_replace(Stage::Loaded);
    let disturbances = Disturbances::of(&plan, crate::now());
    let run = Arc::new(Run { client, trace, disturbances, stop: CancellationToken::new() });
    let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
    for subject in &subjects {
        let mut rng = || StdRng::seed_from_u64(seeds.random());
        writers.spawn(subject.clone().write(run.clone(), rng()));
        writers.spawn(subject.clone().change(run.clone(), rng()));
        readers.spawn(subject.clone().watch(run.clone()));
        if subject.has_worker() {
            readers.spawn(queue::work(subject.clone(), run.clone()));
        }
    }
    sleep(WRITES_FOR).await;
    run.stop.cancel();
    while let Some(ended) = writers.join_next().await {
        ended??;
    }
    let watched = crate::now() + WATCH_FOR;
    loop {
        if let Some(ended) = readers.try_join_next() {
            ended??;
        }
        let totals = Totals::of(&subjects, tolerance, &run.trace)?;
        let unlisted = subjects.iter().find(|subject| !subject.is_listed_since(watched));
        if unlisted.is_none() && totals.is_complete() {
            totals.trace(&run.trace);
            readers.shutdown().await;
            Box::pin(protected::run(&run, seeds, tolerance)).await?;
            return Ok(subjects.iter().map(|subject| subject.account.lock().records.len()).sum());
        }
        if crate::now() >= watched + PATIENCE {
            match unlisted {
                Some(subject) => bail!("{} cannot be read to its end", subject.name),
                None => bail!("a delay, or one of {REQUIRED:?}, never took effect: {totals:?}"),
            }
        }
        if unlisted.is_none() {
            for subject in &subjects {
                subject.extend(&run).await?;
            }
        }
        sleep(LIST_PAUSE).await;
    }
}
