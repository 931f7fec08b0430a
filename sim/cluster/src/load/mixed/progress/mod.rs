//! The part of the mixed scenario that checks progress. Disks fill up, queues reach limits, and targets refuse dead letters. None of
//! this ends with the faults. Once a documented remedy is applied, every message must reach an end state and every key must continue.

mod case;
mod check;
mod disks;
mod driver;
mod operator;

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_client::{Client, ClientConfig, ClientError, Queues, v1};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

pub(crate) use self::disks::faults as disk_faults;
use self::{case::Case, driver::Driver};
use super::{PAUSE, Run, history::Violation};
use crate::{
    hosts::{Host, PORT},
    plan::Plan,
};

/// A queue that accepts the dead letters of all cases.
const SPARE: &str = "dead-letters";
/// How long each step may take in a healed cluster. A request that a fault has stalled takes up to a minute.
const STEP_TIMEOUT: Duration = Duration::from_secs(75);
/// How long a send is retried. Full disks and full queues return retryable errors.
const SEND_TIMEOUT: Duration = Duration::from_millis(1_500);

/// What the clients of this part share.
struct Progress {
    run: Arc<Run>,
    /// A client that gives up after [`SEND_TIMEOUT`].
    sender: Queues,
    /// The faults are over, and the disks have room.
    healed: CancellationToken,
}

impl Progress {
    async fn send(&self, queue: &str, key: &str, body: String) -> Result<(), ClientError> {
        let key = Some(key.to_owned().into());
        let message = v1::OutgoingMessage { body: body.into(), key, ..Default::default() };
        self.sender.send(queue, vec![message]).await?.into_iter().try_for_each(|result| result.map(drop))
    }

    async fn counts(&self, queue: &str) -> Option<v1::QueueCounts> {
        self.run.attempt(self.run.queues.describe(queue)).await?.counts
    }

    /// Traces a situation that `sometimes.rs` counts.
    fn note(&self, what: std::fmt::Arguments<'_>) {
        self.run.trace.line(format_args!("progress: {what}"));
    }

    /// Repeats a request until it succeeds.
    async fn insist<T, F: Future<Output = Result<T, ClientError>>>(&self, request: impl Fn() -> F) -> T {
        loop {
            match request().await {
                Ok(response) => return response,
                Err(error) => self.run.trace.line(format_args!("mixed: {error}")),
            }
            sleep(PAUSE).await;
        }
    }
}

/// Runs a step for at most [`STEP_TIMEOUT`]. `failure` describes what it means if that is not enough.
async fn within<T>(failure: &str, step: impl Future<Output = T>) -> Result<T> {
    timeout(STEP_TIMEOUT, step).await.map_err(|_| anyhow!("{failure}"))
}

/// The messages that have not reached an end state.
fn held(c: &v1::QueueCounts) -> u64 {
    c.available + c.unread + c.delayed + c.in_flight + c.moving
}

/// A queue whose topic stays on the bookies, so that offloading frees no space.
fn local_queue(name: &str) -> v1::CreateQueueRequest {
    let topic_config = [super::queue::setting("offload.enabled", false)].into();
    v1::CreateQueueRequest { name: name.to_owned(), topic_config, ..Default::default() }
}

/// Creates the queues, exchanges and tenants, before the faults begin.
pub(super) async fn create(client: &Client, plan: &Plan) -> Result<()> {
    client.queues().create(local_queue(SPARE)).await?;
    for case in Case::of(plan.seed) {
        Box::pin(case.create(client)).await?;
    }
    Box::pin(disks::create(client, plan)).await
}

/// Works until every case has ended, and reports violations to `run`. The faults end at `healed_at`.
pub(super) async fn run(
    run: Arc<Run>,
    plan: Plan,
    healed_at: Duration,
    bookies: Vec<Host>,
    mut seeds: StdRng,
) -> Result<()> {
    let brokers = plan.broker_names().into_iter().map(|broker| format!("{broker}:{PORT}"));
    let config = ClientConfig { timeout: SEND_TIMEOUT, ..ClientConfig::new(brokers) };
    let sender = crate::load::transactions::retried(|| Client::connect(config.clone())).await?.queues();
    let progress = Arc::new(Progress { run, sender, healed: CancellationToken::new() });
    let mut cases = JoinSet::new();
    for case in Case::of(plan.seed) {
        cases.spawn(Driver::new(progress.clone(), case, StdRng::seed_from_u64(seeds.random())).run());
    }
    if let Err(error) = Box::pin(disks::free(&progress, &plan, healed_at, &bookies)).await {
        progress.run.report(Violation::Stuck, error.to_string());
        bookies.iter().for_each(Host::enlarge);
    }
    progress.healed.cancel();
    while let Some(ended) = cases.join_next().await {
        ended?;
    }
    // The comparison of the replicas needs room for repairs on every bookie.
    bookies.iter().for_each(Host::enlarge);
    Ok(())
}
