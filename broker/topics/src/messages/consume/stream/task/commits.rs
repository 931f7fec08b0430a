//! Commits a stream's progress in the background, one commit at a time.

use std::time::Duration;

use tidemill_broker_base::{deadline::Deadline, error::RequestError};
use tokio::time::Instant;

use super::{Event, StreamTask};
use crate::messages::{
    consume::stream::{
        assignments::{CommitOutcome, Uncommitted},
        is_deleted,
    },
    forward,
    token::Token,
};

const TIMEOUT: Duration = Duration::from_secs(5);

impl StreamTask {
    pub(super) fn start_commit(&mut self) {
        if self.is_committing {
            return;
        }
        let offsets = self.assignments.take_commit(Instant::now());
        let Some(token) = self.token(&offsets) else { return };
        self.is_committing = true;
        if let Some(transform) = &self.transform {
            let attempt = transform.committer.clone().commit(token, self.assignments.progress(&offsets));
            self.events.push(Box::pin(async move { Event::Transacted(offsets, attempt.await) }));
            return;
        }
        let (messages, ctx) = (self.messages.clone(), self.ctx.with_deadline(Deadline::within(TIMEOUT)));
        self.events.push(Box::pin(async move {
            let errors = forward::commit(&messages, &ctx, &token).await;
            let errors = errors.unwrap_or_else(|error| vec![Some(error); offsets.len()]);
            Event::Committed(offsets.into_iter().zip(errors).collect())
        }));
    }

    /// Fails with an error that would stop every later commit too.
    pub(super) fn on_committed(
        &mut self,
        results: Vec<(Uncommitted, Option<RequestError>)>,
    ) -> Result<(), RequestError> {
        self.is_committing = false;
        let (now, mut last_error) = (Instant::now(), None);
        for (commit, error) in results {
            let outcome = match &error {
                None => CommitOutcome::Durable,
                Some(error) if forward::ends_membership(error) || is_deleted(error) => CommitOutcome::Refused,
                Some(error) if error.code().retryable() => CommitOutcome::Failed,
                Some(error) => return Err(error.clone()),
            };
            self.assignments.committed(commit, outcome, now);
            last_error = error.or(last_error);
        }
        if let Some(error) = last_error {
            tracing::debug!(%error, "cannot commit all progress of a stream");
        }
        Ok(())
    }

    /// Covers all progress that is not known to be durable, including that of a commit that is still running.
    pub(in crate::messages::consume::stream) fn last_commit(&mut self) -> Option<Token> {
        let offsets = self.assignments.uncommitted();
        self.token(&offsets)
    }

    /// The next commit, if there is anything to commit. Its number keeps an earlier one that arrives late from undoing it.
    pub(super) fn token(&mut self, offsets: &[Uncommitted]) -> Option<Token> {
        let a = self.membership.assignment.as_ref().filter(|_| !offsets.is_empty())?;
        self.commits += 1;
        Some(Token {
            group: a.group.clone(),
            member: a.member.to_string(),
            epoch: a.epoch,
            number: self.commits,
            offsets: offsets.iter().map(|commit| (commit.partition, commit.offset)).collect(),
            incomplete: false,
            spans: Vec::new(),
        })
    }
}
