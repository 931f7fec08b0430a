//! One task per partition that is being published to. It is an idempotent producer with one batch in flight; requests that
//! arrive meanwhile share the next batch.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tidemill_record::ProducerFields;
use tidemill_types::{ErrorCode, Offset, PartitionId};
use tokio::sync::mpsc;

use crate::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    messages::{
        Messages,
        submission::{Batch, Submission},
    },
    metadata::Topic,
    routing::{Attempt, Doubt, FullDisks, RetryPolicy},
};

/// An idle sender ends after this time. Its successor needs a new producer id, which the partition remembers for a day.
const IDLE: Duration = Duration::from_secs(600);
/// Longer than an owner waits for memory or a takeover by default, so that its own error arrives.
const ATTEMPT: Duration = Duration::from_secs(10);
/// The highest epoch that a producer id may use.
const LAST_EPOCH: i16 = i16::MAX - 1;
const RETRIES: RetryPolicy = RetryPolicy {
    // The owner has waited for space already.
    full_disks: FullDisks::StopUnlessInDoubt,
    doubt: Doubt::Unknown(|last| {
        RequestError::outcome_unknown(format!("the record may have been written: {last} ({})", last.code()))
    }),
    ..RetryPolicy::IDEMPOTENT
};

/// Queues records for a partition, and starts its sender if necessary. The request must be authorized.
pub(super) fn submit(messages: &Arc<Messages>, id: PartitionId, submission: Arc<Submission>) {
    let mut senders = messages.senders.lock();
    if senders.get(&id).is_some_and(|queue| queue.send(submission.clone()).is_ok()) {
        return;
    }
    let (queue, inbox) = mpsc::unbounded_channel();
    senders.insert(id, queue);
    let queue = VecDeque::from([submission]);
    tokio::spawn(Sender { messages: messages.clone(), id, inbox, queue, producer: None }.run());
}

impl Messages {
    pub(crate) fn partitions_with_senders(&self) -> Vec<PartitionId> {
        self.senders.lock().keys().copied().collect()
    }

    /// Ends the sender of a deleted partition, once it has failed the requests that it has.
    pub(crate) fn stop_sender(&self, id: PartitionId) {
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
}

impl Sender {
    async fn run(mut self) {
        loop {
            self.receive();
            let topic = self.topic();
            let max_bytes = topic.as_ref().map_or(usize::MAX, |t| t.max_batch);
            let Some(batch) = Batch::fill(&mut self.queue, max_bytes) else {
                if self.wait(if topic.is_ok() { IDLE } else { Duration::ZERO }).await {
                    continue;
                }
                return;
            };
            match self.write(&batch).await {
                Ok(base) => batch.succeed(base),
                Err(error) => {
                    self.next_epoch();
                    batch.fail(&error);
                }
            }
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

    /// Sends the same batch until it is written, is refused for good, or nobody waits for it.
    async fn write(&mut self, batch: &Batch) -> Result<Option<Offset>, RequestError> {
        let stopping = self.messages.node.stopping().clone();
        RETRIES.run(Deadline::NONE, &stopping, BatchWrite { sender: self, batch }).await
    }

    async fn send(&mut self, batch: &Batch) -> Result<Option<Offset>, RequestError> {
        let topic = self.topic()?;
        // A batch holds the records of many callers.
        let ctx = RequestContext::system(Deadline::within(ATTEMPT));
        let producer = match self.producer {
            Some(producer) => producer,
            None => {
                let id =
                    self.messages.writes.init_producer(&ctx, None).await.map_err(|e| not_written(&e))?.id;
                *self.producer.insert(ProducerFields { id, epoch: 0, base_sequence: 0 })
            }
        };
        let bytes =
            batch.encode(producer).map_err(|e| RequestError::internal("encode a batch", &e.to_string()))?;
        let base = match self.messages.writes.produce_at_owner(&ctx, &topic.name, self.id, bytes).await {
            Ok(base) => (base.0 >= 0).then_some(base),
            Err(e) if e.code() == ErrorCode::DuplicateSequence => None,
            Err(e) => return Err(e),
        };
        let last_delta = i32::try_from(batch.records() - 1).unwrap_or(i32::MAX);
        self.producer =
            Some(ProducerFields { base_sequence: producer.next_sequence(last_delta), ..producer });
        Ok(base)
    }

    /// Starts a new sequence. The first batch of a new epoch fences the old one, so a batch that was given up cannot be
    /// appended after it.
    fn next_epoch(&mut self) {
        let usable = self.producer.filter(|p| p.epoch < LAST_EPOCH);
        self.producer = usable.map(|p| ProducerFields { id: p.id, epoch: p.epoch + 1, base_sequence: 0 });
    }
}

/// The attempts to write one batch.
struct BatchWrite<'a> {
    sender: &'a mut Sender,
    batch: &'a Batch,
}

impl Attempt for BatchWrite<'_> {
    type Output = Option<Offset>;

    fn attempt(
        &mut self,
        _in_doubt: bool,
    ) -> impl Future<Output = Result<Option<Offset>, RequestError>> + Send {
        self.sender.send(self.batch)
    }

    fn can_retry(&self, error: &RequestError, in_doubt: bool) -> bool {
        // Starting over is safe only if no attempt can have been written.
        error.code().retryable() || (is_forgotten(error) && !in_doubt)
    }

    fn is_abandoned(&self) -> bool {
        self.batch.is_abandoned()
    }

    fn prepare_retry(&mut self, error: &RequestError) {
        if is_forgotten(error) {
            self.sender.next_epoch();
        }
        self.sender.receive();
        // Requests that gave up must not hold their memory for as long as the partition is unavailable.
        self.sender.queue.retain(|s| !s.is_withdrawn());
        self.sender.queue.iter().for_each(|s| s.note(error));
        self.batch.note(error);
    }
}

/// Whether the partition has lost this producer's state.
fn is_forgotten(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::UnknownProducer | ErrorCode::OutOfOrderSequence)
}

/// An error before the batch was sent. Its own code could suggest that the outcome is unknown.
fn not_written(cause: &RequestError) -> RequestError {
    RequestError::new(ErrorCode::NotWritten, format!("cannot get a producer id: {cause} ({})", cause.code()))
}
