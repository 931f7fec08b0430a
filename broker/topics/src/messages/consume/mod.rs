//! Consuming: one task per stream runs the group membership, fetches from the owners and builds responses on demand.

mod chunk;
pub(super) mod cursor;
mod demand;
mod failures;
mod fetch;
mod marks;
mod member;
mod options;
mod pace;
mod positions;
mod reader;
mod renewal;
mod selection;
mod single;
mod start;
mod stream;
mod topics;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture, stream::BoxStream};
use tidemill_broker_base::{
    access::RequestContext,
    api::{ConsumeRequest, Consumed},
    deadline::Deadline,
    error::RequestError,
    routing::with_retry_deadline,
};
use tokio::sync::{mpsc, oneshot};

pub use self::stream::DeadLetterWriter;
pub(super) use self::stream::TRANSFORM_TIMEOUT;
use self::{
    member::{Member, MemberLink},
    options::Options,
    reader::{Demand, Reader},
};
use super::Messages;

/// Partitions of one stream: as many as one fetch and one commit accept.
pub(super) const MAX_PARTITIONS: usize = 10_000;
/// How long the request waits for the stream to find its start offsets.
const START_WAIT: Duration = Duration::from_secs(2);
/// How often failed partitions are retried and timeouts are checked.
const TICK: Duration = Duration::from_millis(250);
/// Records in one response. With all its other fields, it stays under 3 MiB, and so under gRPC's default limit of 4 MiB.
const RESPONSE_BYTES: usize = 2 << 20;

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
            let task = tokio::spawn(run(self.clone(), ctx.clone(), options, incoming, started).map(Err));
            // So that a caller who starts at the end and then publishes receives that record. A slow start is not an error.
            let _started = ctx.deadline.at_most(START_WAIT).bound(has_started).await;
            Ok(demand::responses(demands, task))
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
    let (mut member, MemberLink { assignments, holding, .. }) =
        Member::link(&messages, &ctx, options.join.as_ref());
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
        member.leave(None).await;
    }
    error
}
