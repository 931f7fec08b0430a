//! Moves the log start. The same metadata command removes the closed ledgers before it, except the last one of the chain.

use std::time::Duration;

use tidemill_ledger::MetaError;
use tidemill_types::{
    Offset,
    gate::Permit,
    meta::{PartitionView, Reply},
};
use tokio::time::timeout;

use super::Retention;
use crate::{
    FetchError,
    partition::{chain::newest_with_records, replay},
};

/// How long a truncation waits for a new ledger.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const NO_LIMIT: Offset = Offset(i64::MAX);

/// Whether the quorum refuses to move the log start of a protected topic.
#[derive(Clone, Copy)]
pub(in crate::partition) enum Protection {
    /// It does not, as for retention.
    Ignored,
    /// It does.
    Enforced,
}

impl Retention<'_> {
    /// Deletes the records before `before`.
    pub(in crate::partition) async fn delete_records(
        &self,
        before: Offset,
        protection: Protection,
        permit: Permit,
    ) -> Result<Offset, FetchError> {
        self.appender.check_readable()?;
        // Only the owner knows the end of the log.
        self.appender.prove_ownership().await?;
        let (log_start, high_watermark) = (self.chain.log_start(), self.tail.high_watermark());
        if before > high_watermark {
            return Err(FetchError::OutOfRange { offset: before, log_start, high_watermark });
        }
        if before <= log_start {
            return Ok(log_start);
        }
        let stable = self.appender.last_stable_offset();
        if before > stable {
            return Err(FetchError::Unavailable(format!(
                "a transaction is open from offset {stable} on; retry when it has ended"
            )));
        }
        if before == high_watermark {
            // The last ledger of a chain is never removed, so it needs a successor first.
            self.try_open_ledger(before).await?;
        } else if before > self.limit().await? {
            self.try_open_ledger(Offset(0)).await?;
        }
        match self.move_log_start(before, protection, permit).await? {
            moved if moved >= before => Ok(moved),
            moved => Err(FetchError::Unavailable(format!(
                "records before offset {moved} were deleted, but deleting up to {before} needs a new ledger and none could be \
                 written; check that enough bookies are writable, then retry"
            ))),
        }
    }

    /// Waits for a ledger that starts at or after `min_base` and holds the producer state. Gives up without an error, because
    /// on full disks the older ledgers must be freed all the same.
    async fn try_open_ledger(&self, min_base: Offset) -> Result<(), FetchError> {
        if !self.can_create_ledger() {
            return Ok(());
        }
        timeout(OPEN_TIMEOUT, self.appender.wait_for_ledger(min_base)).await.unwrap_or(Ok(()))
    }

    /// Moves the log start as far towards `to` as is allowed, and returns it.
    pub(in crate::partition) async fn advance_log_start(
        &self,
        to: Offset,
        permit: Permit,
    ) -> Result<Offset, FetchError> {
        self.move_log_start(to, Protection::Ignored, permit).await
    }

    async fn move_log_start(
        &self,
        to: Offset,
        protection: Protection,
        permit: Permit,
    ) -> Result<Offset, FetchError> {
        self.appender.check_readable()?;
        let to = to.min(self.appender.last_stable_offset()).min(self.limit().await?);
        if to > self.chain.log_start() {
            let (partition, epoch) = (self.owner.id, self.owner.epoch);
            let command = match protection {
                Protection::Ignored => permit.advance_log_start(partition, epoch, to),
                Protection::Enforced => permit.delete_records(partition, epoch, to),
            };
            match self.owner.ctx.meta.propose(command).await {
                Ok(Ok(Reply::Partition(p))) => self.chain.update(&p),
                Ok(Ok(other)) => return Err(FetchError::Unavailable(format!("unexpected reply {other:?}"))),
                Ok(Err(rejection)) => return Err(self.appender.fetch_error(rejection.into())),
                Err(e) => {
                    // If the command was applied, readers must stop seeing the records now.
                    let applied = e == MetaError::OutcomeUnknown
                        && self.appender.refresh().await?.partition.log_start >= to;
                    if !applied {
                        return Err(FetchError::Unavailable(e.to_string()));
                    }
                }
            }
            self.appender.note_shrunk();
            Box::pin(self.appender.refresh_size()).await;
        }
        Ok(self.chain.log_start())
    }

    /// The highest log start that keeps the newest complete producer snapshot in the chain (2.1 rule 6).
    async fn limit(&self) -> Result<Offset, FetchError> {
        if self.appender.open_ledger().is_some_and(|open| open.has_snapshot) {
            return Ok(NO_LIMIT);
        }
        let view = self.appender.refresh().await?;
        let successor = newest_with_records(&view).and_then(|i| view.partition.chain.get(i + 1));
        match successor {
            Some(next) if !self.ends_with_snapshot(&view).await? => Ok(Offset(next.base_offset.0 - 1)),
            _ => Ok(NO_LIMIT),
        }
    }

    /// Whether the last ledger is closed and holds a producer snapshot but no records.
    pub(super) async fn ends_with_snapshot(&self, view: &PartitionView) -> Result<bool, FetchError> {
        let found = replay::ends_with_snapshot(&*self.owner.ctx.source, &view.ledgers).await;
        found.map_err(|stop| self.appender.fetch_error(stop))
    }
}
