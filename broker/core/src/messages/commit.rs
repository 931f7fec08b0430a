//! Commits a token through any broker.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_types::ErrorCode;

use super::{Messages, forward, token::Token};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::RefusedPartition,
    error::RequestError,
    routing::{BACKOFF, with_retry_deadline},
};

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
        Box::pin(async move {
            let token = Token::accept(token, self.node.cluster_id(), &ctx.principal)?;
            authorize(ctx, Permission::Read, Resource::Group(token.group.as_str()))?;
            let ctx = with_retry_deadline(ctx);
            let mut retry = BACKOFF.start();
            let results = loop {
                let error = match forward::commit(self, &ctx, &token).await {
                    Ok(results) => {
                        if let Some(denied) =
                            results.iter().flatten().find(|e| e.code() == ErrorCode::PermissionDenied)
                        {
                            return Err(denied.clone());
                        }
                        let retryable = results.iter().flatten().find(|e| e.code().retryable()).cloned();
                        let Some(error) = retryable else { break results };
                        error
                    }
                    Err(e) if forward::ends_membership(&e) => break vec![Some(e); token.offsets.len()],
                    Err(e) if e.code().retryable() => e,
                    Err(e) => return Err(e),
                };
                let delay = retry.next_delay();
                if self.node.stopping().is_cancelled()
                    || ctx.deadline.remaining().unwrap_or(Duration::MAX) <= delay
                {
                    return Err(error);
                }
                tokio::time::sleep(delay).await;
            };
            let refused = token.offsets.iter().zip(results).filter_map(|((id, _), error)| {
                let topic = self.metadata.live_topic_name(id.topic).unwrap_or_default();
                Some(RefusedPartition { topic, partition: id.index, error: stale(&error?) })
            });
            Ok(refused.collect())
        })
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
