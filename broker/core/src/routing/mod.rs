//! Sends requests to the owners of partitions, on this broker or another.

mod retry;

use std::sync::Arc;

use tidemill_types::PartitionId;

use crate::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    metadata::{Metadata, live_owner},
    names::address,
    node::Node,
    peers::Peers,
};

pub(crate) use self::retry::{BACKOFF, with_retry_deadline};

/// The broker that owns a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Local,
    Remote(String),
}

/// Finds the owner of a partition and reaches other brokers.
pub(crate) struct Router {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    peers: Arc<dyn Peers>,
}

impl Router {
    pub(crate) fn new(node: Arc<Node>, metadata: Arc<Metadata>, peers: Arc<dyn Peers>) -> Self {
        Self { peers, node, metadata }
    }

    pub(crate) fn peers(&self) -> &dyn Peers {
        &*self.peers
    }

    /// `None` while the partition has no owner.
    pub(crate) fn owner_of(&self, id: PartitionId) -> Option<Target> {
        let table = self.metadata.mirror().table();
        let owner = live_owner(table.partition(id)?, &table)?;
        Some(if owner.id == self.node.member() {
            Target::Local
        } else {
            Target::Remote(address(&owner.endpoint))
        })
    }

    /// Resolves once `target` is no longer the owner. A broker that hangs would otherwise hold a request until its timeout.
    pub(crate) async fn owner_replaced(&self, (target, id): &(Target, PartitionId)) {
        self.metadata.wait_until(Deadline::NONE, || self.owner_of(*id).as_ref() != Some(target)).await;
    }

    /// Runs a request to the owner of `id` until the deadline, or until the owner changes.
    pub(crate) async fn while_owner<T>(
        &self,
        ctx: &RequestContext,
        route: &(Target, PartitionId),
        request: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        tokio::select! {
            biased;
            response = request => response,
            () = ctx.deadline.wait() => Err(RequestError::deadline_unknown()),
            () = self.owner_replaced(route) => Err(RequestError::outcome_unknown("the owner changed during the request")),
        }
    }
}
