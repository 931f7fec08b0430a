//! Workers that are slow and fail while faults occur, and then drain the queues.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{At, Isolation, OffsetQuery, Settlement, v1};
use tokio::time::{Instant, sleep};

use super::{
    PATIENCE, PAUSE, Run, counts,
    history::{Action, Change, Delivery, Violation},
    queue::{EVENTS, Queue},
};
use crate::oracle::Span;

/// The state of the drained queues.
pub(super) struct End {
    /// No count was read before this time.
    pub(super) counted: Duration,
    pub(super) counts: BTreeMap<Queue, v1::QueueCounts>,
    /// The offsets in each queue's topic afterwards, unless that may have been deleted.
    pub(super) offsets: BTreeMap<Queue, u64>,
    /// The log start of [`EVENTS`] afterwards. `i64::MAX` if that topic may have been deleted.
    pub(super) log_start: i64,
}

/// Works until everything is consumed.
pub(super) async fn work(run: Arc<Run>, queue: Queue, mut rng: StdRng) {
    // A queue without requests reads its topics only now and then, so changes meet records that it has not read.
    let is_idle = match queue {
        Queue::MailDead => true,
        Queue::Routed | Queue::Alerts | Queue::Quotes => rng.random_bool(0.6),
        Queue::Mail | Queue::Audit | Queue::Payments => false,
    };
    if is_idle {
        run.stop.cancelled().await;
    }
    while !run.done.is_cancelled() {
        if !run.stop.is_cancelled() && rng.random_bool(0.3) {
            counts::sample(&run, queue).await;
        }
        // Fewer than are sent, so that there is a backlog.
        let max = if run.pause(&mut rng, 400..1_200).await { rng.random_range(1..=3) } else { 200 };
        let (span, received) = run.timed(run.queues.receive(queue.name(), max, PAUSE)).await;
        let messages = received.unwrap_or_default().messages;
        if messages.is_empty() {
            sleep(PAUSE).await;
            continue;
        }
        let held = record(&run, queue, span, messages, &mut rng);
        for (action, settlement) in [
            (Action::Acknowledge, Settlement::Acknowledge),
            (Action::Release, Settlement::Release { delay: None, error: "failed".into() }),
            (Action::Reject, Settlement::Reject { error: "poison".into() }),
        ] {
            let chosen = held.iter().filter(|held| held.action == action).cloned().collect();
            settle(&run, queue, chosen, settlement).await;
        }
    }
}

/// A leased message.
#[derive(Clone)]
struct Held {
    delivery: usize,
    receipt: String,
    action: Action,
}

/// Records the deliveries of one response, and decides what to do with each.
fn record(
    run: &Run,
    queue: Queue,
    received: Span,
    messages: Vec<v1::QueueMessage>,
    rng: &mut StdRng,
) -> Vec<Held> {
    let mut history = run.history.lock();
    let (response, mut held) = (history.deliveries.len(), Vec::new());
    for leased in messages {
        let Some(message) = history.recognize(queue.name(), queue.origin().topic(), &leased.body) else {
            continue;
        };
        let action = match rng.random_range(0..12) {
            _ if run.stop.is_cancelled() => Action::Acknowledge,
            0 => Action::Crash,
            1 => Action::Release,
            2..=5 if queue == Queue::Mail => Action::Reject,
            _ => Action::Acknowledge,
        };
        let position = (leased.partition, leased.offset);
        run.trace.line(format_args!(
            "mixed: {} delivers message {message} at {position:?}: {action:?}",
            queue.name()
        ));
        held.push(Held { delivery: history.deliveries.len(), receipt: leased.receipt, action });
        history.deliveries.push(Delivery {
            queue,
            message,
            id: leased.id,
            position,
            response,
            received,
            action,
            settled: Span::since(crate::now()),
            accepted: None,
        });
    }
    held
}

async fn settle(run: &Run, queue: Queue, held: Vec<Held>, settlement: Settlement) {
    if held.is_empty() {
        return;
    }
    let receipts = held.iter().map(|held| held.receipt.clone()).collect();
    let (span, refused) = run.timed(run.queues.settle_all(queue.name(), receipts, settlement)).await;
    let mut history = run.history.lock();
    for (i, held) in held.into_iter().enumerate() {
        let delivery = &mut history.deliveries[held.delivery];
        delivery.settled = span;
        delivery.accepted = refused.as_ref().ok().map(|refused| refused.iter().all(|(index, _)| *index != i));
    }
}

/// Waits until all queues are empty. Reports it, and returns `None`, if that takes too long.
pub(super) async fn wait_until_drained(run: &Run) -> Result<Option<End>> {
    let deadline = Instant::now() + PATIENCE;
    let lost_dead_letters = run.history.lock().has_requested(Queue::Mail, Change::DeleteDeadLetters);
    let mut previous = BTreeMap::new();
    loop {
        if lost_dead_letters {
            // In every round, because a late attempt of the deletion can still arrive.
            run.attempt(run.queues.create(Queue::MailDead.request())).await;
        }
        let (counted, mut counts) = (crate::now(), BTreeMap::new());
        for queue in Queue::ALL {
            if let Some(found) = run.attempt(run.queues.describe(queue.name())).await {
                counts.insert(queue, found.counts.unwrap_or_default());
            }
        }
        let busy = Queue::ALL.into_iter().find(|q| !counts.get(q).is_some_and(|c| is_drained(*q, c)));
        // Messages move between the queues, so one round alone could miss some.
        if busy.is_none() && counts == previous {
            let (offsets, log_start) = (offsets(run).await?, log_start(run).await?);
            return Ok(Some(End { counted, counts, offsets, log_start }));
        }
        if let Some(queue) = busy.filter(|_| Instant::now() >= deadline) {
            run.report(
                Violation::Stranded,
                format!("{} does not drain: {:?}", queue.name(), counts.get(&queue)),
            );
            return Ok(None);
        }
        previous = counts;
        sleep(PAUSE).await;
    }
}

fn is_drained(queue: Queue, counts: &v1::QueueCounts) -> bool {
    counts.available + counts.unread + counts.in_flight + counts.moving == 0
        && (counts.delayed == 0 || queue == Queue::Routed)
}

async fn offsets(run: &Run) -> Result<BTreeMap<Queue, u64>> {
    let (client, mut all) = (run.client.with_isolation(Isolation::ReadUncommitted), BTreeMap::new());
    for queue in Queue::ALL {
        let deletion = if queue == Queue::MailDead { Change::DeleteDeadLetters } else { Change::DeleteTopic };
        if run.history.lock().has_requested(queue.origin(), deletion) {
            continue;
        }
        // Not the client's cached number, because the topic may have grown.
        let partitions = run.queues.describe(queue.name()).await?.partitions;
        let queries: Vec<OffsetQuery> = (0..partitions)
            .map(|partition| OffsetQuery { topic: queue.topic().into(), partition, at: At::Latest })
            .collect();
        let ends = client.list_offsets(&queries).await?;
        all.insert(queue, u64::try_from(ends.iter().filter_map(|end| end.offset).sum::<i64>())?);
    }
    Ok(all)
}

async fn log_start(run: &Run) -> Result<i64> {
    if run.history.lock().has_requested(Queue::Alerts, Change::DeleteTopic) {
        return Ok(i64::MAX);
    }
    let queries = [OffsetQuery { topic: EVENTS.into(), partition: 0, at: At::Earliest }];
    let found = run.client.list_offsets(&queries).await?;
    found.first().and_then(|found| found.offset).context("a partition has no log start")
}
