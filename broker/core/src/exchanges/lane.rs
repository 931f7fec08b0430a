//! Stores the copies of one publisher. Each destination has a lane with one batch in flight, so its copies keep their order even
//! when a batch is retried, and a slow destination holds up no other. A lane has a task only while it has copies.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::{ErrorCode, Subcode, exchange::Destination, trace::TraceContext};

use super::{
    Exchanges,
    progress::{CopyResult, Progress},
};
use crate::{
    access::RequestContext,
    api::{Header, Record, exchanges::CopyHook},
    deadline::Deadline,
    error::RequestError,
    names::{is_generated_queue_name, without_secret},
    produce::trace,
    queues::sends::copies::{Sink, Target, Writer},
    routing::leaves_doubt,
};

/// A batch takes no further copy after this many bytes.
const BATCH_BYTES: usize = 1 << 20;
/// How long one batch is retried while its destination has no owner or too few bookies.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a batch that found no memory or disk space is written again.
const BLOCKED_PAUSE: Duration = Duration::from_millis(250);
/// How long such batches are retried after the publisher is dropped.
const LINGER: Duration = Duration::from_secs(30);

/// What the copies of a message share.
pub(super) struct Accepted {
    pub(super) sequence: u64,
    pub(super) record: Record,
    /// The memory of the record.
    pub(super) bytes: usize,
    pub(super) hidden_keys: Option<Header>,
    /// Set if the client has named the queues.
    pub(super) sender: Option<RequestContext>,
    pub(super) hook: Option<CopyHook>,
    /// Whether a copy that a full queue refuses counts as dropped.
    pub(super) drops_when_full: bool,
    /// Added to each copy that has room for it. It takes no part in routing.
    pub(super) trace: Option<Arc<TraceContext>>,
}

/// One copy. Its record is built only when it is written.
struct Waiting {
    message: Arc<Accepted>,
    target: Target,
}

/// What a publisher shares with the tasks of its lanes.
pub(super) struct Lanes {
    pub(super) exchanges: Arc<Exchanges>,
    pub(super) progress: Progress,
    /// The destinations that have a task, each with the copies after its batch.
    waiting: Mutex<HashMap<Destination, VecDeque<Waiting>>>,
    retry_until: Mutex<Deadline>,
}

/// Whether nothing was written for a reason that passes, and that the client should wait for.
fn blocks(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::DiskFull | ErrorCode::Overloaded)
        && !error.has_subcode(Subcode::QUEUE_FULL)
}

/// Whether the destination may have been deleted, or deleted and created again.
fn is_missing(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::TopicTombstoned | ErrorCode::UnknownQueue)
}

/// A publisher must not learn the generated name of a queue that a binding has led it to.
fn for_publisher(error: RequestError, target: &Target) -> RequestError {
    let Some(name) = target.route().map(|route| route.binding.destination.name()) else { return error };
    let mut details = error.into_details();
    details.message = details.message.replace(name, &without_secret(name));
    details.into()
}

impl Lanes {
    pub(super) fn new(exchanges: Arc<Exchanges>, progress: Progress) -> Self {
        Self { exchanges, progress, waiting: Mutex::default(), retry_until: Mutex::new(Deadline::NONE) }
    }

    pub(super) fn add(self: &Arc<Self>, message: &Arc<Accepted>, targets: Vec<Target>) {
        let mut lanes = self.waiting.lock();
        for target in targets {
            let copy = Waiting { message: message.clone(), target };
            if let Some(lane) = lanes.get_mut(copy.target.destination()) {
                lane.push_back(copy);
                continue;
            }
            let destination = copy.target.destination().clone();
            lanes.insert(destination.clone(), VecDeque::from([copy]));
            tokio::spawn(self.clone().run(destination));
        }
    }

    /// No client waits any more.
    pub(super) fn close(&self) {
        *self.retry_until.lock() = Deadline::within(LINGER);
    }

    async fn run(self: Arc<Self>, destination: Destination) {
        while let Some(batch) = self.next_batch(&destination) {
            self.store(&destination, batch).await;
        }
    }

    /// Removes the lane if it is empty. `add` holds the same lock, so no copy is left without a task.
    fn next_batch(&self, destination: &Destination) -> Option<Vec<Waiting>> {
        let mut lanes = self.waiting.lock();
        let Some(lane) = lanes.get_mut(destination).filter(|lane| !lane.is_empty()) else {
            lanes.remove(destination);
            return None;
        };
        let mut bytes = 0;
        let fitting = lane.iter().take_while(|copy| {
            bytes += copy.message.bytes;
            bytes <= BATCH_BYTES
        });
        let count = fitting.count().max(1);
        Some(lane.drain(..count).collect())
    }

