//! One task per partition that is being published to. It is an idempotent producer with several batches in flight. After an
//! error it waits for all of them, and then retries them one at a time.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesOrdered};
use tidemill_broker_base::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    metadata::Topic,
    routing::{Attempt, Doubt, FullDisks, RetryPolicy},
};
use tidemill_record::ProducerFields;
use tidemill_types::{ErrorCode, Offset, PartitionId};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

use super::window::{Window, Written, fail_follower, is_out_of_sequence};
use crate::messages::{
    Messages,
    submission::{Batch, Submission},
};

/// An idle sender ends after this time. Its successor needs a new producer id, which the partition remembers for a day.
const IDLE: Duration = Duration::from_secs(600);
/// Longer than an owner waits for memory or a takeover by default, so that its own error arrives.
pub(super) const ATTEMPT: Duration = Duration::from_secs(10);
/// The highest epoch that a producer id may use.
pub(super) const LAST_EPOCH: i16 = i16::MAX - 1;
pub(super) const RETRIES: RetryPolicy = RetryPolicy {
    // The owner has waited for space already.
    full_disks: FullDisks::StopUnlessInDoubt,
    doubt: Doubt::Unknown(|last| may_be_written(&last)),
    ..RetryPolicy::IDEMPOTENT
};

/// The error of a record that an earlier attempt has left in doubt, and whose last attempt has failed with `last`.
pub(super) fn may_be_written(last: &RequestError) -> RequestError {
    RequestError::outcome_unknown(format!("the record may have been written: {last} ({})", last.code()))
}

/// Queues records for a partition, and starts its sender if necessary. The request must be authorized.
pub(super) fn submit(messages: &Arc<Messages>, id: PartitionId, submission: Arc<Submission>) {
    let mut senders = messages.senders.lock();
    if senders.get(&id).is_some_and(|queue| queue.send(submission.clone()).is_ok()) {
        return;
    }
    let (queue, inbox) = mpsc::unbounded_channel();
    senders.insert(id, queue);
    let queue = VecDeque::from([submission]);
    let sender = Sender {
        messages: messages.clone(),
        id,
        inbox,
        queue,
        producer: None,
        is_confirmed: false,
        window: Window::default(),
        attempts: FuturesOrdered::new(),
    };
    tokio::spawn(sender.run());
}

impl Messages {
    /// The partitions for which this broker keeps a sender.
    pub fn partitions_with_senders(&self) -> Vec<PartitionId> {
        self.senders.lock().keys().copied().collect()
    }

    /// Ends the sender of a deleted partition, once it has failed the requests that it has.
    pub fn stop_sender(&self, id: PartitionId) {
        self.senders.lock().remove(&id);
    }
}

struct Sender {
    messages: Arc<Messages>,
    id: PartitionId,
    inbox: mpsc::UnboundedReceiver<Arc<Submission>>,
    queue: VecDeque<Arc<Submission>>,
    /// The identity and sequence number of the next batch.
    producer: Option<ProducerFields>,
    /// Whether the partition has a batch of this epoch. Until then, it gets one batch at a time.
    is_confirmed: bool,
    window: Window,
    /// The first attempt of each batch in the window.
    attempts: FuturesOrdered<BoxFuture<'static, Written>>,
}

impl Sender {
    async fn run(mut self) {
        loop {
            self.receive();
            let send_at = self.queue.front().and_then(|first| self.window.send_at(first.created));
            if send_at.is_some_and(|at| at <= Instant::now()) {
                self.send_next().await;
            } else if !self.window.is_empty() {
                self.wait_in_flight(send_at).await;
            } else if !self.wait(if self.topic().is_ok() { IDLE } else { Duration::ZERO }).await {
                return;
            }
        }
    }

