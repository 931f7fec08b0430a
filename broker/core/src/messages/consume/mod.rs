//! Consuming: one task per stream runs the group membership, fetches from the owners and builds responses on demand.

mod chunk;
pub(super) mod cursor;
mod failures;
mod fetch;
mod member;
mod options;
mod pace;
mod positions;
mod reader;
mod renewal;
mod selection;
mod start;
mod trickle;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture, stream::BoxStream};
use tokio::sync::{mpsc, oneshot, watch};

use self::{
    member::{Held, Member, Membership},
    options::Options,
    reader::{Demand, Reader},
};
use super::Messages;
use crate::{
    access::RequestContext,
    api::{ConsumeRequest, Consumed},
    deadline::Deadline,
    error::RequestError,
    routing::with_retry_deadline,
};

/// Partitions of one stream: as many as one fetch and one commit accept.
pub(super) const MAX_PARTITIONS: usize = 10_000;
/// How long the request waits for the stream to find its start offsets.
const START_WAIT: Duration = Duration::from_secs(2);

impl Messages {
    /// Streams the records of topics, wherever their partitions are, alone or as a member of a group. The stream ends only
    /// with an error. Dropping it leaves the group. A response stays charged to the memory budget until the next is requested.
    ///
    /// # Errors
    /// The request is invalid or names a topic that does not exist.
    pub fn consume<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        request: ConsumeRequest,
    ) -> BoxFuture<'a, Result<BoxStream<'static, Result<Consumed, RequestError>>, RequestError>> {
        Box::pin(async move {
            let options = Options::new(self, &with_retry_deadline(ctx), request).await?;
            let (demands, incoming) = mpsc::channel(1);
            let (started, has_started) = oneshot::channel();
            let task = tokio::spawn(run(self.clone(), ctx.clone(), options, incoming, started));
            // So that a caller who starts at the end and then publishes receives that record. A slow start is not an error.
            let _started = ctx.deadline.at_most(START_WAIT).bound(has_started).await;
            let responses = futures::stream::unfold(Some((demands, task)), |state| async move {
                let (demands, task) = state?;
                let (demand, response) = oneshot::channel();
                if demands.send(demand).await.is_ok()
                    && let Ok(response) = response.await
                {
                    return Some((Ok(response), Some((demands, task))));
                }
                let error = task.await.unwrap_or_else(|e| RequestError::internal("consume", &e.to_string()));
                Some((Err(error), None))
            });
            Ok(responses.boxed())
        })
    }
}

/// Serves one stream and returns why it ended.
async fn run(
    messages: Arc<Messages>,
    ctx: RequestContext,
    options: Options,
    demands: mpsc::Receiver<Demand>,
    started: oneshot::Sender<()>,
) -> RequestError {
    let (deadline, ctx) = (ctx.deadline, ctx.with_deadline(Deadline::NONE));
    let (membership, assignments) = watch::channel(Membership::default());
    let (holding, held) = watch::channel(Held::default());
    let mut member = options.join.clone().map(|join| Member {
        messages: messages.clone(),
        ctx: ctx.clone(),
        join,
        membership,
        held,
    });
    let principal = ctx.principal.clone();
    let reader = Reader::new(messages.clone(), ctx, options, holding, started);
    let error = tokio::select! {
        biased;
        () = messages.node.stopping().cancelled() => RequestError::stopping(),
        () = deadline.wait() => RequestError::deadline(),
        error = principal.ended() => error,
        Some(error) = async { Some(member.as_mut()?.run().await) } => error,
        error = reader.run(demands, assignments) => error,
    };
    if let Some(member) = member {
        member.leave().await;
    }
    error
}
