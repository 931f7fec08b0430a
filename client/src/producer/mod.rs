//! Writing: records into batches, batches to the owners, every record decided exactly once.
//!
//! ```text
//!  send ──> Accumulator (per partition: open batch, closed batches)      on the caller's thread, no allocation per record
//!              │ announced when a batch begins, is overdue, is full
//!              ▼
//!           Driver (one task) ──> Lane (per partition: order, tries, doubt) ──> Link (per broker: one ProduceStream)
//! ```
//!
//! What makes it exactly once (2.1): a batch's bytes and sequences are fixed when it is sealed; only whole batches are
//! sent again, from the first undecided one on, and never while one behind it is on its way. When a batch fails for
//! good its sequence stays a gap, so what was sealed behind it fails too, and the partition goes on with a new
//! producer id. Other partitions keep theirs. Only after a growth are batches built again, once they are known to be unwritten.

mod accumulator;
mod close;
mod config;
mod counters;
mod delivery;
mod driver;
mod error;
mod memory;
mod outcome;
mod record;
mod send;
mod shared;
mod topic;
mod transactional;

use std::sync::{Arc, atomic::Ordering};

use futures::future::BoxFuture;
use tidemill_proto::v1;
use tidemill_types::ErrorCode;
use tokio::sync::{mpsc, oneshot};

pub use config::ProducerConfig;
pub use counters::Counters;
pub use delivery::{Delivery, RecordMeta};
pub use error::{DeliveryError, NotDelivered, ProducerError};
pub use record::SendRecord;
pub use topic::TopicHandle;

use self::{
    accumulator::Identity,
    close::DropWarning,
    driver::{Command, Driver},
    shared::{CLOSED, OPEN, Shared},
};
use crate::{Client, ClientError, call::rpc};

/// Sends records. Clones share everything. When the last clone is dropped, what was sent still goes out in the
/// background, and a warning is logged; [`Self::close`] waits for it.
#[derive(Clone, Debug)]
pub struct Producer {
    client: Client,
    shared: Arc<Shared>,
    commands: mpsc::Sender<Command>,
    _warning: Arc<DropWarning>,
}

impl Producer {
    fn new(client: Client, shared: Arc<Shared>) -> Self {
        let commands = Driver::start(client.clone(), shared.clone());
        Self { client, _warning: Arc::new(DropWarning(shared.clone())), shared, commands }
    }

    pub(crate) async fn start(client: Client, config: ProducerConfig) -> Result<Self, ClientError> {
        config.check()?;
        let identity = if config.idempotent {
            let request = v1::InitProducerRequest::default();
            let answer = client.call_any("get a producer id", rpc!(producer.init_producer(request))).await?;
            let epoch = i16::try_from(answer.epoch).ok().filter(|e| *e >= 0 && answer.producer_id >= 0);
            let Some(epoch) = epoch else {
                let message = "get a producer id: the broker returned an invalid id";
                return Err(ClientError::new(ErrorCode::Internal, message));
            };
            Identity::Known { id: answer.producer_id, epoch }
        } else {
            Identity::Anonymous
        };
        Ok(Self::new(client, Shared::new(config, identity)))
    }

    /// The handle of a topic.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or no answer within the client's deadline.
    pub fn topic<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<TopicHandle, ClientError>> {
        Box::pin(async move {
            let topology = &self.client.inner.topology;
            // The driver keeps the topics that are already in use up to date.
            let in_use = self.shared.topics.lock().contains_key(name);
            let facts = if in_use {
                topology.topic(&self.client, name).await?
            } else {
                topology.recent(&self.client, name).await?
            };
            let state = self.shared.topic(name, facts);
            if !in_use {
                state.sticky.prefer(topology.keyless_partitions(name));
            }
            Ok(TopicHandle { state })
        })
    }

    /// Sends what is waiting and returns when everything that was sent before is decided, one way or the other; the
    /// delivery time-out bounds that.
    pub fn flush(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.command(Command::Flush))
    }

    /// Refuses new records, flushes, and ends. The counters stay readable. [`Self::close_within`] limits the wait.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let closing = Ordering::AcqRel;
            let _ = self.shared.state.compare_exchange(OPEN, CLOSED, closing, Ordering::Acquire);
            self.command(|done| Command::Close(Some(done))).await;
        })
    }

    /// Refuses new records and decides everything at once: what was never sent is not written, what was sent and has no
    /// definite answer stays unknown. The counters stay readable.
    pub fn abort(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.command(|done| Command::Abort(done, None)))
    }

    /// Sends a command to the driver, and waits until it is carried out.
    async fn command(&self, command: fn(oneshot::Sender<()>) -> Command) {
        let (done, wait) = oneshot::channel();
        if self.commands.send(command(done)).await.is_ok() {
            // The driver ends only after it has decided everything.
            let _ = wait.await;
        }
    }

    /// Records by outcome.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.shared.counters()
    }

    #[cfg(test)]
    pub(crate) fn shared_free(&self) -> usize {
        self.shared.memory.free_bytes()
    }
}
