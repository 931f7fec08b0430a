//! Mirrors: their state, their topics, the positions of their groups, and promotion. See `docs/protocol/mirroring.md`.
//!
//! ```text
//! users ──> admin, status ─────────────────────────────┐
//! a front that reads the source <── work                ├──> the quorum
//!      ├── for each partition ──> owner                 │
//!      └── on the leader ───────> topics, positions ────┤
//! this part's own task ─────────> promotion ────────────┘
//! ```
//!
//! A mirror's *leader* is the owner of the partition of the offsets topic that its name hashes to. Two brokers may both believe
//! that they lead, so every command is conditional on the versions that it was planned from.

mod admin;
mod calls;
mod cutover;
mod details;
mod ends;
mod failures;
mod group_review;
mod job;
mod lead;
mod omissions;
mod owner;
mod plan;
mod positions;
mod promoted;
mod promotion;
mod registry;
mod replies;
mod reverts;
mod schema_gate;
mod settings;
mod skip;
mod status;
mod table;
mod tools;
mod topics;
mod trials;
mod work;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext,
    api::{CopyProgress, MirrorWork},
    common::Common,
    deadline::Deadline,
    follower::Follower,
    metadata::Metadata,
    node::Node,
    ownership::Ownership,
    routing::Router,
    schemas::Schemas,
    tenants::Tenants,
};
use tidemill_broker_queues::QueueAdmin;
use tidemill_broker_topics::{fetch::Reads, groups::Groups};
use tidemill_types::{Epoch, PartitionId};
use tokio::sync::{Notify, watch};

pub(crate) use self::work::run;
pub use self::{job::MirrorJob, tools::SourceTools};
use self::{lead::Lead, table::StoredMirrors};

/// Timeout of one round of work that no client waits for.
const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// Manages mirrors, and takes the decisions for the front that reads their sources.
pub struct Mirrors {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    tenants: Arc<Tenants>,
    router: Arc<Router>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    queues: Arc<QueueAdmin>,
    schemas: Arc<Schemas>,
    table: Follower<StoredMirrors>,
    work: watch::Sender<Arc<Vec<MirrorWork>>>,
    /// Makes the work follow a change without waiting for the next round.
    changed: Notify,
    /// See [`Self::revisions`].
    revised: watch::Sender<()>,
    /// Of this broker's partitions, until their topics are promoted.
    progress: Mutex<BTreeMap<PartitionId, (Epoch, CopyProgress)>>,
    /// The mirrors that this broker leads.
    leads: Mutex<BTreeMap<String, Lead>>,
    tools: tools::Tools,
}

impl Mirrors {
    pub(crate) fn new(
        Common { node, metadata, ownership, router }: Common,
        tenants: Arc<Tenants>,
        reads: Arc<Reads>,
        groups: Arc<Groups>,
        queues: Arc<QueueAdmin>,
        schemas: Arc<Schemas>,
    ) -> Self {
        Self {
            table: Follower::new(StoredMirrors(metadata.clone())),
            work: watch::Sender::new(Arc::default()),
            changed: Notify::new(),
            revised: watch::Sender::new(()),
            progress: Mutex::default(),
            leads: Mutex::default(),
            tools: tools::Tools::default(),
            node,
            metadata,
            ownership,
            tenants,
            router,
            reads,
            groups,
            queues,
            schemas,
        }
    }
}

fn round_context() -> RequestContext {
    RequestContext::system(Deadline::within(ROUND_TIMEOUT))
}

/// At most `max` bytes of a text that may come from a source, without control characters.
fn shortened(text: &str, max: usize) -> String {
    let mut short = text.replace(char::is_control, " ");
    short.truncate(short.floor_char_boundary(max));
    short
}