    async fn send_next(&mut self) {
        let max_bytes = self.topic().map_or(usize::MAX, |t| t.max_batch);
        let Some(batch) = Batch::fill(&mut self.queue, max_bytes) else { return };
        let Some(producer) = self.producer.filter(|_| self.is_confirmed) else {
            return Box::pin(self.write_in_turn(batch, None, VecDeque::new())).await;
        };
        self.attempts.push_back(self.attempt(&batch, producer));
        self.producer = Some(after(producer, &batch));
        self.window.push(batch, producer, Instant::now());
    }

    /// Waits for the oldest batch, for a request, or until the next batch is due.
    async fn wait_in_flight(&mut self, send_at: Option<Instant>) {
        tokio::select! {
            biased;
            Some(result) = self.attempts.next() => match result {
                Ok(base) => self.window.succeed(base, Instant::now()),
                Err(error) => Box::pin(self.recover(error)).await,
            },
            Some(submission) = self.inbox.recv(), if !self.window.is_full() => self.queue.push_back(submission),
            () = sleep_until(send_at.unwrap_or_else(Instant::now)), if send_at.is_some() => {}
        }
    }

    /// The oldest batch has failed with `error`.
    async fn recover(&mut self, error: RequestError) {
        let mut results = vec![Err(error)];
        while let Some(result) = self.attempts.next().await {
            results.push(result);
        }
        let (mut retries, producer) = self.window.rewind(results, &mut self.queue);
        self.producer = producer;
        if let Some((batch, result)) = retries.pop_front() {
            self.write_in_turn(batch, Some(result), retries).await;
        }
    }

    /// Writes `batch` and then each of `later`, which come with the results of their first attempts. If one fails for good, so do
    /// all after it.
    async fn write_in_turn(
        &mut self,
        batch: Batch,
        first: Option<Written>,
        mut later: VecDeque<(Batch, Written)>,
    ) {
        let (stopping, mut next) = (self.messages.node.stopping().clone(), Some((batch, first)));
        while let Some((batch, first)) = next {
            let write = BatchWrite { sender: self, batch: &batch, first, later: &later };
            match RETRIES.run(Deadline::NONE, &stopping, write).await {
                Ok(base) => {
                    self.producer = self.producer.map(|producer| after(producer, &batch));
                    self.is_confirmed = true;
                    batch.succeed(base);
                }
                Err(error) => {
                    batch.fail(&error);
                    for (batch, result) in later {
                        fail_follower(batch, &result, &error);
                    }
                    return self.next_epoch();
                }
            }
            next = later.pop_front().map(|(batch, result)| (batch, Some(result)));
        }
    }

    fn receive(&mut self) {
        while let Ok(submission) = self.inbox.try_recv() {
            self.queue.push_back(submission);
        }
    }

    /// Waits for work for up to `idle`. Returns false once the sender is unregistered.
    async fn wait(&mut self, idle: Duration) -> bool {
        tokio::select! {
            biased;
            submission = self.inbox.recv() => {
                let Some(submission) = submission else { return false };
                self.queue.push_back(submission);
                return true;
            }
            () = self.messages.node.stopping().cancelled() => {}
            () = tokio::time::sleep(idle) => {}
        }
        // `submit` sends under this lock, so nothing can arrive between the check and the removal.
        let mut senders = self.messages.senders.lock();
        // If the inbox is closed, the entry belongs to a later sender.
        if self.inbox.is_empty() && !self.inbox.is_closed() {
            senders.remove(&self.id);
            return false;
        }
        true
    }

    /// The partition's topic, unless it was deleted. A new topic of the same name does not count.
    fn topic(&self) -> Result<Topic, RequestError> {
        let topic = self
            .messages
            .metadata
            .live_topic_name(self.id.topic)
            .map(|name| self.messages.metadata.topic(&name))
            .transpose()?;
        let deleted = || RequestError::new(ErrorCode::UnknownTopic, "the topic was deleted");
        topic.filter(|t| t.id == self.id.topic).ok_or_else(deleted)
    }

