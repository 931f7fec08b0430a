//! The one place that decides whether the cluster is healthy: `check` gathers observations, and `evaluate` turns them into reasons.
//! It only reports: readiness, placement and upgrades never depend on it, because a restart cures few of these failures.

mod check;
mod erasure;
mod evaluate;
mod finding;
mod groups;
mod holds;
mod known_bucket;
mod largest;
mod last_known;
mod limits;
mod local;
mod marks;
mod members;
mod mirrors;
mod observe_members;
mod rebuild;
mod routes;
mod shared;
mod slow_writes;
mod stored_time;
mod tasks;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::Access, api::Problem, availability::Availability, common::Common, listeners::Directory,
    metadata::Metadata, node::Node, ownership::Ownership, routing::Router,
};
use tidemill_broker_queues::{Machines, Mover, Sends};
use tidemill_broker_topics::{groups::Groups, transactions::Transactions};

use self::{known_bucket::Remembered, rebuild::RestoreState, watch::Suspects};
pub(crate) use self::{limits::LIMITS_TAG, watch::run};
use crate::{bucket::Offload, exchanges::Exchanges, mirrors::Mirrors};

/// Collects the failures of this broker's parts and of the other brokers.
pub struct Diagnostics {
    node: Arc<Node>,
    access: Arc<Access>,
    metadata: Arc<Metadata>,
    listeners: Arc<Directory>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    groups: Arc<Groups>,
    transactions: Arc<Transactions>,
    queues: Arc<Machines>,
    mover: Arc<Mover>,
    sends: Arc<Sends>,
    exchanges: Arc<Exchanges>,
    mirrors: Arc<Mirrors>,
    offload: Arc<Offload>,
    availability: Arc<Availability>,
    suspects: Mutex<Suspects>,
    bucket: Mutex<Remembered>,
    /// What the quorum last reported.
    restore: Mutex<Option<RestoreState>>,
    /// The last warnings of the quorum's leader.
    warnings: Mutex<Vec<Problem>>,
    #[cfg(feature = "test-util")]
    injected: Mutex<Option<tidemill_broker_base::api::HealthReason>>,
}

impl Diagnostics {
    #[expect(clippy::too_many_arguments, reason = "the parameters list the parts that this one uses")]
    pub(crate) fn new(
        Common { node, metadata, ownership, router }: Common,
        access: Arc<Access>,
        listeners: Arc<Directory>,
        groups: Arc<Groups>,
        transactions: Arc<Transactions>,
        queues: Arc<Machines>,
        mover: Arc<Mover>,
        sends: Arc<Sends>,
        exchanges: Arc<Exchanges>,
        mirrors: Arc<Mirrors>,
        offload: Arc<Offload>,
        availability: Arc<Availability>,
    ) -> Self {
        Self {
            suspects: Mutex::default(),
            bucket: Mutex::default(),
            restore: Mutex::default(),
            warnings: Mutex::default(),
            #[cfg(feature = "test-util")]
            injected: Mutex::default(),
            node,
            access,
            metadata,
            listeners,
            ownership,
            router,
            groups,
            transactions,
            queues,
            mover,
            sends,
            exchanges,
            mirrors,
            offload,
            availability,
        }
    }
}
