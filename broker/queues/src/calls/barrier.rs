//! Waits until the other brokers know what this one knows of the metadata.

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::RequestContext, deadline::Deadline, error::RequestError, routing::Scoped,
};
use tidemill_types::{MemberRole, SessionId};

use super::{QueueCalls, requests::CatchUp};

impl QueueCalls {
    /// Returns once each other broker has applied the revision that this broker's mirror has now, or has lost its session.
    pub fn wait_for_brokers(&self, deadline: Deadline) -> BoxFuture<'_, Result<(), RequestError>> {
        let table = self.metadata.mirror().table();
        let others = table.members_of(MemberRole::Broker).filter(|broker| broker.id != self.node.member());
        let sessions: Vec<SessionId> = others.filter_map(|broker| broker.session).collect();
        drop(table);
        Box::pin(async move {
            let (ctx, mut requests) = (RequestContext::system(deadline), Vec::new());
            for &session in &sessions {
                // Every request about queues first waits for the sender's revision.
                requests.push(self.call_responsible(&ctx, move || Scoped((), CatchUp(session))));
            }
            let results = join_all(requests).await;
            for (session, result) in sessions.iter().zip(results) {
                if self.router.broker_of(*session).is_some() {
                    result?;
                }
            }
            Ok(())
        })
    }

    /// Fails if another process has the address that the session's broker had.
    pub(crate) fn check_session(&self, expected: SessionId) -> Result<(), RequestError> {
        if self.metadata.client().session().is_some_and(|own| own.id() == expected) {
            return Ok(());
        }
        Err(RequestError::not_ready(&format!("it does not have session {expected}")))
    }
}
