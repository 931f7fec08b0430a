//! Lists topics with their claims and tombstones.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe, require_caller},
    api::{TopicPage, TopicQuery},
    error::RequestError,
    names::topic_name,
    topic_config,
};
use tidemill_types::{
    TopicConfig,
    meta::{ControlAnswer, ControlQuery},
};

use super::{Control, topic::check_names};

/// Topics on one page.
const MAX_LIMIT: u32 = 10_000;
const DEFAULT_LIMIT: u32 = 1_000;
const ACTION: &str = "list topics";

impl Control {
    /// Returns one page of user topics. The read is linearizable.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, or the quorum is unavailable.
    pub fn list_topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        q: &'a TopicQuery,
    ) -> BoxFuture<'a, Result<TopicPage, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            if q.limit > MAX_LIMIT {
                return Err(RequestError::invalid("limit", q.limit, &format!("0 to {MAX_LIMIT}")));
            }
            let limit = if q.limit == 0 { DEFAULT_LIMIT } else { q.limit };
            let query = if q.names.is_empty() {
                ControlQuery::Topics { after: q.after, limit }
            } else {
                check_names("names", q.names.iter().map(String::as_str))?;
                ControlQuery::TopicsNamed(q.names.iter().map(|n| topic_name(n)).collect::<Result<_, _>>()?)
            };
            let (ControlAnswer::Topics(found), revision) =
                self.metadata.control_query(ctx, ACTION, query).await?
            else {
                return Err(RequestError::unexpected_response(ACTION));
            };
            let full = q.names.is_empty() && found.len() == limit as usize;
            let table = self.metadata.mirror().table();
            let topics = found
                .iter()
                .filter(|(t, _)| !t.name.is_internal() && may_describe(ctx, Resource::Topic(t.name.as_str())))
                .filter(|(_, c)| !q.claimed_only || c.as_ref().is_some_and(|c| c.claim.is_some()))
                .map(|(t, c)| {
                    let mut state = self.topic_state(t, c.as_ref(), Some(&table));
                    if ctx.is_denied(
                        tidemill_broker_base::access::Permission::Inspect,
                        Resource::Topic(t.name.as_str()),
                    ) {
                        state.config.clear();
                    }
                    state
                })
                .collect();
            Ok(TopicPage {
                topics,
                next_after: found.last().filter(|_| full).map(|(t, _)| t.id),
                revision,
                defaults: topic_config::effective(&TopicConfig::default(), self.node.config()),
                max_copies: self.node.config().max_copies,
            })
        })
    }
}
