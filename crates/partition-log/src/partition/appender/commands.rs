//! Metadata commands that change the chain. An unknown outcome is resolved by reading the partition, never guessed (1.8).

use tidemill_ledger::MetaError;
use tidemill_runtime::retry::Retry;
use tidemill_types::meta::{PartitionView, Rejection};
use tokio::time::sleep;

use super::Appender;
use crate::partition::owner::Stop;

/// The result of sending a command once.
pub(in crate::partition) enum Proposed<T> {
    Applied(T),
    Rejected(Rejection),
    /// It may have been applied, or may still be.
    Unknown,
}

/// The attempts to commit one command. Every wait ends when the log is dropped.
pub(in crate::partition) struct Proposal<'a> {
    appender: &'a Appender,
    retry: Retry,
}

impl<'a> Proposal<'a> {
    pub(in crate::partition) fn new(appender: &'a Appender) -> Self {
        Self { appender, retry: appender.owner.retry() }
    }

    /// Calls `send` until the command has left this process.
    pub(in crate::partition) async fn send<T, F>(&mut self, send: impl Fn() -> F) -> Result<Proposed<T>, Stop>
    where
        F: Future<Output = Result<Result<T, Rejection>, MetaError>>,
    {
        loop {
            match send().await {
                Ok(Ok(reply)) => return Ok(Proposed::Applied(reply)),
                Ok(Err(r @ (Rejection::EpochMismatch { .. } | Rejection::SessionExpired))) => {
                    return Err(r.into());
                }
                Ok(Err(r)) => return Ok(Proposed::Rejected(r)),
                Err(MetaError::OutcomeUnknown) => {
                    self.appender.state.lock().counters.settled_unknown += 1;
                    return Ok(Proposed::Unknown);
                }
                Err(e @ MetaError::SessionExpired) => return Err(e.into()),
                Err(MetaError::Unavailable(_)) => {}
            }
            self.pause().await?;
        }
    }

    /// Reads the partition until the quorum responds, checks ownership and updates the chain.
    pub(in crate::partition) async fn read_back(&mut self) -> Result<PartitionView, Stop> {
        loop {
            match self.appender.owner.read_view().await {
                Err(Stop::Retry(_)) => self.pause().await?,
                view => return self.appender.accept_view(view?),
            }
        }
    }

    pub(in crate::partition) async fn pause(&mut self) -> Result<(), Stop> {
        tokio::select! {
            () = sleep(self.retry.next_delay()) => Ok(()),
            () = self.appender.stopped() => Err(Stop::released()),
        }
    }
}
