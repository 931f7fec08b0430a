//! The mixed scenario: queues, a consumer group, transactions, compaction and retention on shared topics, whose settings change and
//! whose names are deleted and re-created while faults occur. It checks the accounting rule of `docs/safety.md`.
//! Beside them, `routing` runs exchanges and AMQP clients, and `progress` checks the remedies for stuck messages, if the plan
//! includes them.
//!
//! The clients accept every error. They only record what they did, and the checks decide what that proves.

mod changes;
mod check;
mod counts;
mod group;
mod history;
mod progress;
mod queue;
pub(crate) mod rebuilt;
mod routing;
mod scratch;
mod senders;
mod workers;

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use anyhow::{Result, bail, ensure};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_client::{Client, ClientError, Queues};
use tokio::{task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

use self::{
    history::{History, Outcome, Violation},
    queue::Queue,
};
pub(crate) use self::{progress::disk_faults, queue::create};
use super::timing::Disturbances;
use crate::{hosts::Host, oracle::Span, plan::Plan, trace::Trace};

/// How long the group, and then the queues, get to catch up in a healed cluster. A request that a fault has stalled can take a minute.
const PATIENCE: Duration = Duration::from_secs(90);
/// The pause before a client polls or retries.
const PAUSE: Duration = Duration::from_millis(400);

/// What the clients of the scenario share.
struct Run {
    client: Client,
    queues: Queues,
    trace: Trace,
    disturbances: Disturbances,
    history: Mutex<History>,
    /// The faults are over: nothing more is sent or changed, and workers acknowledge everything.
    stop: CancellationToken,
    /// Everything is consumed.
    done: CancellationToken,
}

impl Run {
    fn new(
        client: Client,
        plan: &Plan,
        loaded: Duration,
        stop: CancellationToken,
        trace: Trace,
    ) -> Arc<Self> {
        Arc::new(Self {
            queues: client.queues(),
            client,
            trace,
            disturbances: Disturbances::of(plan, loaded),
            history: Mutex::default(),
            stop,
            done: CancellationToken::new(),
        })
    }

    /// Starts the writers and the readers, except the transactional producer.
    fn spawn_clients(self: &Arc<Self>, rng: &mut impl FnMut() -> StdRng) -> (JoinSet<()>, JoinSet<()>) {
        let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
        for queue in [Queue::Mail, Queue::Payments, Queue::Routed, Queue::Alerts] {
            writers.spawn(senders::send(self.clone(), queue, rng()));
        }
        for queue in Queue::ALL {
            writers.spawn(changes::change(self.clone(), queue, rng()));
            readers.spawn(workers::work(self.clone(), queue, rng()));
        }
        writers.spawn(scratch::recreate(self.clone(), rng()));
        readers.spawn(group::consume(self.clone(), rng()));
        (writers, readers)
    }

    /// Makes a request, and returns when it may have taken effect.
    async fn timed<T>(
        &self,
        request: BoxFuture<'_, Result<T, ClientError>>,
    ) -> (Span, Result<T, ClientError>) {
        let began = crate::now();
        let result = request.await;
        let mut span = self.disturbances.span(began, crate::now());
        if let Err(error) = &result {
            span.is_final &= !(error.retryable || error.outcome_unknown());
            self.trace.line(format_args!("mixed: {error}"));
        }
        (span, result)
    }

    /// Makes a request whose time does not matter. A failure is only traced.
    async fn attempt<T>(&self, request: BoxFuture<'_, Result<T, ClientError>>) -> Option<T> {
        self.timed(request).await.1.ok()
    }

    /// Waits for a random number of milliseconds. Returns false as soon as the faults are over.
    async fn pause(&self, rng: &mut StdRng, ms: Range<u64>) -> bool {
        let time = Duration::from_millis(rng.random_range(ms));
        self.stop.run_until_cancelled(sleep(time)).await.is_some()
    }

    fn report(&self, violation: Violation, detail: String) {
        self.history.lock().violations.push((violation, detail));
    }
}

/// Returns a source of random generators, one for each client.
fn generators(plan: &Plan) -> impl FnMut() -> StdRng + use<> {
    let mut seeds = StdRng::seed_from_u64(plan.seed ^ 0x6c6f_6164);
    move || StdRng::seed_from_u64(seeds.random())
}

/// Works until `stop`, which comes after the faults, consumes everything, and checks the history. `loaded` is the time from which
/// the plan counts its faults.
pub(crate) async fn run(
    client: Client,
    plan: Plan,
    loaded: Duration,
    bookies: Vec<Host>,
    stop: CancellationToken,
    trace: Trace,
) -> Result<()> {
    let run = Run::new(client, &plan, loaded, stop, trace);
    let mut rng = generators(&plan);
    let (mut writers, mut readers) = run.spawn_clients(&mut rng);
    let transaction_rng = rng();
    let routed = plan.routing.then(|| tokio::spawn(routing::run(run.clone(), plan.clone(), rng())));
    let healed_at = loaded + plan.heal_at;
    let progressing =
        plan.progress.then(|| tokio::spawn(progress::run(run.clone(), plan, healed_at, bookies, rng())));

    Box::pin(senders::transact(&run, transaction_rng)).await?;
    while let Some(ended) = writers.join_next().await {
        ended?;
    }
    // First, because it also proves that no transaction holds the queues back.
    group::wait_until_read(&run).await;
    let end = Box::pin(workers::wait_until_drained(&run)).await?;
    run.done.cancel();
    while let Some(ended) = readers.join_next().await {
        ended?;
    }
    for part in [routed, progressing].into_iter().flatten() {
        part.await??;
    }

    let mut history = run.history.lock();
    let mut violations = std::mem::take(&mut history.violations);
    violations.extend(check::deliveries(&history));
    if let Some(end) = &end {
        violations.extend(check::fates(&history, end.log_start, &run.trace));
        violations.extend(counts::check(&history, end, &run.trace));
    }
    conclude(&history, &violations, &run.trace)?;
    ensure!(!history.deliveries.is_empty(), "no message was delivered");
    Ok(())
}

fn conclude(history: &History, violations: &[(Violation, String)], trace: &Trace) -> Result<()> {
    let mut kinds: BTreeMap<Violation, usize> = BTreeMap::new();
    for (violation, detail) in violations {
        *kinds.entry(*violation).or_default() += 1;
        trace.line(format_args!("violation: {violation:?}: {detail}"));
    }
    if let Some((_, detail)) = violations.first() {
        bail!("{kinds:?}, first: {detail}");
    }
    let stored = history.messages.iter().filter(|message| message.outcome == Outcome::Stored).count();
    let (deliveries, changes) = (history.deliveries.len(), history.operations.len());
    trace.line(format_args!("mixed: {stored} messages stored, {deliveries} deliveries, {changes} changes"));
    ensure!(stored > 0, "no message was stored");
    Ok(())
}
