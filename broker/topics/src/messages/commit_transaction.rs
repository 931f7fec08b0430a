//! Commits a transaction together with the offsets of a token.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Decision, EndTransaction, Flow, Producer, TransactionOffsets, TransactionOutcome},
    error::RequestError,
};
use tidemill_group::Committed;
use tidemill_types::ErrorCode;

use super::{Messages, forward, token::Token};

impl Messages {
    /// Adds the offsets in a token from [`Self::consume`] to a transaction, and ends it. The request can be repeated.
    ///
    /// # Errors
    /// As [`Transactions::end_transaction`](crate::transactions::Transactions::end_transaction). `INVALID_ARGUMENT` for a token that this cluster did not issue, which changes nothing.
    /// If the group refuses the offsets, or the stream has lost a partition with uncommitted records, the transaction is
    /// aborted, because another member processes the same records.
    pub fn end_transaction_with_token<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        end: EndTransaction,
        token: &'a [u8],
    ) -> BoxFuture<'a, Result<Producer, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Transaction(end.id.as_str()))?;
            let token = Token::accept(token, self.node.cluster_id(), &ctx.principal)?;
            if token.incomplete {
                let why = "its stream has lost a partition whose records were delivered and not committed";
                let allowed = "a token of a new stream, after aborting the transaction";
                let refusal = RequestError::field(ErrorCode::FencedMember, "token", why, allowed);
                return self.abort_instead(ctx, end, refusal).await;
            }
            let named =
                forward::name_all(self, ctx, token.offsets.iter().map(|(id, _)| *id).collect()).await?;
            // A deleted topic has no offsets to commit.
            let offsets: Vec<_> = named
                .into_iter()
                .zip(&token.offsets)
                .filter_map(|(partition, (_, offset))| {
                    Some((partition?, Committed { offset: offset.0, ..Committed::default() }))
                })
                .collect();
            if offsets.is_empty() {
                return self.transactions.end_transaction(ctx, end).await;
            }
            let member = Some((token.member.as_str().into(), token.epoch));
            let offsets = TransactionOffsets {
                id: end.id.clone(),
                producer: end.producer,
                group: token.group,
                member,
                member_optional: false,
                beyond_end: false,
                offsets,
                flow: Flow::Implicit,
            };
            match self.transactions.commit_transaction_offsets(ctx, offsets).await {
                Ok(()) => self.transactions.end_transaction(ctx, end).await,
                Err(e) if e.code().retryable() => Err(e),
                Err(refusal) => self.abort_instead(ctx, end, refusal).await,
            }
        })
    }

    /// Aborts a transaction whose offsets cannot be committed, and returns `refusal`.
    async fn abort_instead(
        &self,
        ctx: &RequestContext,
        end: EndTransaction,
        refusal: RequestError,
    ) -> Result<Producer, RequestError> {
        let abort = EndTransaction { decision: Decision::Abort, wait_for_markers: false, ..end.clone() };
        if let Err(e) = self.transactions.end_transaction(ctx, abort).await
            && e.code().retryable()
        {
            return Err(e);
        }
        // The offsets are also refused if an earlier attempt of this request has committed the transaction.
        match self.transactions.transaction_outcome(ctx, &end.id, end.producer).await? {
            TransactionOutcome::Committed => self.transactions.end_transaction(ctx, end).await,
            _ => Err(refusal),
        }
    }
}