    fn may_retry(&self) -> bool {
        !self.retry_until.lock().passed() && !self.exchanges.node.stopping().is_cancelled()
    }

    /// Reports a result for every copy of the batch, or passes the copy to another lane.
    async fn store(self: &Arc<Self>, destination: &Destination, mut batch: Vec<Waiting>) {
        let (mut blocked, mut has_refreshed) = (None, false);
        loop {
            let ctx = RequestContext::system(Deadline::within(WRITE_TIMEOUT));
            let results = self.attempt(&ctx, destination, &batch, has_refreshed).await;
            let (mut finished, mut again, mut is_stale) =
                (Vec::with_capacity(batch.len()), Vec::new(), false);
            for (copy, result) in batch.into_iter().zip(results) {
                let result = result.map_err(|error| for_publisher(error, &copy.target));
                match &result {
                    Err(error) if blocks(error) && self.may_retry() => {
                        blocked.get_or_insert_with(|| self.progress.block(error));
                        again.push(copy);
                    }
                    Err(error) if is_missing(error) && !has_refreshed => {
                        is_stale = true;
                        again.push(copy);
                    }
                    Ok(false) if copy.target.destinations() > 1 => {
                        self.add(&copy.message, copy.target.into_substitute().into_iter().collect());
                    }
                    Err(error) if copy.message.drops_when_full && error.has_subcode(Subcode::QUEUE_FULL) => {
                        self.exchanges.note_dropped(&copy.target, error);
                        finished.push((copy.message.sequence, result));
                    }
                    _ => finished.push((copy.message.sequence, result)),
                }
            }
            self.progress.finish(finished);
            if again.is_empty() {
                return;
            }
            batch = again;
            if !is_stale {
                tokio::time::sleep(BLOCKED_PAUSE).await;
                continue;
            }
            has_refreshed = true;
            if let Err(error) = Box::pin(self.exchanges.metadata.refresh_metadata(&ctx)).await {
                tracing::debug!(%destination, %error, "cannot check whether a destination still exists");
            }
        }
    }

    async fn attempt(
        &self,
        ctx: &RequestContext,
        destination: &Destination,
        batch: &[Waiting],
        has_refreshed: bool,
    ) -> Vec<CopyResult> {
        let sends = &self.exchanges.sends;
        let sink = match sends.find_sink(ctx, destination).await {
            Ok(Some(sink)) => sink,
            Ok(None) => return vec![Ok(false); batch.len()],
            Err(error) => return vec![Err(error); batch.len()],
        };
        let (mut results, mut records) = (Vec::with_capacity(batch.len()), Vec::with_capacity(batch.len()));
        for copy in batch {
            if !sink.takes(&copy.target) {
                results.push(Ok(false));
                continue;
            }
            results.push(self.record(&sink, copy).map(|record| {
                records.push(record);
                true
            }));
        }
        if records.is_empty() {
            return results;
        }
        let stored = sends.store_copies(ctx, &sink, records, true).await;
        // Only its broker knows that a temporary queue has ended, because its record is removed later. Nobody can declare a
        // generated name again, and for other names a refresh shows a successor.
        let has_no_successor =
            is_generated_queue_name(destination.name()) || (has_refreshed && sink.is_temporary());
        // It does not matter whether a copy was written to a destination that has been deleted since.
        let is_moot = stored.iter().any(|result| result.as_ref().is_err_and(leaves_doubt))
            && sends.has_ended(&RequestContext::system(Deadline::within(WRITE_TIMEOUT)), &sink).await;
        let written = results.iter_mut().filter(|result| matches!(result, Ok(true)));
        for (result, stored) in written.zip(stored) {
            match stored {
                Ok(()) => {}
                Err(error) if error.code() == ErrorCode::UnknownQueue && has_no_successor => {
                    *result = Ok(false);
                }
                Err(error) if is_moot && leaves_doubt(&error) => *result = Ok(false),
                Err(error) => *result = Err(error),
            }
        }
        results
    }

    fn record(&self, sink: &Sink, copy: &Waiting) -> Result<Record, RequestError> {
        let Waiting { message, target } = copy;
        let mut record = message.record.clone();
        if let Some((hook, route)) = message.hook.as_ref().zip(target.route()) {
            hook(&route.binding.arguments, &mut record);
        }
        let writer = message.sender.as_ref().map_or(Writer::Binding, Writer::Sender);
        let mut record = self.exchanges.sends.complete_copy(
            (sink, target),
            writer,
            record,
            message.hidden_keys.as_ref(),
        )?;
        if let Some(context) = &message.trace {
            trace::add(context, &mut record, sink.max_new_bytes());
        }
        Ok(record)
    }
}
