//! The client side of the requests about queues. `serve.rs` runs them.

mod barrier;
mod call;
pub(super) mod changes;
pub(super) mod dead_letters;
mod group_offsets;
pub(super) mod requests;
mod responsible;
mod rooms;
pub(super) mod wire;
#[cfg(test)]
mod wire_tests;

use std::sync::{Arc, OnceLock, Weak};

use tidemill_broker_base::{error::RequestError, metadata::Metadata, node::Node, routing::Router};
use tidemill_broker_topics::groups::Groups;

use self::{changes::Outbox, requests::LocalHandler};
use super::catalog::Catalog;

/// Sends each request about queues to the broker that is responsible for it, which may be this one.
pub struct QueueCalls {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    router: Arc<Router>,
    groups: Arc<Groups>,
    catalog: Arc<Catalog>,
    /// Runs the requests that this broker is responsible for. Its parts make requests too, so it is set after they exist.
    local: OnceLock<Weak<dyn LocalHandler>>,
    outbox: Outbox,
}

impl QueueCalls {
    /// Creates the part.
    pub fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        router: Arc<Router>,
        groups: Arc<Groups>,
        catalog: Arc<Catalog>,
    ) -> Self {
        Self { local: OnceLock::new(), outbox: Outbox::default(), node, metadata, router, groups, catalog }
    }

    /// Only the first call has an effect.
    pub(super) fn connect(&self, local: Weak<dyn LocalHandler>) {
        self.local.get_or_init(|| local);
    }

    fn local(&self) -> Result<Arc<dyn LocalHandler>, RequestError> {
        self.local.get().and_then(Weak::upgrade).ok_or_else(RequestError::stopping)
    }
}
