//! Work queues.

use std::{collections::HashMap, time::Duration};

use tidemill_proto::v1;
use tidemill_types::ErrorCode;
use tonic::Response;

use crate::{
    Client, ClientError,
    call::{Reply, rpc},
};

/// How a worker settles the messages that it received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Settlement {
    /// The work is done, and the message is removed.
    Acknowledge,
    /// The work failed. The message is delivered again, unless the queue gives it up.
    Release {
        /// Replaces the queue's backoff.
        delay: Option<Duration>,
        /// The reason, which is kept for the dead letter.
        error: String,
    },
    /// The work never began. The message is available again at once, and the delivery does not count.
    Return,
    /// The work cannot succeed. The message becomes a dead letter at once.
    Reject {
        /// The reason, which is kept for the dead letter.
        error: String,
    },
    /// The work needs more time. The lease ends this long from now; `None` is the queue's lease duration.
    Extend(Option<Duration>),
    /// The work failed, and other messages should run before it is tried again. The message waits for the queue's backoff.
    /// If the queue sets none, it waits for 100 ms, doubled for each earlier delivery up to 30 seconds.
    Retry {
        /// The message's `deliveries`.
        deliveries: u32,
        /// The reason, which is kept for the dead letter.
        error: String,
    },
}

/// How long a message waits after its delivery number `deliveries` has failed, if its queue sets no backoff.
fn fallback_delay_ms(deliveries: u32) -> u64 {
    2u64.saturating_pow(deliveries.saturating_sub(1)).saturating_mul(100).min(30_000)
}

/// Manages and uses queues through any broker. Each method retries within the client's timeout, and returns the broker's error
/// or `DEADLINE_EXCEEDED` otherwise.
///
/// ```no_run
/// # async fn f(client: tidemill_client::Client) -> Result<(), tidemill_client::ClientError> {
/// use std::time::Duration;
/// use tidemill_client::Settlement;
///
/// let queues = client.queues();
/// for message in queues.receive("jobs", 10, Duration::from_secs(20)).await?.messages {
///     println!("{} bytes", message.body.len());
///     queues.settle("jobs", &message.receipt, Settlement::Acknowledge).await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Queues {
    client: Client,
    /// See [`Self::own_dead_letters`].
    dead_letters: bool,
}

impl Client {
    /// Work queues.
    #[must_use]
    pub fn queues(&self) -> Queues {
        Queues { client: self.clone(), dead_letters: false }
    }
}

