//! Stores the copies of one publisher. Each destination has a lane with one batch in flight, so its copies keep their order even
//! when a batch is retried, and a slow destination holds up no other. A lane has a task only while it has copies.

mod attempt;
mod divert;
mod store;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::{Principal, RequestContext},
    api::{Header, Record, exchanges::CopyHook},
    deadline::Deadline,
    error::RequestError,
};
use tidemill_broker_queues::sends::copies::Target;
use tidemill_types::{ErrorCode, TopicId, exchange::Destination, trace::TraceContext};

use super::{Exchanges, fifo::Owed, progress::Progress, retry::is_refusal};

/// A batch takes no further copy after this many bytes.
const BATCH_BYTES: usize = 1 << 20;
/// How long one batch is retried while its destination has no owner or too few bookies, if its client is told the outcome.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long batches that wait for memory, disk space or their destination are retried after the publisher is
/// dropped, and after its latest copy was stored. Those of a client that is not told have no limit, unless other
/// publishers need their memory and the disks are not full.
const LINGER: Duration = Duration::from_secs(30);

/// What the copies of a message share.
pub(super) struct Accepted {
    pub(super) sequence: u64,
    pub(super) record: Record,
    /// The memory of the record.
    pub(super) bytes: usize,
    pub(super) hidden_keys: Option<Header>,
    /// Whose usage its copies count for.
    pub(super) publisher: Principal,
    /// Set if the client has named the queues.
    pub(super) sender: Option<RequestContext>,
    pub(super) hook: Option<CopyHook>,
    /// Whether the client learns its outcome.
    pub(super) is_told: bool,
    /// Whether every destination that refuses it is skipped.
    pub(super) skips_refusals: bool,
    /// Whether it has a [`Deduplication`](tidemill_broker_base::api::exchanges::Deduplication).
    pub(super) is_deduplicated: bool,
    /// Set if it comes from the journal of a FIFO topic.
    pub(super) owed: Option<Arc<Owed>>,
    /// Identifies its request, if that has an idempotency key.
    pub(super) request: Option<u128>,
    /// The topics whose schemas it is already known to match.
    pub(super) checked: Vec<TopicId>,
    /// Added to each copy that has room for it. It takes no part in routing.
    pub(super) trace: Option<Arc<TraceContext>>,
}

/// One copy. Its record is built only when it is written.
struct Waiting {
    message: Arc<Accepted>,
    target: Target,
    /// Whether routing has put it in this lane. One that comes from another lane can arrive after later messages.
    is_in_order: bool,
}

impl Waiting {
    /// Whether its destination misses it because of `error`, without an error for the publisher.
    fn is_skipped(&self, error: &RequestError, has_waited: bool) -> bool {
        (self.target.stop().is_some() && error.code() != ErrorCode::NotWritten)
            || ((self.message.skips_refusals || self.target.is_optional()) && is_refusal(error, has_waited))
    }

    /// Its message, if a FIFO topic has routed it here and it has a fallback.
    fn divertible(&self) -> Option<&Owed> {
        let has_fallback = || self.target.routes().any(|route| Target::fallback_of(route).is_some());
        self.message.owed.as_deref().filter(|_| self.is_in_order && has_fallback())
    }
}

/// A publisher that was dropped.
#[derive(Clone, Copy)]
struct Closed {
    retry_until: Deadline,
    is_told: bool,
}

/// What a publisher shares with the tasks of its lanes.
pub(super) struct Lanes {
    pub(super) exchanges: Arc<Exchanges>,
    pub(super) progress: Progress,
    /// The destinations that have a task, each with the copies after its batch.
    waiting: Mutex<HashMap<Destination, VecDeque<Waiting>>>,
    /// The destinations that have failed to store a deduplicated copy. Later ones would overtake its repetition.
    failed: Mutex<HashSet<Destination>>,
    closed: Mutex<Option<Closed>>,
    first_destination: OnceLock<Destination>,
    /// See [`Sender::serves_others`](super::retry::Sender::serves_others).
    pub(super) serves_others: AtomicBool,
}

/// Whether the destination may have been deleted, or deleted and created again.
fn is_missing(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::TopicTombstoned | ErrorCode::UnknownQueue)
}

impl Lanes {
    pub(super) fn new(exchanges: Arc<Exchanges>, progress: Progress) -> Self {
        Self {
            exchanges,
            progress,
            waiting: Mutex::default(),
            failed: Mutex::default(),
            closed: Mutex::default(),
            first_destination: OnceLock::new(),
            serves_others: AtomicBool::new(false),
        }
    }

    pub(super) fn add_routed(self: &Arc<Self>, message: &Arc<Accepted>, targets: Vec<Target>) {
        self.push(message, targets, true);
    }

    /// Adds copies that another lane passes on.
    fn add(self: &Arc<Self>, message: &Arc<Accepted>, targets: Vec<Target>) {
        self.push(message, targets, false);
    }

    fn push(self: &Arc<Self>, message: &Arc<Accepted>, targets: Vec<Target>, is_in_order: bool) {
        let mut lanes = self.waiting.lock();
        for target in targets {
            let copy = Waiting { message: message.clone(), target, is_in_order };
            if let Some(lane) = lanes.get_mut(copy.target.destination()) {
                lane.push_back(copy);
                continue;
            }
            let destination = copy.target.destination().clone();
            if *self.first_destination.get_or_init(|| destination.clone()) != destination {
                self.serves_others.store(true, Ordering::Relaxed);
            }
            lanes.insert(destination.clone(), VecDeque::from([copy]));
            tokio::spawn(self.clone().run(destination));
        }
    }

    /// No client waits any more. With `is_told`, it knows that its unfinished messages may be lost.
    pub(super) fn close(&self, is_told: bool) {
        *self.closed.lock() = Some(Closed { retry_until: Deadline::within(LINGER), is_told });
    }

    async fn run(self: Arc<Self>, destination: Destination) {
        while let Some(batch) = self.next_batch(&destination) {
            self.store(&destination, batch).await;
        }
    }

    /// Removes the lane if it is empty. `push` holds the same lock, so no copy is left without a task.
    fn next_batch(&self, destination: &Destination) -> Option<Vec<Waiting>> {
        let mut lanes = self.waiting.lock();
        let Some(lane) = lanes.get_mut(destination).filter(|lane| !lane.is_empty()) else {
            lanes.remove(destination);
            return None;
        };
        let mut bytes = 0;
        let fitting = lane.iter().take_while(|copy| {
            bytes += copy.message.bytes;
            bytes <= BATCH_BYTES && copy.message.is_deduplicated == lane[0].message.is_deduplicated
        });
        let count = fitting.count().max(1);
        Some(lane.drain(..count).collect())
    }
}
