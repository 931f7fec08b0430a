//! Routes the journal's messages of one topic in order, and reports how far all of their destinations have them.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::future::{BoxFuture, try_join};
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext,
    api::exchanges::{PublishEvent, PublishOutcome, RoutedMessage},
    deadline::Deadline,
    error::RequestError,
};
use tidemill_runtime::retry::Backoff;
use tidemill_types::ErrorCode;
use tokio::{sync::mpsc, time::Instant};

use super::{
    message::{add_envelope, routed},
    owed::Owed,
};
use crate::exchanges::{Exchanges, PublishEvents, Publisher};

/// An attempt repeats the whole backlog, and lanes retry single copies, so these delays are longer than those of a request.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// A delivery counts as failing once it has finished no message for this long.
const STALL: Duration = Duration::from_secs(5);

/// The delivery of one topic. It exists only while the topic has undelivered messages.
struct Delivery {
    exchanges: Arc<Exchanges>,
    topic: String,
    state: Mutex<State>,
}

struct State {
    /// The messages that have been taken from the inbox and are not delivered yet. The journal limits their size.
    unfinished: VecDeque<Arc<Owed>>,
    /// When it started, or last finished a message.
    advanced: Instant,
    /// The failed attempts since then.
    failures: u32,
    /// The latest reason for a wait or a failure.
    cause: Option<RequestError>,
}

/// Runs until `inbox` is closed.
pub(super) fn run(
    exchanges: Arc<Exchanges>,
    topic: String,
    inbox: mpsc::UnboundedReceiver<Arc<Owed>>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let state = State { unfinished: VecDeque::new(), advanced: Instant::now(), failures: 0, cause: None };
        let delivery = Delivery { exchanges, topic, state: Mutex::new(state) };
        tokio::select! {
            biased;
            () = delivery.deliver(inbox) => {}
            () = delivery.watch() => {}
        }
    })
}

impl Delivery {
    async fn deliver(&self, mut inbox: mpsc::UnboundedReceiver<Arc<Owed>>) {
        loop {
            let (mut publisher, mut events) = self.exchanges.publisher();
            // As in SNS, a queue that refuses a message holds up no other.
            publisher.skip_refusals();
            let (submitted, outcomes) = mpsc::unbounded_channel();
            let attempt = try_join(
                self.submit_all(publisher, &mut inbox, submitted),
                self.report_all(&mut events, outcomes),
            );
            let Err(error) = attempt.await else { return };
            tracing::debug!(topic = %self.topic, %error, "cannot deliver a message of a FIFO topic; will retry");
            let delay = {
                let mut state = self.state.lock();
                state.cause = Some(error);
                state.failures = state.failures.saturating_add(1);
                BACKOFF.delay(state.failures - 1)
            };
            // Attempts must not pile up, so wait for the lanes of the dropped publisher.
            while events.recv().await.is_some() {}
            tokio::time::sleep(delay).await;
        }
    }

    /// Publishes what an earlier attempt has left, and then the new messages. `submitted` gets whether each has an outcome.
    async fn submit_all(
        &self,
        mut publisher: Publisher,
        inbox: &mut mpsc::UnboundedReceiver<Arc<Owed>>,
        submitted: mpsc::UnboundedSender<bool>,
    ) -> Result<(), RequestError> {
        let mut repeated = self.state.lock().unfinished.clone();
        loop {
            let owed = match repeated.pop_front() {
                Some(owed) => owed,
                None => {
                    let Some(owed) = inbox.recv().await else { return Ok(()) };
                    self.state.lock().unfinished.push_back(owed.clone());
                    owed
                }
            };
            let is_published = self.submit(&mut publisher, owed).await?;
            submitted.send(is_published).map_err(|_| RequestError::stopping())?;
        }
    }

    /// Returns false if the topic has been deleted, or no longer takes messages.
    async fn submit(&self, publisher: &mut Publisher, owed: Arc<Owed>) -> Result<bool, RequestError> {
        let (ctx, entry) = (&RequestContext::system(Deadline::NONE), owed.entry.clone());
        if !self.exchanges.has_fifo_topic(ctx, &entry.topic).await? {
            return Ok(false);
        }
        let message =
            RoutedMessage { hook: Some(add_envelope(entry.clone())), ..routed(&entry.topic, &entry.message) };
        publisher.owed = Some(owed);
        match publisher.publish(ctx, message).await {
            Err(error) if error.code() == ErrorCode::PermissionDenied => {
                self.exchanges.report_dropped(1, &error).await;
                Ok(false)
            }
            published => published.map(|_| true),
        }
    }

    async fn report_all(
        &self,
        events: &mut PublishEvents,
        mut submitted: mpsc::UnboundedReceiver<bool>,
    ) -> Result<(), RequestError> {
        while let Some(is_published) = submitted.recv().await {
            if is_published {
                self.next_outcome(events).await?;
            }
            let mut state = self.state.lock();
            (state.advanced, state.failures) = (Instant::now(), 0);
            if let Some(owed) = state.unfinished.pop_front() {
                owed.report_delivered();
            }
        }
        Ok(())
    }

    async fn next_outcome(&self, events: &mut PublishEvents) -> Result<(), RequestError> {
        loop {
            match events.recv().await.ok_or_else(RequestError::stopping)? {
                PublishEvent::Finished { outcome: PublishOutcome::Refused(error), .. } => return Err(error),
                PublishEvent::Finished { .. } => return Ok(()),
                PublishEvent::Blocked(cause) => self.state.lock().cause = Some(cause),
                PublishEvent::Unblocked => self.state.lock().cause = None,
            }
        }
    }

    /// Shows a delivery that does not advance in the log, the metrics and the cluster's health. Its attempts cannot be the rounds
    /// of that task, because a lane waits for an unavailable destination without failing.
    async fn watch(&self) {
        // Most deliveries end before this, and need no task.
        tokio::time::sleep(STALL).await;
        let task = self.exchanges.node.background().task("FIFO topic delivery").every(STALL);
        task.run(move || std::future::ready(self.check())).await;
        // The task ends when the broker begins to stop, but the coordinator serves until it is released.
        std::future::pending::<()>().await;
    }

    fn check(&self) -> Result<(), String> {
        let state = self.state.lock();
        if state.advanced.elapsed() < STALL {
            return Ok(());
        }
        let why =
            state.cause.as_ref().map_or_else(|| "a write has not finished".to_owned(), ToString::to_string);
        Err(format!("FIFO topic {} cannot deliver its oldest message: {why}", self.topic))
    }
}
