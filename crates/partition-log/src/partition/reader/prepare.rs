//! Loads the entries that a consumer is about to fetch, while it processes its previous response.
//!
//! They are kept as an ordinary run, and the fetch passes all its checks before it gets there. So nothing is served that has been
//! deleted meanwhile, or that the consumer may no longer read.

use std::sync::Arc;

use tidemill_runtime::bulk;
use tidemill_types::Offset;
use tokio::sync::watch;

use super::{Reader, catch_up::Cursor};
use crate::{FetchError, Lag, PartitionLog};

/// The latest load of a partition, until a read at its offset arrives.
pub(super) struct Preparation {
    offset: Offset,
    /// Its sender is dropped when the load ends.
    running: watch::Receiver<()>,
}

impl PartitionLog {
    /// How far a reader at `offset` is behind. An internal topic is always read at once, so its readers count as being at the tail.
    #[must_use]
    pub fn lag(&self, offset: Offset) -> Lag {
        let lag = self.tail.lag(offset);
        if lag != Lag::Tail && self.appender.is_internal() { Lag::Tail } else { lag }
    }

    /// Starts loading what a read of `max_bytes` at `offset` needs, unless it is cached or memory is short. `merges` says
    /// that it will be a [`Self::read_merged`].
    pub fn prepare_read(self: &Arc<Self>, offset: Offset, max_bytes: usize, merges: bool) {
        if self.lag(offset) != Lag::Stored {
            return;
        }
        let Some(running) = self.reader().begin_preparation(offset, max_bytes) else { return };
        let log = self.clone();
        bulk::spawn(async move {
            if let Err(error) = Box::pin(log.reader().merging(merges).prepare(offset, max_bytes)).await {
                // The read itself tries again, and reports the error.
                tracing::debug!(partition = %log.id(), %offset, %error, "cannot prepare a read");
            }
            drop(running);
        });
    }
}

impl Reader<'_> {
    /// A partition has one load at a time, which bounds their number.
    fn begin_preparation(&self, offset: Offset, max_bytes: usize) -> Option<watch::Sender<()>> {
        if !self.can_afford_ahead(max_bytes) || !self.log_start().is_ok_and(|start| start <= offset) {
            return None;
        }
        let mut cache = self.cache_or_new();
        let is_in_the_way = |p: &Preparation| p.offset == offset || p.running.has_changed().is_ok();
        if cache.runs.is_crowded() || cache.preparation.as_ref().is_some_and(is_in_the_way) {
            return None;
        }
        let (sender, running) = watch::channel(());
        cache.preparation = Some(Preparation { offset, running });
        Some(sender)
    }

    async fn prepare(&self, offset: Offset, max_bytes: usize) -> Result<(), FetchError> {
        let mut run = match self.take_run(offset) {
            Some(run) => run,
            None => match self.locate(offset, max_bytes).await? {
                Cursor::At(run) => run,
                Cursor::EmptyUntil(_) => return Ok(()),
            },
        };
        if run.peek().is_none() && run.next <= run.last {
            (run, _) = self.load_run(run, offset, max_bytes).await?;
        }
        self.keep_run(run);
        Ok(())
    }

    /// Waits for a load at `offset`, so that its entries are not read twice.
    pub(super) async fn await_preparation(&self, offset: Offset) {
        let preparation =
            self.cache.lock().as_mut().and_then(|cache| cache.preparation.take_if(|p| p.offset == offset));
        if let Some(Preparation { mut running, .. }) = preparation {
            // Nothing is ever sent.
            let _ended = running.changed().await;
        }
    }
}
