//! Commits the outputs and the offsets of a stream in one transaction (T12).

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::try_join};
use tidemill_broker_base::{
    access::RequestContext,
    api::{Flow, OpenTransaction, TransactionOffsets},
    deadline::Deadline,
    error::RequestError,
};
use tidemill_group::Committed;
use tidemill_transaction::{Continuation, Finished, Rules};
use tidemill_types::{ErrorCode, GroupName, Offset, PartitionId};
use tokio::sync::Mutex;

use super::{Base, Step};
use crate::messages::{
    Messages,
    consume::stream::{DeadLetterWriter, assignments::CommitOutcome, is_deleted},
    forward,
    publish::OutputBatches,
    token::Token,
};

/// One attempt ends before its transaction would time out.
const ATTEMPT: Duration = Duration::from_secs(8);

/// What one slot has to commit.
#[derive(Clone, Debug)]
pub(in crate::messages::consume::stream) struct Progress {
    pub(in crate::messages::consume::stream) partition: PartitionId,
    pub(in crate::messages::consume::stream) base: Base,
    pub(in crate::messages::consume::stream) from: Offset,
    pub(in crate::messages::consume::stream) to: Offset,
    pub(in crate::messages::consume::stream) steps: Vec<Arc<Step>>,
}

/// The outcome for each [`Progress`], and the error that has kept any of them from being committed.
type Outcomes = (Vec<CommitOutcome>, Option<RequestError>);

/// Runs the transactions of one stream.
pub(in crate::messages::consume::stream) struct Committer {
    messages: Arc<Messages>,
    ctx: RequestContext,
    writer: Arc<dyn DeadLetterWriter>,
    dead_letter_topic: Option<String>,
    /// Held for a whole attempt, so that the next one finds its offsets committed or staged, or can never meet them.
    turn: Mutex<()>,
}

impl Committer {
    pub(in crate::messages::consume::stream) fn new(
        messages: Arc<Messages>,
        ctx: RequestContext,
        writer: Arc<dyn DeadLetterWriter>,
        dead_letter_topic: Option<String>,
    ) -> Arc<Self> {
        Arc::new(Self { messages, ctx, writer, dead_letter_topic, turn: Mutex::new(()) })
    }

    /// Makes one attempt as the member in `token`. It can be repeated after any outcome, also with more progress.
    ///
    /// # Errors
    /// No later attempt would succeed either.
    pub(in crate::messages::consume::stream) async fn commit(
        self: Arc<Self>,
        token: Token,
        progress: Vec<Progress>,
    ) -> Result<Outcomes, RequestError> {
        // A task, so that the turn lasts until the transaction has ended, even if the stream ends first.
        let attempt = tokio::spawn(async move {
            let _turn = self.turn.lock().await;
            self.attempt(token, progress).await
        });
        attempt.await.map_err(|e| RequestError::internal("commit outputs", &e.to_string()))?
    }

    async fn attempt(self: &Arc<Self>, token: Token, all: Vec<Progress>) -> Result<Outcomes, RequestError> {
        // The member has the grants for its inputs, and the outputs were authorized when they arrived.
        let ctx = self.ctx.elevated().with_deadline(Deadline::within(ATTEMPT));
        let ids: Vec<PartitionId> = all.iter().map(|progress| progress.partition).collect();
        let stored = match forward::committed(&self.messages, &ctx, &token.group, &ids).await {
            Ok(stored) => stored,
            Err(error) => vec![Err(error); ids.len()],
        };
        let (mut outcomes, mut last_error, mut due, mut indexes) = (Vec::new(), None, Vec::new(), Vec::new());
        for (mut progress, stored) in all.into_iter().zip(stored) {
            outcomes.push(match stored.map(|stored| continuation(&progress, stored)) {
                Ok(Continuation::Committed) => CommitOutcome::Durable,
                Ok(Continuation::Restart) => CommitOutcome::Diverged,
                Ok(Continuation::WriteFrom(first)) => {
                    progress.steps.drain(..first);
                    indexes.push(outcomes.len());
                    due.push(progress);
                    CommitOutcome::Failed
                }
                Err(error) if is_deleted(&error) => CommitOutcome::Refused,
                Err(error) => {
                    last_error = Some(curable(error)?);
                    CommitOutcome::Failed
                }
            });
        }
        if due.is_empty() {
            return Ok((outcomes, last_error));
        }

        let (group, inputs) =
            (token.group.clone(), due.iter().map(|p| p.partition.topic).collect::<Vec<_>>());
        let letters = due.iter().flat_map(|progress| &progress.steps).map(|step| step.letters.len()).sum();
        let (committer, caller) = (self.clone(), self.ctx.with_deadline(ctx.deadline));
        let write =
            |transaction| async move { committer.write(&caller, transaction, token, &due).await }.boxed();
        match self.messages.transforms.transact(&self.messages, ctx, write).await {
            Ok(()) => {
                indexes.into_iter().for_each(|i| outcomes[i] = CommitOutcome::Durable);
                self.count_letters(group, letters);
            }
            // The topic has changed since it accepted the outputs, and refuses them when they arrive again.
            Err(error) if error.code() == ErrorCode::KeyRequired => {
                indexes.into_iter().for_each(|i| outcomes[i] = CommitOutcome::Diverged);
            }
            Err(error) if inputs.iter().any(|id| self.messages.metadata.live_topic_name(*id).is_none()) => {
                last_error = Some(error);
            }
            Err(error) => last_error = Some(curable(error)?),
        }
        Ok((outcomes, last_error))
    }

