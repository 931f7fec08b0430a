//! Sends requests to the owners of partitions, on this broker or another.

mod call;
mod declare;
mod encoding;
mod relays;
mod request;
mod retry;
#[cfg(any(test, feature = "test-util"))]
#[allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "only tests call it")]
pub mod test_support;

use std::sync::Arc;

use futures::future::{BoxFuture, Either, select};
use tidemill_types::{MemberRole, PartitionId, SessionId};

use crate::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    metadata::{Metadata, live_owner},
    names::address,
    node::Node,
    peers::{Forwarded, Peers},
};

pub(crate) use self::relays::Relays;
pub use self::{
    call::{Call, Remote, Serve},
    declare::{are_reachable, declare_requests, handle_requests},
    request::{
        AnyBroker, Declaration, GroupCoordinator, Handler, Owner, QueueHeader, Request, Scoped, respond,
    },
    retry::{Attempt, BACKOFF, Doubt, FullDisks, LastPause, RetryPolicy, leaves_doubt, with_retry_deadline},
};

/// The broker that owns a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// This broker.
    Local,
    /// The broker at this address.
    Remote(String),
}

/// Finds the owner of a partition and reaches other brokers.
pub struct Router {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    peers: Arc<dyn Peers>,
}

impl Router {
    /// Creates the part.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>, peers: Arc<dyn Peers>) -> Self {
        Self { peers, node, metadata }
    }

    /// `None` while the partition has no owner.
    pub fn owner_of(&self, id: PartitionId) -> Option<Target> {
        let table = self.metadata.mirror().table();
        let owner = live_owner(table.partition(id)?, &table)?;
        Some(if owner.id == self.node.member() {
            Target::Local
        } else {
            Target::Remote(address(&owner.endpoint))
        })
    }

    /// The broker that has this session, unless the session has ended or is too new for the mirror.
    pub fn broker_of(&self, session: SessionId) -> Option<Target> {
        // The mirror may not show this broker's own session yet.
        if self.metadata.client().session().is_some_and(|own| own.id() == session && own.is_lost().is_none())
        {
            return Some(Target::Local);
        }
        let table = self.metadata.mirror().table();
        let broker = table.members_of(MemberRole::Broker).find(|broker| broker.session == Some(session))?;
        (broker.id != self.node.member()).then(|| Target::Remote(address(&broker.endpoint)))
    }

    /// Whether another broker has this session.
    pub fn is_remote_session(&self, session: SessionId) -> bool {
        matches!(self.broker_of(session), Some(Target::Remote(_)))
    }

    /// Waits for a response from the broker with this session until the deadline, or until the session ends.
    pub fn while_session<'a, T: Send + 'a>(
        &'a self,
        ctx: &'a RequestContext,
        session: SessionId,
        response: Forwarded<'a, T>,
    ) -> Forwarded<'a, T> {
        let ended = self.session_ended(ctx.deadline, session);
        Box::pin(async move {
            match select(response, ended).await {
                Either::Left((response, _)) => response,
                Either::Right((true, _)) => {
                    Err(RequestError::outcome_unknown("the broker's session ended during the request"))
                }
                Either::Right((false, _)) => Err(RequestError::deadline_unknown()),
            }
        })
    }

    fn session_ended(&self, deadline: Deadline, session: SessionId) -> BoxFuture<'_, bool> {
        Box::pin(self.metadata.wait_until(deadline, move || self.broker_of(session).is_none()))
    }

    /// Resolves once `target` is no longer the owner. A broker that hangs would otherwise hold a request until its timeout.
    pub async fn owner_replaced(&self, (target, id): &(Target, PartitionId)) {
        self.metadata.wait_until(Deadline::NONE, || self.owner_of(*id).as_ref() != Some(target)).await;
    }

    /// Sends a request to the broker at `address`, once.
    pub fn send<'a, C: Call>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        call: C,
    ) -> Forwarded<'a, C::Response> {
        call.send(Remote { peers: &*self.peers, ctx, address, metadata: &self.metadata })
    }

    /// Runs a request on `target`, once. `local` runs it if that is this broker.
    pub fn call<'a, C: Serve>(
        &'a self,
        ctx: &'a RequestContext,
        target: &'a Target,
        call: C,
        local: &'a C::Part,
    ) -> Forwarded<'a, C::Response> {
        match target {
            Target::Local => call.serve(local, ctx),
            Target::Remote(address) => self.send(ctx, address, call),
        }
    }

    /// Like [`Self::call`] for the owner of a partition, and ends at the deadline or when the owner changes.
    pub fn call_owner<'a, C: Serve>(
        &'a self,
        ctx: &'a RequestContext,
        route: &'a (Target, PartitionId),
        call: C,
        local: &'a C::Part,
    ) -> Forwarded<'a, C::Response> {
        Box::pin(self.while_owner(ctx, route, self.call(ctx, &route.0, call, local)))
    }

    /// Waits for a response from the owner of a partition until the deadline, or until the owner changes.
    pub async fn while_owner<T>(
        &self,
        ctx: &RequestContext,
        route: &(Target, PartitionId),
        response: Forwarded<'_, T>,
    ) -> Result<T, RequestError> {
        tokio::select! {
            biased;
            response = response => response,
            () = ctx.deadline.wait() => Err(RequestError::deadline_unknown()),
            () = self.owner_replaced(route) => Err(RequestError::outcome_unknown("the owner changed during the request")),
        }
    }
}
