//! Admits and commits the outputs of a stream that transforms.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    api::{CommittedOutputs, ConsumeProgress},
    deadline::Deadline,
    error::RequestError,
    routing::RetryPolicy,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Event, StreamTask};
use crate::messages::{
    consume::stream::{
        assignments::{CommitOutcome, Uncommitted},
        outputs::{Admitted, Committer, Input, Progress, admit},
    },
    token::Token,
};

/// A stream whose commits have failed for this long ends with their error, so that its client sees it and can try another broker.
const MAX_FAILING: Duration = Duration::from_secs(30);

/// What a task has if its stream transforms.
pub(super) struct Transform {
    pub(super) committer: Arc<Committer>,
    /// No further request is read meanwhile, so they are applied in order.
    pub(super) is_admitting: bool,
    pub(super) failing_since: Option<Instant>,
}

/// The outputs that a stream still has when it ends.
pub(in crate::messages::consume::stream) struct LastOutputs {
    committer: Arc<Committer>,
    token: Option<Token>,
    progress: Vec<Progress>,
    /// What is committed, and in no response yet.
    pub(in crate::messages::consume::stream) written: CommittedOutputs,
}

impl StreamTask {
    pub(super) fn takes_requests(&self) -> bool {
        let is_admitting = self.transform.as_ref().is_some_and(|transform| transform.is_admitting);
        !self.is_resuming() && !is_admitting && self.assignments.takes_outputs()
    }

    pub(super) fn start_admission(&mut self, mut request: ConsumeProgress) -> Result<(), RequestError> {
        let Some(transform) = &mut self.transform else {
            let allowed = "outputs and dead letters only with transform";
            return Err(RequestError::invalid_because("updates", "transform is not set", allowed));
        };
        transform.is_admitting = true;
        let input = |assignment: u64| -> Option<Input> {
            let partition = self.assignments.partition_of(assignment)?;
            Some((self.messages.metadata.topic_name_of(partition.topic).unwrap_or_default(), partition.index))
        };
        let inputs = request.updates.iter().map(|update| input(update.assignment)).collect();
        let (messages, ctx) = (self.messages.clone(), self.ctx.clone());
        let (writer, options) = (self.dead_letters.clone(), self.options.clone());
        self.events.push(Box::pin(async move {
            let admitted = admit((&messages, &*writer, &options), &ctx, &mut request, inputs).await;
            Event::Admitted(request, admitted)
        }));
        Ok(())
    }

    pub(super) fn on_admitted(
        &mut self,
        request: ConsumeProgress,
        admitted: Vec<Admitted>,
    ) -> Result<(), RequestError> {
        if let Some(transform) = &mut self.transform {
            transform.is_admitting = false;
        }
        let now = (Instant::now(), self.messages.node.now_ms());
        for (i, (update, admitted)) in request.updates.into_iter().zip(admitted).enumerate() {
            self.assignments.update_with_outputs(i, update, admitted, now)?;
        }
        self.after_request(request.commit_now);
        Ok(())
    }

    pub(super) fn on_transacted(
        &mut self,
        commits: Vec<Uncommitted>,
        (outcomes, error): (Vec<CommitOutcome>, Option<RequestError>),
    ) -> Result<(), RequestError> {
        self.is_committing = false;
        let now = Instant::now();
        let has_diverged = outcomes.contains(&CommitOutcome::Diverged);
        for (commit, outcome) in commits.into_iter().zip(outcomes) {
            self.assignments.committed(commit, outcome, now);
        }
        if has_diverged {
            self.find_starts();
        }
        let Some(transform) = &mut self.transform else { return Ok(()) };
        let Some(error) = error else {
            transform.failing_since = None;
            return Ok(());
        };
        tracing::debug!(%error, "cannot commit all outputs of a stream");
        if now < *transform.failing_since.get_or_insert(now) + MAX_FAILING {
            return Ok(());
        }
        Err(RequestError::not_ready(&format!("cannot commit the outputs: {error}")))
    }

    /// Covers all outputs that are not known to be committed, including those of a transaction that is still running.
    pub(in crate::messages::consume::stream) fn last_outputs(&mut self) -> Option<LastOutputs> {
        let committer = self.transform.as_ref()?.committer.clone();
        let commits = self.assignments.uncommitted();
        let (token, progress) = (self.token(&commits), self.assignments.progress(&commits));
        Some(LastOutputs { committer, token, progress, written: self.assignments.take_notices().written })
    }
}

impl LastOutputs {
    /// Fails if any progress stays uncommitted, except that of a deleted topic.
    pub(in crate::messages::consume::stream) async fn commit(
        &mut self,
        patience: Duration,
    ) -> Result<(), RequestError> {
        let Some(token) = &self.token else { return Ok(()) };
        let attempt = |_: bool| async {
            match self.committer.clone().commit(token.clone(), self.progress.clone()).await? {
                (outcomes, None) => Ok(outcomes),
                (_, Some(error)) => Err(error),
            }
        };
        let (deadline, never) = (Deadline::within(patience), CancellationToken::new());
        let outcomes = deadline.bound(RetryPolicy::IDEMPOTENT.run(deadline, &never, attempt)).await??;
        for (progress, _) in
            self.progress.iter().zip(&outcomes).filter(|(_, o)| **o == CommitOutcome::Durable)
        {
            progress.steps.iter().for_each(|step| step.count_into(&mut self.written));
        }
        if outcomes.contains(&CommitOutcome::Diverged) {
            return Err(RequestError::not_ready("the latest outputs do not continue the committed offset"));
        }
        Ok(())
    }
}