impl Queues {
    /// Creates a queue. A retry after a lost response succeeds if the queue exists as requested.
    pub fn create(&self, request: v1::CreateQueueRequest) -> Reply<'_, v1::Queue> {
        let what = format!("create queue {}", request.name);
        self.client.call_patiently(what, move |call| {
            let if_not_exists = request.if_not_exists || call.repeated;
            let request = call.request(v1::CreateQueueRequest { if_not_exists, ..request.clone() });
            async move { call.queues().create_queue(request).await }
        })
    }

    /// Like [`Self::create`], but leaves an existing queue as it is. A program that calls this at every start still starts
    /// after the queue was altered.
    pub fn ensure(&self, request: v1::CreateQueueRequest) -> Reply<'_, v1::Queue> {
        self.create(v1::CreateQueueRequest {
            if_not_exists: true,
            if_exists: v1::IfExists::Keep.into(),
            ..request
        })
    }

    /// Changes settings. An empty value resets a key.
    pub fn alter<'a>(&'a self, name: &'a str, settings: HashMap<String, String>) -> Reply<'a, v1::Queue> {
        let request = v1::AlterQueueRequest { name: name.to_owned(), settings };
        self.client.call_patiently(format!("alter queue {name}"), rpc!(queues.alter_queue(request)))
    }

    /// All queues by name, without their counts.
    pub fn list(&self) -> Reply<'_, Vec<v1::Queue>> {
        let response =
            self.client.call_any("list queues", rpc!(queues.list_queues(v1::ListQueuesRequest {})));
        Box::pin(async move { Ok(response.await?.queues) })
    }

    /// A queue with its counts.
    pub fn describe<'a>(&'a self, name: &'a str) -> Reply<'a, v1::Queue> {
        let request = v1::DescribeQueueRequest { name: name.to_owned() };
        self.client.call_patiently(format!("describe queue {name}"), rpc!(queues.describe_queue(request)))
    }

    /// The number of consumers that the queue pushes messages to, such as those of AMQP.
    pub fn count_consumers<'a>(&'a self, name: &'a str) -> Reply<'a, u64> {
        let what = format!("describe queue {name}");
        let request = v1::CountConsumersRequest { name: name.to_owned() };
        let response = self.client.call_patiently(what, rpc!(queues.count_consumers(request)));
        Box::pin(async move { Ok(response.await?.consumers) })
    }

    /// The same, but peeks, purges, redrives and deletions of messages act on the dead letters that a queue keeps itself.
    #[must_use]
    pub fn own_dead_letters(&self) -> Self {
        Self { dead_letters: true, ..self.clone() }
    }

    /// Whether it comes from [`Self::own_dead_letters`].
    #[must_use]
    pub fn uses_dead_letters(&self) -> bool {
        self.dead_letters
    }

    /// The messages of a described queue that a redrive would move.
    #[must_use]
    pub fn waiting(&self, queue: &v1::Queue) -> u64 {
        let counts = queue.counts.unwrap_or_default();
        if self.dead_letters {
            queue.own_dead_letters
        } else {
            counts.available + counts.unread + counts.delayed
        }
    }

    /// Removes all messages, and returns how many there were.
    pub fn purge<'a>(&'a self, name: &'a str) -> Reply<'a, u64> {
        let what = format!("purge queue {name}");
        let request = v1::PurgeQueueRequest { name: name.to_owned(), dead_letters: self.dead_letters };
        let response = self.client.call_patiently(what, rpc!(queues.purge_queue(request)));
        Box::pin(async move { Ok(response.await?.purged) })
    }

    /// Moves up to `max` messages from the dead-letter queue `name` to `destination`, or each back to its origin. Returns how many
    /// it moved. Without `max`, it stops after as many messages as the queue held at the start, because they may fail again.
    pub fn redrive<'a>(
        &'a self,
        name: &'a str,
        destination: Option<&'a str>,
        max: Option<u64>,
    ) -> Reply<'a, u64> {
        Box::pin(async move {
            let waiting = self.waiting(&self.describe(name).await?);
            if let Some(destination) = destination {
                // A wrong name is reported even if there is nothing to move.
                self.describe(destination).await?;
            }
            let (max, mut total) = (max.unwrap_or(waiting), 0);
            while total < max {
                let destination = destination.unwrap_or_default().to_owned();
                let request = v1::RedriveQueueRequest {
                    name: name.to_owned(),
                    destination,
                    max_messages: max - total,
                    group: String::new(),
                    dead_letters: self.dead_letters,
                };
                let what = format!("redrive queue {name}");
                match self.client.call_patiently(what, rpc!(queues.redrive_queue(request))).await?.moved {
                    0 => break,
                    moved => total += moved,
                }
            }
            Ok(total)
        })
    }

    /// Moves the dead letters of a consumer group from the queue `name` to the ends of their original partitions, where only that
    /// group gets them. It stops after `max`, or as [`Self::redrive`] does. The response counts those that had to stay, with the
    /// reason.
    pub fn redrive_to_group<'a>(
        &'a self,
        name: &'a str,
        group: &'a str,
        max: Option<u64>,
    ) -> Reply<'a, v1::RedriveQueueResponse> {
        Box::pin(async move {
            let what = format!("redrive queue {name}");
            let waiting = self.waiting(&self.describe(name).await?);
            // A wrong group is reported even if there is nothing to move.
            let (max, mut moved) = (max.unwrap_or(waiting).max(1), 0);
            loop {
                let request = v1::RedriveQueueRequest {
                    name: name.to_owned(),
                    group: group.to_owned(),
                    max_messages: max - moved,
                    dead_letters: self.dead_letters,
                    ..v1::RedriveQueueRequest::default()
                };
                let last =
                    self.client.call_patiently(what.clone(), rpc!(queues.redrive_queue(request))).await?;
                moved += last.moved;
                if !last.unfinished || moved >= max {
                    return Ok(v1::RedriveQueueResponse { moved, ..last });
                }
            }
        })
    }

    /// One page of a queue's messages, without leasing them. Pass the response's `next` as `from` until it is empty.
    pub fn peek(&self, mut request: v1::PeekMessagesRequest) -> Reply<'_, v1::PeekMessagesResponse> {
        request.dead_letters |= self.dead_letters;
        let what = format!("peek into queue {}", request.queue);
        self.client.call_patiently(what, rpc!(queues.peek_messages(request)))
    }

    /// Moves up to 1000 messages, given by their positions from [`Self::peek`], from the dead-letter queue `name` to
    /// `destination`, or each back to its origin. The response lists those that it did not move.
    pub fn redrive_messages<'a>(
        &'a self,
        name: &'a str,
        positions: Vec<String>,
        destination: Option<&'a str>,
    ) -> Reply<'a, v1::ChosenMessagesResponse> {
        let destination = destination.unwrap_or_default().to_owned();
        let request = v1::RedriveMessagesRequest {
            queue: name.to_owned(),
            positions,
            destination,
            dead_letters: self.dead_letters,
        };
        self.client.call_patiently(format!("redrive queue {name}"), rpc!(queues.redrive_messages(request)))
    }

    /// Removes up to 1000 messages, given by their positions from [`Self::peek`]. The response lists those that it did not
    /// remove, such as leased ones.
    pub fn delete_messages<'a>(
        &'a self,
        name: &'a str,
        positions: Vec<String>,
    ) -> Reply<'a, v1::ChosenMessagesResponse> {
        let what = format!("delete messages of queue {name}");
        let request =
            v1::DeleteMessagesRequest { queue: name.to_owned(), positions, dead_letters: self.dead_letters };
        self.client.call_patiently(what, rpc!(queues.delete_messages(request)))
    }

    /// Makes dead letters of up to 1000 messages, given by their positions from [`Self::peek`], even of leased ones.
    pub fn dead_letter_messages<'a>(
        &'a self,
        name: &'a str,
        positions: Vec<String>,
    ) -> Reply<'a, v1::ChosenMessagesResponse> {
        let what = format!("make dead letters in queue {name}");
        let request = v1::DeadLetterMessagesRequest { queue: name.to_owned(), positions };
        self.client.call_patiently(what, rpc!(queues.dead_letter_messages(request)))
    }

    /// Stops deliveries through every protocol until [`Self::resume`]. The queue still accepts messages.
    pub fn pause<'a>(&'a self, name: &'a str) -> Reply<'a, v1::Queue> {
        let request = v1::PauseQueueRequest { name: name.to_owned() };
        self.client.call_patiently(format!("pause queue {name}"), rpc!(queues.pause_queue(request)))
    }

    /// Continues the deliveries of a paused queue.
    pub fn resume<'a>(&'a self, name: &'a str) -> Reply<'a, v1::Queue> {
        let request = v1::ResumeQueueRequest { name: name.to_owned() };
        self.client.call_patiently(format!("resume queue {name}"), rpc!(queues.resume_queue(request)))
    }

    /// Deletes a queue, and its topic if that was created with it.
    pub fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        let deleted = self.client.call_patiently(format!("delete queue {name}"), move |call| {
            let request = call.request(v1::DeleteQueueRequest { name: name.to_owned() });
            async move {
                match call.queues().delete_queue(request).await {
                    // An earlier attempt deleted it.
                    Err(status)
                        if call.repeated
                            && ClientError::from_status("", &status).code
                                == Some(ErrorCode::UnknownQueue) =>
                    {
                        Ok(Response::new(v1::DeleteQueueResponse {}))
                    }
                    other => other,
                }
            }
        });
        Box::pin(async move { deleted.await.map(drop) })
    }

    /// Stores messages, and returns one result for each. A retry after a lost response stores a message twice unless it has a
    /// `dedup_id`.
    pub fn send<'a>(
        &'a self,
        queue: &'a str,
        messages: Vec<v1::OutgoingMessage>,
    ) -> Reply<'a, Vec<Result<v1::SendResult, ClientError>>> {
        Box::pin(async move {
            let request = v1::SendRequest { queue: queue.to_owned(), messages, publisher: None };
            let what = format!("send to queue {queue}");
            let response = self.client.call_patiently(&what, rpc!(queues.send(request))).await?;
            let result = |r: v1::SendResult| match &r.error {
                Some(error) => Err(ClientError::from_item(&what, error)),
                None => Ok(r),
            };
            Ok(response.results.into_iter().map(result).collect())
        })
    }

    /// Leases up to `max_messages` for the queue's lease duration, and waits up to `wait` (at most 5 minutes) for the first.
    pub fn receive<'a>(
        &'a self,
        queue: &'a str,
        max_messages: u32,
        wait: Duration,
    ) -> Reply<'a, v1::ReceiveResponse> {
        let (queue, wait_ms) = (queue.to_owned(), millis(wait));
        self.receive_with(v1::ReceiveRequest { queue, max_messages, wait_ms, ..Default::default() })
    }

    /// Like [`Self::receive`], with all options. A request without an `attempt_id` gets a random one, so that a retry after a
    /// lost response returns the same leases and costs no delivery.
    pub fn receive_with(&self, mut request: v1::ReceiveRequest) -> Reply<'_, v1::ReceiveResponse> {
        if request.attempt_id.is_empty() {
            request.attempt_id = new_attempt_id();
        }
        let what = format!("receive from queue {}", request.queue);
        let wait = Duration::from_millis(request.wait_ms.into());
        self.client.call_within(what.into(), wait, Duration::MAX, rpc!(queues.receive(request)))
    }

    /// Settles one message. It fails with `RECEIPT_EXPIRED` if the lease is over.
    pub fn settle<'a>(&'a self, queue: &'a str, receipt: &'a str, settlement: Settlement) -> Reply<'a, ()> {
        Box::pin(async move {
            let refused = self.settle_all(queue, vec![receipt.to_owned()], settlement).await?;
            refused.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
        })
    }

    /// Settles up to 10 000 messages in the same way. Returns the index and the error of each receipt that was refused.
    pub fn settle_all<'a>(
        &'a self,
        name: &'a str,
        receipts: Vec<String>,
        settlement: Settlement,
    ) -> Reply<'a, Vec<(usize, ClientError)>> {
        Box::pin(async move {
            let what = format!("settle a message of queue {name}");
            let queue = name.to_owned();
            let release = |request: v1::ReleaseRequest| {
                self.client.call_patiently(&what, rpc!(queues.release(request)))
            };
            let response = match settlement {
                Settlement::Acknowledge => {
                    let request = v1::AcknowledgeRequest { queue, receipts, receive_next: None };
                    self.client.call_patiently(&what, rpc!(queues.acknowledge(request)))
                }
                Settlement::Release { delay, error } => {
                    let delay_ms = delay.map(|d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX));
                    release(v1::ReleaseRequest { queue, receipts, delay_ms, error, ..Default::default() })
                }
                Settlement::Retry { deliveries, error } => {
                    let fallback_delay_ms = fallback_delay_ms(deliveries);
                    release(v1::ReleaseRequest {
                        queue,
                        receipts,
                        error,
                        fallback_delay_ms,
                        ..Default::default()
                    })
                }
                Settlement::Return => {
                    release(v1::ReleaseRequest { queue, receipts, not_started: true, ..Default::default() })
                }
                Settlement::Reject { error } => {
                    let request = v1::RejectRequest { queue, receipts, error, ..Default::default() };
                    self.client.call_patiently(&what, rpc!(queues.reject(request)))
                }
                Settlement::Extend(lease) => {
                    let request = v1::ExtendRequest { queue, receipts, lease_ms: lease.map(millis) };
                    self.client.call_patiently(&what, rpc!(queues.extend(request)))
                }
            };
            Ok(refusals(&what, response.await?.refused))
        })
    }

    /// Acknowledges up to 10 000 messages, and leases up to as many new ones in the same write. `lease` replaces the queue's
    /// lease duration. Returns the refused receipts as [`Self::settle_all`] does, and the new messages.
    ///
    /// It waits for no message, and may return none although some are available. Call [`Self::receive`] for those.
    pub fn acknowledge_and_receive<'a>(
        &'a self,
        name: &'a str,
        receipts: Vec<String>,
        lease: Option<Duration>,
    ) -> Reply<'a, (Vec<(usize, ClientError)>, v1::ReceiveResponse)> {
        Box::pin(async move {
            let what = format!("settle a message of queue {name}");
            let next = v1::ReceiveNext { lease_ms: lease.map(millis), attempt_id: new_attempt_id() };
            let request =
                v1::AcknowledgeRequest { queue: name.to_owned(), receipts, receive_next: Some(next) };
            let response = self.client.call_patiently(&what, rpc!(queues.acknowledge(request))).await?;
            Ok((refusals(&what, response.refused), response.next.unwrap_or_default()))
        })
    }
}

fn new_attempt_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn refusals(what: &str, refused: Vec<v1::RefusedReceipt>) -> Vec<(usize, ClientError)> {
    let refusal = |r: v1::RefusedReceipt| {
        (r.index as usize, ClientError::from_item(what, &r.error.unwrap_or_default()))
    };
    refused.into_iter().map(refusal).collect()
}

/// Saturates, so that the broker refuses a value that is too large.
fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_fallback_delay_doubles_up_to_its_limit() {
        let delays = [0, 1, 2, 9, 10, u32::MAX].map(super::fallback_delay_ms);
        assert_eq!(delays, [100, 100, 200, 25_600, 30_000, 30_000]);
    }
}