    /// Adds the outputs and the offsets to a transaction. The group's coordinator refuses the offsets of a member that has lost any of
    /// the partitions, or whose stream was replaced.
    async fn write(
        &self,
        caller: &RequestContext,
        transaction: OpenTransaction,
        token: Token,
        due: &[Progress],
    ) -> Result<(), RequestError> {
        let (messages, ctx) = (&self.messages, &caller.elevated());
        let mut batches = OutputBatches::new(messages, caller, transaction.producer);
        for step in due.iter().flat_map(|progress| &progress.steps) {
            for list in &step.lists {
                batches.add_outputs(list).await?;
            }
            if let Some(topic) = self.dead_letter_topic.as_ref().filter(|_| !step.letters.is_empty()) {
                batches.add_letters(topic, &step.letters).await?;
            }
        }
        let named = forward::name_all(messages, ctx, due.iter().map(|p| p.partition).collect()).await?;
        let named: Option<Vec<_>> = named.into_iter().collect();
        let named = named.ok_or_else(|| RequestError::not_ready("an input topic was deleted"))?;
        let ends = due.iter().map(|progress| Committed { offset: progress.to.0, ..Committed::default() });
        let offsets = TransactionOffsets {
            id: transaction.id,
            producer: transaction.producer,
            group: token.group,
            member: Some((token.member.as_str().into(), token.epoch)),
            member_optional: false,
            // The stream has delivered them, so no owner needs to be asked.
            beyond_end: true,
            offsets: named.into_iter().zip(ends).collect(),
            flow: Flow::Implicit,
        };
        let write_large = |partition, batch| self.writer.write_large(ctx, partition, batch);
        let staging = messages.transactions.commit_transaction_offsets(ctx, offsets);
        try_join(staging, batches.write(&write_large)).await.map(drop)
    }

    fn count_letters(self: &Arc<Self>, group: GroupName, letters: usize) {
        let Some(topic) = self.dead_letter_topic.clone().filter(|_| letters > 0) else { return };
        let committer = self.clone();
        tokio::spawn(async move {
            for _ in 0..letters {
                committer.writer.count(&committer.ctx, &group, &topic).await;
            }
        });
    }
}

fn continuation(progress: &Progress, stored: Option<Offset>) -> Continuation {
    let finished = Finished {
        offsets: progress.from.0..progress.to.0,
        is_first: progress.base == Base::Started,
        steps: progress.steps.iter().map(|step| step.inputs.start.0..step.inputs.end.0).collect(),
    };
    finished.continuation(stored.map(|offset| offset.0), Rules::default())
}

/// Returns an error that a later attempt may not meet, and fails with any other. The coordinator's next assignment ends the slots
/// that have caused a refusal of the member.
fn curable(error: RequestError) -> Result<RequestError, RequestError> {
    if error.code().retryable() || forward::ends_membership(&error) { Ok(error) } else { Err(error) }
}
