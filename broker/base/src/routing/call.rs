//! Typed requests between brokers. Each request type names the type of its response.

use crate::{
    access::RequestContext,
    metadata::Metadata,
    peers::{Forwarded, Peers},
};

/// A request that the [`Router`](super::Router) can send to another broker.
pub trait Call: Send + 'static {
    /// What the other broker returns.
    type Response: Send + 'static;

    /// Puts the request on the wire. Only the router calls this.
    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response>;
}

/// A request whose target may also be this broker, which then runs it without encoding anything.
pub trait Serve: Call {
    /// The part that runs it.
    type Part: Sync + ?Sized;

    /// Runs the request on this broker.
    fn serve<'a>(self, part: &'a Self::Part, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response>;
}

/// The other broker, for one request.
#[derive(Clone, Copy)]
pub struct Remote<'a> {
    /// The connections to other brokers.
    pub peers: &'a dyn Peers,
    /// The caller and the deadline.
    pub ctx: &'a RequestContext,
    /// The other broker's address.
    pub address: &'a str,
    pub(super) metadata: &'a Metadata,
}

impl Remote<'_> {
    /// Counts records that are sent to the other broker or received from it. The caller must not hold the mirror's lock.
    pub fn count_bytes(&self, bytes: usize) {
        self.metadata.count_forwarded(self.address, bytes);
    }
}
