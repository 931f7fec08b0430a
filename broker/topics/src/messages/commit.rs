//! Commits a token through any broker.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::RefusedPartition,
    error::RequestError,
    routing::{RetryPolicy, with_retry_deadline},
};
use tidemill_types::{ErrorCode, Offset};

use super::{Messages, consume::MAX_PARTITIONS, forward, progress, token::Token};

impl Messages {
    /// Commits the offsets in a token from [`Self::consume`], and returns the partitions for which it is stale.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a token that this cluster did not issue; a retryable error if the coordinator stays unavailable.
    pub fn commit_token<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        token: &'a [u8],
    ) -> BoxFuture<'a, Result<Vec<RefusedPartition>, RequestError>> {
        self.commit_progress(ctx, token, &[])
    }

    /// Like [`Self::commit_token`], but stops before the `pending` records of the token's response, which are given as topic,
    /// partition and first offset. A request that arrives after one with more progress changes nothing.
    ///
    /// # Errors
    /// Also `INVALID_ARGUMENT` for a pending offset that is outside the response.
    pub fn commit_progress<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        token: &'a [u8],
        pending: &'a [(String, u32, Offset)],
    ) -> BoxFuture<'a, Result<Vec<RefusedPartition>, RequestError>> {
        Box::pin(async move {
            let mut token = Token::accept(token, self.node.cluster_id(), &ctx.principal)?;
            authorize(ctx, Permission::Read, Resource::Group(token.group.as_str()))?;
            RequestError::check_count("pending", pending.len(), 0, MAX_PARTITIONS)?;
            let ctx = with_retry_deadline(ctx);
            if !pending.is_empty() {
                let ids = token.offsets.iter().map(|(id, _)| *id).collect();
                let named = forward::name_all(self, &ctx, ids).await?;
                token = progress::narrow(token, &named, pending)?;
            }
            let attempt = |_: bool| commit_once(self, &ctx, &token);
            let results = RetryPolicy::IDEMPOTENT.run(ctx.deadline, self.node.stopping(), attempt).await?;
            let refused = token.offsets.iter().zip(results).filter_map(|((id, _), error)| {
                let topic = self.metadata.live_topic_name(id.topic).unwrap_or_default();
                Some(RefusedPartition { topic, partition: id.index, error: stale(&error?) })
            });
            Ok(refused.collect())
        })
    }
}

/// Returns why each offset of the token is stale, if it is. Fails as a whole if an offset is denied or can be retried.
pub(super) async fn commit_once(
    messages: &Messages,
    ctx: &RequestContext,
    token: &Token,
) -> Result<Vec<Option<RequestError>>, RequestError> {
    let results = match forward::commit(messages, ctx, token).await {
        Err(e) if forward::ends_membership(&e) => return Ok(vec![Some(e); token.offsets.len()]),
        results => results?,
    };
    let errors = || results.iter().flatten();
    let denied = errors().find(|e| e.code() == ErrorCode::PermissionDenied);
    match denied.or_else(|| errors().find(|e| e.code().retryable())) {
        Some(error) => Err(error.clone()),
        None => Ok(results),
    }
}

fn stale(cause: &RequestError) -> RequestError {
    let (code, why) = match cause.code() {
        ErrorCode::UnknownMember | ErrorCode::UnknownGroup => {
            (ErrorCode::UnknownMember, "it is stale because its stream has left the group".to_owned())
        }
        ErrorCode::FencedMember => (cause.code(), "it is stale because the partition was revoked".to_owned()),
        ErrorCode::UnknownTopic | ErrorCode::TopicTombstoned => {
            (ErrorCode::UnknownTopic, "it is stale because the topic was deleted".to_owned())
        }
        code => (code, cause.to_string()),
    };
    RequestError::field(code, "token", &why, "a token from the partition's current consumer")
}
