//! Administrators who change the queues and their topics while faults occur.
//!
//! Each seed leaves some kinds of change out. A purge or a deletion can explain many missing messages, and would hide other losses.

use std::{ops::Range, sync::Arc};

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use tidemill_client::ClientError;

use super::{
    Run,
    history::{Change, Operation, Setting},
    queue::{DEAD_LETTER_TOPIC, Queue, REGIONS, create_topic, filter, setting},
};

/// Longer than all jumps of a clock together.
const DELAY_MS: u64 = 30 * 86_400_000;
const TTL_MS: u64 = 500;

/// A kind of change, which takes one request or several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Enables a setting for a moment.
    Toggle(Setting),
    Filter,
    DeliveryLimit,
    Grow,
    Retention,
    Truncate,
    Purge,
    Redrive,
    RecreateDeadLetters,
    RecreateTopic,
}

/// The kinds of change that this seed makes to a queue.
fn choose_kinds(run: &Run, queue: Queue, rng: &mut StdRng) -> Vec<Kind> {
    // Never both: without a dead-letter topic, deliveries that no worker saw could drop any message at the limit.
    let giving_up =
        if rng.random_bool(0.5) { Kind::DeliveryLimit } else { Kind::Toggle(Setting::NoDeadLetters) };
    // Which messages a time to live applies to depends on the clocks of several brokers.
    let ttl = if run.disturbances.clocks_agree { 0.7 } else { 0.0 };
    let chances = match queue {
        Queue::Mail => vec![(giving_up, 0.8), (Kind::Grow, 0.5), (Kind::RecreateDeadLetters, 0.3)],
        Queue::MailDead => vec![(Kind::Redrive, 0.9)],
        Queue::Audit => vec![(Kind::Purge, 0.7)],
        Queue::Payments => vec![(Kind::Grow, 0.6), (Kind::Purge, 0.5)],
        Queue::Routed => {
            vec![(Kind::Filter, 0.7), (Kind::Toggle(Setting::Delay), 0.5), (Kind::Toggle(Setting::Ttl), ttl)]
        }
        Queue::Alerts => vec![(Kind::Truncate, 0.7), (Kind::Retention, 0.5), (Kind::RecreateTopic, 0.2)],
        Queue::Quotes => Vec::new(),
    };
    chances.into_iter().filter(|(_, chance)| rng.random_bool(*chance)).map(|(kind, _)| kind).collect()
}

/// Changes a queue until the faults are over.
pub(super) async fn change(run: Arc<Run>, queue: Queue, mut rng: StdRng) {
    let kinds = choose_kinds(&run, queue, &mut rng);
    let mut region = 0;
    while run.pause(&mut rng, 1_000..5_000).await {
        let Some(kind) = kinds.choose(&mut rng).copied() else { return };
        let only = |change: Change| vec![(change, 0..1)];
        // Each with the milliseconds to wait before it.
        let steps: Vec<(Change, Range<u64>)> = match kind {
            Kind::Toggle(setting) => {
                vec![(Change::Enable(setting), 0..1), (Change::Disable(setting), 500..2_000)]
            }
            Kind::Filter => {
                region = (region + 1) % REGIONS.len();
                only(Change::Filter(REGIONS[region]))
            }
            Kind::DeliveryLimit => only(Change::DeliveryLimit(rng.random_range(1..=3))),
            Kind::Grow => only(Change::Grow(rng.random_range(2..=3))),
            Kind::Retention => only(Change::Retention(rng.random_range(500..5_000))),
            Kind::Truncate => only(Change::Truncate),
            Kind::Purge => only(Change::Purge),
            Kind::Redrive => only(Change::Redrive),
            // The messages that wait for the missing topic must return to the queue.
            Kind::RecreateDeadLetters if kinds.contains(&Kind::Toggle(Setting::NoDeadLetters)) => vec![
                (Change::DeleteDeadLetters, 0..1),
                (Change::Enable(Setting::NoDeadLetters), 3_000..6_000),
                (Change::CreateDeadLetters, 500..1_500),
                (Change::Disable(Setting::NoDeadLetters), 0..1),
            ],
            Kind::RecreateDeadLetters => {
                vec![(Change::DeleteDeadLetters, 0..1), (Change::CreateDeadLetters, 0..4_000)]
            }
            Kind::RecreateTopic => vec![(Change::DeleteTopic, 0..1), (Change::CreateTopic, 0..1_500)],
        };
        for (change, wait_ms) in steps {
            run.pause(&mut rng, wait_ms).await;
            apply(&run, queue, change).await;
        }
    }
}

async fn apply(run: &Run, queue: Queue, change: Change) {
    let (span, result) = run.timed(Box::pin(request(run, queue, change))).await;
    let operation = Operation { queue, change, span, succeeded: result.is_ok() };
    let outcome = match (operation.succeeded, span.is_final) {
        (true, true) => "succeeded",
        (true, false) => "succeeded and may be repeated",
        (false, _) => "failed",
    };
    run.trace.line(format_args!(
        "mixed: {change:?} on {} {outcome}; it began at {:?}",
        queue.name(),
        span.began
    ));
    run.history.lock().operations.push(operation);
}

async fn request(run: &Run, queue: Queue, change: Change) -> Result<(), ClientError> {
    let (queues, admin, name, topic) = (&run.queues, run.client.admin(), queue.name(), queue.topic());
    let altered = match change {
        Change::Enable(Setting::Delay) => setting("queue.delay.ms", DELAY_MS),
        Change::Disable(Setting::Delay) => setting("queue.delay.ms", ""),
        Change::Enable(Setting::Ttl) => setting("queue.ttl.ms", TTL_MS),
        Change::Disable(Setting::Ttl) => setting("queue.ttl.ms", ""),
        Change::Enable(Setting::NoDeadLetters) => setting(DEAD_LETTER_TOPIC, ""),
        Change::Disable(Setting::NoDeadLetters) => setting(DEAD_LETTER_TOPIC, Queue::MailDead.name()),
        Change::Filter(region) => filter(region),
        Change::DeliveryLimit(limit) => setting("queue.max.deliveries", limit),
        Change::Grow(partitions) => return admin.alter_topic(topic, partitions, []).await.map(drop),
        Change::Retention(bytes) => {
            return admin.alter_topic(topic, 0, [setting("retention.bytes", bytes)]).await.map(drop);
        }
        Change::Truncate => return admin.delete_records(topic, 0, None).await.map(drop),
        Change::Purge => return queues.purge(name).await.map(drop),
        Change::Redrive => {
            if queues.redrive(name, None, None).await? > 0 {
                run.trace.line(format_args!("mixed: a redrive has moved messages"));
            }
            return Ok(());
        }
        Change::DeleteDeadLetters => return queues.delete(Queue::MailDead.name()).await,
        Change::CreateDeadLetters => return queues.create(Queue::MailDead.request()).await.map(drop),
        Change::DeleteTopic => return admin.delete_topic(topic).await,
        Change::CreateTopic => return create_topic(&run.client, topic).await,
    };
    queues.alter(name, [altered].into()).await.map(drop)
}
