//! Notices reads and writes that keep failing, and records them in the broker's [`crate::Failures`].

use std::{sync::Arc, time::Duration};

use tidemill_transaction::Isolation;
use tidemill_types::Offset;

use super::PartitionLog;
use crate::{Activity, FetchError, ReadResult, failures::Read};

/// A read that its caller gives up after this long may never have finished.
const SLOW_READ: Duration = Duration::from_millis(400);
/// A repeated read that takes this long has failed.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
const NO_RESPONSE: &str = "the bookies or the object store do not respond";

/// A read in progress. A store that hangs returns no error: the caller's deadline drops the read instead.
struct Unfinished<'a> {
    log: &'a PartitionLog,
    read: Read,
    /// `None` once it has finished.
    began: Option<Duration>,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let clock = &self.log.owner.ctx.clock;
        if self.began.is_some_and(|began| clock.boottime() >= began + SLOW_READ) {
            self.log.read_failed(self.read, NO_RESPONSE);
        }
    }
}

/// Whether the records should have been there. The other errors tell the caller to go elsewhere.
fn is_failure(error: &FetchError) -> bool {
    matches!(error, FetchError::DataLoss { .. } | FetchError::Corrupt(_) | FetchError::Unavailable(_))
}

fn describe(read: Read, why: &str) -> String {
    format!("offset {}: {why}", read.offset)
}

impl PartitionLog {
    pub(super) async fn read_watched(
        &self,
        offset: Offset,
        max_bytes: usize,
        isolation: Isolation,
        merges: bool,
    ) -> Result<ReadResult, FetchError> {
        let read = Read { offset, isolation };
        let mut unfinished = Unfinished { log: self, read, began: Some(self.owner.ctx.clock.boottime()) };
        let result = self.reader().merging(merges).read_visible(offset, max_bytes, isolation).await;
        unfinished.began.take();
        if let Some(error) = result.as_ref().err().filter(|error| is_failure(error)) {
            self.read_failed(read, &error.to_string());
        }
        result
    }

    fn read_failed(&self, read: Read, why: &str) {
        let ctx = &self.owner.ctx;
        ctx.failures.read_failed(self.owner.log_id(), ctx.clock.boottime(), read, &describe(read, why));
        self.owner.maintain_soon();
    }

    /// The part of a maintenance tick that also runs during the takeover.
    pub(super) fn watch(self: &Arc<Self>, now: Duration) {
        let (failures, id) = (&self.owner.ctx.failures, self.owner.log_id());
        if failures.waiting(id, now, self.appender.waits_for()) {
            self.owner.maintain_soon();
        }
        if self.chain.ends().is_none() {
            // The offloader and the compactor do not run without ledgers.
            failures.clear(id, Activity::Upload);
            failures.clear(id, Activity::Compaction);
        }
        if let Some(read) = failures.claim_read(id, now) {
            let log = self.clone();
            tokio::spawn(async move { log.repeat(read).await });
        }
    }

    /// The log repeats a failed read itself, so the failure is known exactly as long as it lasts, with or without consumers. It
    /// asks for a single entry, because the read may have failed from overload.
    async fn repeat(&self, read: Read) {
        let reader = self.reader().without_read_ahead();
        // Records that were deleted since are no longer missing.
        let why = if read.offset < self.log_start() {
            None
        } else {
            let reading = Box::pin(reader.read_visible(read.offset, 1, read.isolation));
            match tokio::time::timeout(READ_TIMEOUT, reading).await {
                Ok(result) => result.err().filter(is_failure).map(|error| error.to_string()),
                Err(_) => Some(NO_RESPONSE.to_owned()),
            }
        };
        let (ctx, error) = (&self.owner.ctx, why.map(|why| describe(read, &why)));
        ctx.failures.read_repeated(self.owner.log_id(), ctx.clock.boottime(), read, error);
    }
}

impl Drop for PartitionLog {
    fn drop(&mut self) {
        self.owner.ctx.failures.forget(self.owner.log_id());
        self.owner.ctx.merges.lock().remove(&self.owner.id);
        self.owner.ctx.erasures.lock().remove(&self.owner.log_id());
        self.owner.ctx.schedule.lock().reset(self.owner.id);
    }
}
