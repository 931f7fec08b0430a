//! A consumer group on the shared topic, which is deleted and re-created.

use std::{sync::Arc, time::Duration};

use rand::{RngExt, rngs::StdRng};
use tidemill_client::{CommitMode, ConsumedBatch, Event, GroupConsumer, GroupConsumerConfig, GroupEvent};
use tokio::time::{Instant, sleep};

use super::{PATIENCE, PAUSE, Run, history::Violation, queue::ORDERS};

const GROUP: &str = "billing";
/// Only a record that a queue has moved has this header.
const MOVED: &str = "tidemill-message-id";

/// Runs one member after another until everything is consumed.
pub(super) async fn consume(run: Arc<Run>, mut rng: StdRng) {
    let config = GroupConsumerConfig {
        commit: CommitMode::Auto { every: Duration::from_secs(1) },
        session_timeout: Some(Duration::from_secs(4)),
        rebalance_timeout: Some(Duration::from_secs(4)),
        ..GroupConsumerConfig::new(GROUP, [ORDERS])
    };
    while !run.done.is_cancelled() {
        if let Some(mut member) = run.attempt(run.client.group_consumer(config.clone())).await {
            let until = Instant::now() + Duration::from_millis(rng.random_range(3_000..8_000));
            read(&run, &mut member, until).await;
            run.attempt(Box::pin(member.close())).await;
        }
        if !run.stop.is_cancelled() && rng.random_bool(0.6) {
            delete(&run).await;
        }
        sleep(PAUSE).await;
    }
}

/// Reads until the member fails, or until `until` if the faults are not over by then.
async fn read(run: &Run, member: &mut GroupConsumer, until: Instant) {
    while !run.done.is_cancelled() && (run.stop.is_cancelled() || Instant::now() < until) {
        let Some(events) = run.attempt(member.poll(PAUSE)).await else { return };
        let mut has_failed = false;
        for event in events {
            match event {
                GroupEvent::Read(Event::Batch(batch)) => record(run, batch),
                GroupEvent::Read(Event::Failed { error, .. }) if error.retryable => {}
                // A skipped message shows at the end.
                GroupEvent::Read(other) => {
                    run.trace.line(format_args!("mixed: group {GROUP} gets {other:?}"));
                    has_failed |= !matches!(other, Event::Gap(_));
                }
                GroupEvent::Assigned(_) | GroupEvent::Revoking(_) | GroupEvent::Lost(_) => {}
            }
        }
        if has_failed {
            return;
        }
    }
}

fn record(run: &Run, batch: ConsumedBatch) {
    let mut history = run.history.lock();
    for record in batch.records {
        let body = record.value.as_deref().unwrap_or_default();
        let Some(message) = history.recognize(GROUP, ORDERS, body) else { continue };
        if record.headers.iter().any(|header| header.key_str() == MOVED) {
            let detail =
                format!("group {GROUP} read the redrive of message {message} at offset {}", record.offset);
            history.violations.push((Violation::SawRedrive, detail));
        }
        let incarnation = history.group_incarnation;
        history.group_read.insert(message, incarnation);
    }
}

/// After a deletion, the group has no offsets and must read everything again.
async fn delete(run: &Run) {
    let groups = run.client.groups();
    if run.attempt(groups.delete(GROUP)).await.is_none() {
        return;
    }
    run.trace.line(format_args!("mixed: the group was deleted"));
    run.history.lock().group_incarnation += 1;
    let committed = run.attempt(groups.committed(GROUP, &[])).await.unwrap_or_default();
    if committed.iter().any(|position| position.offset.is_some()) {
        run.report(Violation::Inherited, format!("the deleted group {GROUP} has offsets: {committed:?}"));
    }
}

/// Waits until the group's last incarnation has read every stored message. Reports it if that takes too long.
pub(super) async fn wait_until_read(run: &Run) {
    let deadline = Instant::now() + PATIENCE;
    while let Some(message) = first_unread(run) {
        if Instant::now() >= deadline {
            return run.report(Violation::Stranded, format!("group {GROUP} does not get message {message}"));
        }
        sleep(PAUSE).await;
    }
}

fn first_unread(run: &Run) -> Option<usize> {
    let history = run.history.lock();
    let mut stored = history.stored(ORDERS).into_iter().map(|(index, _)| index);
    stored.find(|index| history.group_read.get(index) != Some(&history.group_incarnation))
}
