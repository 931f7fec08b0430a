//! Replaces ledgers of the chain with newly written ones. Used by compaction, retention and the merger.

mod output;

use std::fmt::Display;

use tidemill_types::{
    LedgerId,
    meta::{Command, Compaction, CompactionStep, Rejection, Reply},
};

pub(super) use self::output::Output;
use super::{
    appender::{Appender, Proposal, Proposed},
    chain::Chain,
    owner::{Owner, Stop},
};
use crate::{FetchError, LogState};

/// Why background work on the chain did not finish.
#[derive(Debug)]
pub(super) enum RewriteError {
    /// Retry later.
    Retry(String),
    /// The partition is being released, or ownership is lost.
    Stopped,
}

impl RewriteError {
    /// `action` completes the sentence "cannot ...".
    pub(super) fn cannot(action: &str, error: impl Display) -> Self {
        Self::Retry(format!("cannot {action}: {error}"))
    }
}

impl From<Stop> for RewriteError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Retry(why) => Self::Retry(why),
            Stop::Drop(_) => Self::Stopped,
        }
    }
}

impl From<FetchError> for RewriteError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::NotOwner => Self::Stopped,
            error => Self::Retry(error.to_string()),
        }
    }
}

/// Fails once the partition is being released, because a release does not wait for background work.
pub(super) fn check_serving(appender: &Appender) -> Result<(), RewriteError> {
    if appender.phase() == LogState::Serving { Ok(()) } else { Err(RewriteError::Stopped) }
}

pub(super) struct Swapper<'a> {
    owner: &'a Owner,
    chain: &'a Chain,
    appender: &'a Appender,
}

impl<'a> Swapper<'a> {
    pub(super) fn new(owner: &'a Owner, chain: &'a Chain, appender: &'a Appender) -> Self {
        Self { owner, chain, appender }
    }

    fn command(&self, step: CompactionStep) -> Command {
        Command::Compact(Compaction { partition: self.owner.id, epoch: self.owner.epoch, step })
    }

    /// Sends the swap until its outcome is known, from the response or from the chain (1.8). After [`RewriteError::Retry`] it was not
    /// applied, and the caller discards the new ledgers.
    pub(super) async fn swap(&self, old: Vec<LedgerId>, new: Vec<LedgerId>) -> Result<(), RewriteError> {
        self.replace(CompactionStep::Swap { old, new: new.clone() }, &new).await
    }

    /// As [`Self::swap`], for ledgers anywhere in the chain whose records stay the same.
    pub(super) async fn merge(&self, old: Vec<LedgerId>, new: Vec<LedgerId>) -> Result<(), RewriteError> {
        self.replace(CompactionStep::Merge { old, new: new.clone() }, &new).await
    }

    async fn replace(&self, step: CompactionStep, new: &[LedgerId]) -> Result<(), RewriteError> {
        check_serving(self.appender)?;
        let command = self.command(step);
        let mut proposal = Proposal::new(self.appender);
        loop {
            let rejected = match proposal.send(|| self.owner.ctx.meta.propose(command.clone())).await? {
                Proposed::Applied(Reply::Partition(p)) => {
                    self.chain.update(&p);
                    self.appender.note_shrunk();
                    return Ok(());
                }
                Proposed::Applied(other) => Some(format!("unexpected reply {other:?}")),
                Proposed::Rejected(r) => Some(r.to_string()),
                Proposed::Unknown => None,
            };
            // Retention may have removed some of the new ledgers already.
            if proposal.read_back().await?.partition.chain.iter().any(|e| new.contains(&e.ledger)) {
                return Ok(());
            }
            match rejected {
                // Another command changed the chain first.
                Some(why) => return Err(RewriteError::cannot("replace the old ledgers", why)),
                // It may still be applied. A repeated command then finds the new chain and is rejected.
                None => proposal.pause().await?,
            }
        }
    }

    /// Removes ledgers that were written for a swap that did not happen.
    pub(super) async fn discard(&self, ledgers: Vec<LedgerId>) -> Result<(), RewriteError> {
        if let Some(error) = self.send_discard(ledgers).await? {
            tracing::warn!(partition = %self.owner.id, %error, "cannot remove unused ledgers; they are removed when the owner next changes");
        }
        Ok(())
    }

    /// Whether the cluster's feature level allows swaps. Discarding nothing asks without changing anything.
    pub(super) async fn is_supported(&self) -> Result<bool, RewriteError> {
        Ok(!matches!(self.send_discard(Vec::new()).await?, Some(Rejection::FeatureLevel { .. })))
    }

    async fn send_discard(&self, ledgers: Vec<LedgerId>) -> Result<Option<Rejection>, Stop> {
        match self.owner.ctx.meta.propose(self.command(CompactionStep::Discard { ledgers })).await? {
            Err(r @ (Rejection::EpochMismatch { .. } | Rejection::SessionExpired)) => Err(r.into()),
            result => Ok(result.err()),
        }
    }
}
