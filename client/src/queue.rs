//! Work queues.

use std::{collections::HashMap, time::Duration};

use futures::future::BoxFuture;
use tidemill_proto::v1::{self, queues_client::QueuesClient};
use tidemill_types::ErrorCode;
use tonic::{Request, Response, Status};

use crate::{Client, ClientError, connection::Connection};

/// How a worker settles the messages that it received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Settlement {
    /// The work is done, and the message is removed.
    Acknowledge,
    /// The work failed. The message is delivered again, or becomes a dead letter at the delivery limit.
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
}

impl Client {
    /// Work queues.
    #[must_use]
    pub fn queues(&self) -> Queues {
        Queues { client: self.clone() }
    }
}

impl Queues {
    /// Creates a queue. A retry after a lost response succeeds if the queue exists as requested.
    pub fn create(&self, request: v1::CreateQueueRequest) -> BoxFuture<'_, Result<v1::Queue, ClientError>> {
        Box::pin(async move {
            let what = format!("create queue {}", request.name);
            self.client
                .call_any_patiently(&what, Duration::ZERO, |call| {
                    let if_not_exists = request.if_not_exists || call.repeated;
                    let request = call.request(v1::CreateQueueRequest { if_not_exists, ..request.clone() });
                    async move { call.queues().create_queue(request).await }
                })
                .await
        })
    }

    /// Changes settings. An empty value resets a key.
    pub fn alter<'a>(
        &'a self,
        name: &'a str,
        settings: HashMap<String, String>,
    ) -> BoxFuture<'a, Result<v1::Queue, ClientError>> {
        Box::pin(async move {
            let request = v1::AlterQueueRequest { name: name.to_owned(), settings };
            self.call("alter", name, request, |mut stub, r| async move { stub.alter_queue(r).await }).await
        })
    }

    /// All queues by name, without their counts.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<v1::Queue>, ClientError>> {
        Box::pin(async move {
            let list = self.client.call_any("list queues", |call| {
                let request = call.request(v1::ListQueuesRequest {});
                async move { call.queues().list_queues(request).await }
            });
            Ok(list.await?.queues)
        })
    }

    /// A queue with its counts.
    pub fn describe<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<v1::Queue, ClientError>> {
        Box::pin(async move {
            let request = v1::DescribeQueueRequest { name: name.to_owned() };
            self.call("describe", name, request, |mut stub, r| async move { stub.describe_queue(r).await })
                .await
        })
    }

    /// The number of consumers that the queue pushes messages to, such as those of AMQP. It needs feature level 13.
    pub fn count_consumers<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<u64, ClientError>> {
        Box::pin(async move {
            let request = v1::CountConsumersRequest { name: name.to_owned() };
            let counted = self
                .call("describe", name, request, |mut stub, r| async move { stub.count_consumers(r).await });
            Ok(counted.await?.consumers)
        })
    }

    /// Removes all messages, and returns how many there were.
    pub fn purge<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<u64, ClientError>> {
        Box::pin(async move {
            let request = v1::PurgeQueueRequest { name: name.to_owned() };
            Ok(self
                .call("purge", name, request, |mut stub, r| async move { stub.purge_queue(r).await })
                .await?
                .purged)
        })
    }

    /// Moves up to `max` messages from the dead-letter queue `name` to `destination`, or each back to its origin. Returns how many
    /// it moved. Without `max`, it stops after as many messages as the queue held at the start, because they may fail again.
    pub fn redrive<'a>(
        &'a self,
        name: &'a str,
        destination: Option<&'a str>,
        max: Option<u64>,
    ) -> BoxFuture<'a, Result<u64, ClientError>> {
        Box::pin(async move {
            let counts = self.describe(name).await?.counts.unwrap_or_default();
            if let Some(destination) = destination {
                // A wrong name is reported even if there is nothing to move.
                self.describe(destination).await?;
            }
            let (max, mut total) = (max.unwrap_or(counts.available + counts.unread + counts.delayed), 0);
            while total < max {
                let destination = destination.unwrap_or_default().to_owned();
                let request =
                    v1::RedriveQueueRequest { name: name.to_owned(), destination, max_messages: max - total };
                let response = self
                    .call("redrive", name, request, |mut stub, r| async move { stub.redrive_queue(r).await });
                match response.await?.moved {
                    0 => break,
                    moved => total += moved,
                }
            }
            Ok(total)
        })
    }

    /// One page of a queue's messages, without leasing them. Pass the response's `next` as `from` until it is empty. It needs
    /// feature level 14.
    pub fn peek(
        &self,
        request: v1::PeekMessagesRequest,
    ) -> BoxFuture<'_, Result<v1::PeekMessagesResponse, ClientError>> {
        Box::pin(async move {
            let name = request.queue.clone();
            self.call("peek into", &name, request, |mut stub, r| async move { stub.peek_messages(r).await })
                .await
        })
    }

    /// Moves up to 1000 messages, given by their positions from [`Self::peek`], from the dead-letter queue `name` to
    /// `destination`, or each back to its origin. The response lists those that it did not move.
    pub fn redrive_messages<'a>(
        &'a self,
        name: &'a str,
        positions: Vec<String>,
        destination: Option<&'a str>,
    ) -> BoxFuture<'a, Result<v1::ChosenMessagesResponse, ClientError>> {
        Box::pin(async move {
            let destination = destination.unwrap_or_default().to_owned();
            let request = v1::RedriveMessagesRequest { queue: name.to_owned(), positions, destination };
            self.call("redrive", name, request, |mut stub, r| async move { stub.redrive_messages(r).await })
                .await
        })
    }

    /// Removes up to 1000 messages, given by their positions from [`Self::peek`]. The response lists those that it did not
    /// remove, such as leased ones.
    pub fn delete_messages<'a>(
        &'a self,
        name: &'a str,
        positions: Vec<String>,
    ) -> BoxFuture<'a, Result<v1::ChosenMessagesResponse, ClientError>> {
        Box::pin(async move {
            let request = v1::DeleteMessagesRequest { queue: name.to_owned(), positions };
            let what = "delete messages of";
            self.call(what, name, request, |mut stub, r| async move { stub.delete_messages(r).await }).await
        })
    }

    /// Stops deliveries through every protocol until [`Self::resume`]. The queue still accepts messages. It needs feature
    /// level 14.
    pub fn pause<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<v1::Queue, ClientError>> {
        Box::pin(async move {
            let request = v1::PauseQueueRequest { name: name.to_owned() };
            self.call("pause", name, request, |mut stub, r| async move { stub.pause_queue(r).await }).await
        })
    }

    /// Continues the deliveries of a paused queue.
    pub fn resume<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<v1::Queue, ClientError>> {
        Box::pin(async move {
            let request = v1::ResumeQueueRequest { name: name.to_owned() };
            self.call("resume", name, request, |mut stub, r| async move { stub.resume_queue(r).await }).await
        })
    }

    /// Deletes a queue, and its topic if that was created with it.
    pub fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let what = format!("delete queue {name}");
            let deleted = self.client.call_any_patiently(&what, Duration::ZERO, |call| {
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
            deleted.await.map(drop)
        })
    }

    /// Stores messages, and returns one result for each. A retry after a lost response stores a message twice unless it has a
    /// `dedup_id`.
    pub fn send<'a>(
        &'a self,
        queue: &'a str,
        messages: Vec<v1::OutgoingMessage>,
    ) -> BoxFuture<'a, Result<Vec<Result<v1::SendResult, ClientError>>, ClientError>> {
        Box::pin(async move {
            let request = v1::SendRequest { queue: queue.to_owned(), messages, publisher: None };
            let response =
                self.call("send to", queue, request, |mut stub, r| async move { stub.send(r).await }).await?;
            let result = |r: v1::SendResult| match &r.error {
                Some(error) => Err(ClientError::from_item(&format!("send to queue {queue}"), error)),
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
    ) -> BoxFuture<'a, Result<v1::ReceiveResponse, ClientError>> {
        Box::pin(async move {
            let (queue, wait_ms) = (queue.to_owned(), millis(wait));
            self.receive_with(v1::ReceiveRequest {
                queue,
                max_messages,
                wait_ms,
                ..v1::ReceiveRequest::default()
            })
            .await
        })
    }

    /// Like [`Self::receive`], with all options. A request without an `attempt_id` gets a random one, so that a retry after a
    /// lost response returns the same leases and costs no delivery.
    pub fn receive_with(
        &self,
        mut request: v1::ReceiveRequest,
    ) -> BoxFuture<'_, Result<v1::ReceiveResponse, ClientError>> {
        Box::pin(async move {
            if request.attempt_id.is_empty() {
                request.attempt_id = format!("{:032x}", rand::random::<u128>());
            }
            let (what, wait) = (
                format!("receive from queue {}", request.queue),
                Duration::from_millis(request.wait_ms.into()),
            );
            self.client
                .call_any_patiently(&what, wait, |call| {
                    let request = call.request(request.clone());
                    async move { call.queues().receive(request).await }
                })
                .await
        })
    }

    /// Settles one message. It fails with `RECEIPT_EXPIRED` if the lease is over.
    pub fn settle<'a>(
        &'a self,
        queue: &'a str,
        receipt: &'a str,
        settlement: Settlement,
    ) -> BoxFuture<'a, Result<(), ClientError>> {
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
    ) -> BoxFuture<'a, Result<Vec<(usize, ClientError)>, ClientError>> {
        Box::pin(async move {
            let (queue, what) = (name.to_owned(), "settle a message of");
            let release = async |request| {
                self.call(what, name, request, |mut stub, r| async move { stub.release(r).await }).await
            };
            let response = match settlement {
                Settlement::Acknowledge => {
                    let request = v1::AcknowledgeRequest { queue, receipts };
                    self.call(what, name, request, |mut stub, r| async move { stub.acknowledge(r).await })
                        .await
                }
                Settlement::Release { delay, error } => {
                    let delay_ms = delay.map(|d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX));
                    release(v1::ReleaseRequest { queue, receipts, delay_ms, error, not_started: false }).await
                }
                Settlement::Return => {
                    release(v1::ReleaseRequest {
                        queue,
                        receipts,
                        not_started: true,
                        ..v1::ReleaseRequest::default()
                    })
                    .await
                }
                Settlement::Reject { error } => {
                    let request = v1::RejectRequest { queue, receipts, error };
                    self.call(what, name, request, |mut stub, r| async move { stub.reject(r).await }).await
                }
                Settlement::Extend(lease) => {
                    let request = v1::ExtendRequest { queue, receipts, lease_ms: lease.map(millis) };
                    self.call(what, name, request, |mut stub, r| async move { stub.extend(r).await }).await
                }
            }?;
            let what = format!("{what} queue {name}");
            let refusal = |r: v1::RefusedReceipt| {
                (r.index as usize, ClientError::from_item(&what, &r.error.unwrap_or_default()))
            };
            Ok(response.refused.into_iter().map(refusal).collect())
        })
    }

    async fn call<
        Q: Clone + Sync,
        R: Send + 'static,
        A: Future<Output = Result<Response<R>, Status>> + Send,
    >(
        &self,
        action: &str,
        queue: &str,
        request: Q,
        method: impl Fn(QueuesClient<Connection>, Request<Q>) -> A + Sync,
    ) -> Result<R, ClientError> {
        let what = format!("{action} queue {queue}");
        self.client
            .call_any_patiently(&what, Duration::ZERO, |call| {
                method(call.queues(), call.request(request.clone()))
            })
            .await
    }
}

/// Saturates, so that the broker refuses a value that is too large.
fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
