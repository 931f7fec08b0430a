//! Sizes, rates, lag, connections and recent traffic of the whole cluster.
//!
//! ```text
//! lists, traffic ──> gather ──> each broker's report of what it holds in memory ──> filter by grants, sort, one page
//! ```
//!
//! Brokers send each other nothing for this until somebody asks. A broker that does not respond is named in the result.

mod backlog;
mod backlog_history;
mod brokers;
mod channels;
mod connections;
mod gather;
mod history;
mod last_seen;
mod lists;
mod page;
mod report;
mod sampling;
mod stuck;
mod traffic;
mod usage;

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::Access, availability::Availability, common::Common, metadata::Metadata, metrics::rates::Rates,
    node::Node, ownership::Ownership, routing::Router,
};
use tidemill_broker_queues::{Catalog, Coordinator};
use tidemill_broker_topics::groups::Groups;
use tidemill_runtime::Opaque;
use tidemill_types::{GroupName, TopicId};
use tokio::time::Instant;

pub(crate) use self::sampling::run;
use self::{backlog_history::BacklogHistory, gather::Latest, history::History, last_seen::LastSeen};
use crate::health::Diagnostics;

/// Gathers figures from all brokers, and remembers this broker's traffic.
pub struct Statistics {
    node: Arc<Node>,
    access: Arc<Access>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    groups: Arc<Groups>,
    queues: Arc<Catalog>,
    queue_coordinator: Arc<Coordinator>,
    availability: Arc<Availability>,
    diagnostics: Arc<Diagnostics>,
    history: Mutex<History>,
    backlogs: Mutex<BacklogHistory>,
    /// The records and the bytes that were written to the partitions here.
    writes: Mutex<Rates<TopicId, 2>>,
    /// The records that the groups here have committed.
    commits: Mutex<Rates<(GroupName, TopicId), 1>>,
    last_seen: Mutex<LastSeen>,
    latest: Opaque<Latest>,
    started: Instant,
}

impl Statistics {
    pub(crate) fn new(
        Common { node, metadata, ownership, router }: Common,
        access: Arc<Access>,
        groups: Arc<Groups>,
        queues: Arc<Catalog>,
        queue_coordinator: Arc<Coordinator>,
        availability: Arc<Availability>,
        diagnostics: Arc<Diagnostics>,
    ) -> Self {
        node.metrics().usage.set_limit(node.config().group_lag_series);
        Self {
            history: Mutex::default(),
            backlogs: Mutex::default(),
            writes: Mutex::default(),
            commits: Mutex::default(),
            last_seen: Mutex::default(),
            latest: Opaque::new(Latest::default()),
            started: Instant::now(),
            node,
            access,
            metadata,
            ownership,
            router,
            groups,
            queues,
            queue_coordinator,
            availability,
            diagnostics,
        }
    }
}