    /// Sends a batch once, while no other is in flight.
    async fn send(&mut self, batch: &Batch) -> Written {
        self.topic()?;
        let producer = match self.producer {
            Some(producer) => producer,
            None => {
                let ctx = RequestContext::system(Deadline::within(ATTEMPT));
                let id =
                    self.messages.writes.init_producer(&ctx, None).await.map_err(|e| not_written(&e))?.id;
                *self.producer.insert(ProducerFields { id, epoch: 0, base_sequence: 0 })
            }
        };
        let began = Instant::now();
        let base = self.attempt(batch, producer).await?;
        self.window.set_latency(began.elapsed());
        Ok(base)
    }

    fn attempt(&self, batch: &Batch, producer: ProducerFields) -> BoxFuture<'static, Written> {
        let (messages, id, topic, bytes) =
            (self.messages.clone(), self.id, self.topic(), batch.encode(producer));
        let routed_over = batch.routed_over;
        let write = async move {
            let bytes = bytes.map_err(|e| RequestError::internal("encode a batch", &e.to_string()))?;
            // A batch holds the records of many callers.
            let (topic, ctx) = (topic?, RequestContext::system(Deadline::within(ATTEMPT)));
            match messages.writes.append_at_owner(&ctx, &topic.name, id, bytes, routed_over).await {
                Ok(written) => Ok(Some(written.base_offset).filter(|base| base.0 >= 0)),
                Err(e) if e.code() == ErrorCode::DuplicateSequence => Ok(None),
                Err(e) => Err(e),
            }
        };
        write.boxed()
    }

    /// Starts a new sequence. The first batch of a new epoch fences the old one, so a batch that was given up cannot be
    /// appended after it.
    fn next_epoch(&mut self) {
        self.is_confirmed = false;
        let usable = self.producer.filter(|p| p.epoch < LAST_EPOCH);
        self.producer = usable.map(|p| ProducerFields { id: p.id, epoch: p.epoch + 1, base_sequence: 0 });
    }
}

/// The producer fields of the batch that follows `batch`.
pub(super) fn after(producer: ProducerFields, batch: &Batch) -> ProducerFields {
    let last_delta = i32::try_from(batch.records() - 1).unwrap_or(i32::MAX);
    ProducerFields { base_sequence: producer.next_sequence(last_delta), ..producer }
}

/// The attempts to write one batch, until it is written, is refused for good, or nobody waits for it or a later one.
struct BatchWrite<'a> {
    sender: &'a mut Sender,
    batch: &'a Batch,
    /// The result of an attempt that was made in the window.
    first: Option<Written>,
    later: &'a VecDeque<(Batch, Written)>,
}

impl Attempt for BatchWrite<'_> {
    type Output = Option<Offset>;

    async fn attempt(&mut self, _in_doubt: bool) -> Written {
        match self.first.take() {
            Some(result) => result,
            None => self.sender.send(self.batch).await,
        }
    }

    fn can_retry(&self, error: &RequestError, in_doubt: bool) -> bool {
        // Starting over is safe only if no attempt can have been written. No later batch of the epoch can be either.
        error.code().retryable() || (is_out_of_sequence(error) && !in_doubt)
    }

    fn is_abandoned(&self) -> bool {
        self.batch.is_abandoned() && self.later.iter().all(|(batch, _)| batch.is_abandoned())
    }

    fn prepare_retry(&mut self, error: &RequestError) {
        if is_out_of_sequence(error) {
            self.sender.next_epoch();
        }
        self.sender.receive();
        // Requests that gave up must not hold their memory for as long as the partition is unavailable.
        self.sender.queue.retain(|s| !s.is_withdrawn());
        self.sender.queue.iter().for_each(|s| s.note(error));
        self.batch.note(error);
        self.later.iter().for_each(|(batch, _)| batch.note(error));
    }
}

/// An error before the batch was sent. Its own code could suggest that the outcome is unknown.
fn not_written(cause: &RequestError) -> RequestError {
    RequestError::new(ErrorCode::NotWritten, format!("cannot get a producer id: {cause} ({})", cause.code()))
}
