//! Queues that are used, deleted and created again under the same name, and must inherit nothing.
//!
//! The incarnations of a name are alternately standard and FIFO, so a creation that succeeds proves that the previous one is gone.
//! A name is abandoned as soon as a late request of one incarnation could reach the next.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{ClientError, ErrorCode, Settlement, v1};
use tokio::time::sleep;

use super::{
    Run,
    history::Violation,
    queue::{ORDERS, setting},
};

/// Attempts to create a queue while its predecessor is being deleted.
const ATTEMPTS: u32 = 8;
/// No lease ends during a run.
const LEASE_MS: u64 = 3_600_000;

/// Uses one name after another until the faults are over.
pub(super) async fn recreate(run: Arc<Run>, mut rng: StdRng) {
    let mut number = 0_u32;
    while run.pause(&mut rng, 500..2_500).await {
        number += 1;
        let name = Name { run: &run, name: format!("scratch-{number}"), is_shared: rng.random_bool(0.6) };
        name.recreate(&mut rng).await;
        run.attempt(run.queues.delete(&name.name)).await;
    }
}

struct Name<'a> {
    run: &'a Run,
    name: String,
    /// Whether its queues read the shared topic instead of their own.
    is_shared: bool,
}

impl Name<'_> {
    async fn recreate(&self, rng: &mut StdRng) {
        let (run, groups, mut fifo) = (self.run, self.run.client.groups(), rng.random_bool(0.5));
        if !self.create(fifo).await {
            return;
        }
        while self.check_and_use(fifo).await.is_some() && run.pause(rng, 500..2_500).await {
            fifo = !fifo;
            let as_group = self.is_shared && rng.random_bool(0.6);
            let deletion = if as_group { groups.delete(&self.name) } else { run.queues.delete(&self.name) };
            // At the same time, as a controller would do it.
            let ((deleted, _), created) = tokio::join!(run.timed(deletion), self.create(fifo));
            // A repeated deletion could remove the new queue and leave its topic to the next.
            if !(created && (self.is_shared || deleted.is_final)) {
                return;
            }
            run.trace.line(format_args!("mixed: a queue was re-created: {}", self.name));
        }
    }

    async fn create(&self, fifo: bool) -> bool {
        let topics = self.is_shared.then(|| setting("queue.topics", ORDERS));
        let settings = topics.into_iter().chain([setting("queue.lease.ms", LEASE_MS)]).collect();
        let request =
            v1::CreateQueueRequest { name: self.name.clone(), fifo, settings, ..Default::default() };
        for _ in 0..ATTEMPTS {
            let (_, result) = self.run.timed(self.run.queues.create(request.clone())).await;
            match result {
                Err(e) if e.code == Some(ErrorCode::QueueExists) => sleep(Duration::from_millis(20)).await,
                result => return result.is_ok(),
            }
        }
        false
    }

    /// Checks a new incarnation, and leaves leases and an acknowledgement in it. `None` if the name must be abandoned.
    async fn check_and_use(&self, fifo: bool) -> Option<()> {
        let (queues, name) = (&self.run.queues, self.name.as_str());
        let queue = self.run.attempt(queues.describe(name)).await.filter(|queue| queue.fifo == fifo)?;
        let counts = queue.counts.unwrap_or_default();
        let waiting = if self.is_shared { 0 } else { counts.available + counts.unread };
        if counts.acknowledged + counts.in_flight + counts.dropped + waiting > 0 {
            self.run.report(Violation::Inherited, format!("the new queue {name} has {counts:?}"));
        }
        if !self.is_shared {
            let message = v1::OutgoingMessage { key: Some("key".into()), ..Default::default() };
            let results = self.certain(queues.send(name, vec![message; 3])).await?;
            results.iter().all(Result::is_ok).then_some(())?;
        }
        let mut leased: Vec<v1::QueueMessage> = Vec::new();
        for _ in 0..2 {
            leased.extend(self.certain(queues.receive(name, 1, Duration::ZERO)).await?.messages);
        }
        if let Some(message) = leased.iter().find(|message| message.deliveries != 1) {
            let detail = format!("the new queue {name} begins with delivery {}", message.deliveries);
            self.run.report(Violation::Inherited, detail);
        }
        if let [a, b] = leased.as_slice()
            && fifo
            && (a.partition, &a.key) == (b.partition, &b.key)
            && a.offset != b.offset
        {
            let detail =
                format!("the new FIFO queue {name} leases offsets {} and {} of one key", a.offset, b.offset);
            self.run.report(Violation::Inherited, detail);
        }
        if let Some(first) = leased.first() {
            self.certain(queues.settle(name, &first.receipt, Settlement::Acknowledge)).await?;
        }
        Some(())
    }

    /// The response, if no attempt of the request can take effect later.
    async fn certain<T>(&self, request: BoxFuture<'_, Result<T, ClientError>>) -> Option<T> {
        let (span, result) = self.run.timed(request).await;
        result.ok().filter(|_| span.is_final)
    }
}
