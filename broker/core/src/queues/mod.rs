//! Queues. A queue is a consumer group in mode `Queue` or `FifoQueue`, whose settings name its topics.
//!
//! ```text
//! any broker     send ──> the partition's owner (dedup, trim)
//!                receive, settle, admin ──call──> the queue's coordinator
//!                consume: channels, and one link to each queue ──> the queue's coordinator
//! coordinator    machine: the pure state, on a partition of the state topic
//!                feed: reads new records    bodies: reads them for delivery    mover: dead letters and redrive
//! ```
//!
//! `docs/protocol/queues.md` describes the protocol.

mod activity;
mod admin;
mod admission;
pub(crate) mod backup;
mod barrier;
mod bodies;
mod body_cache;
mod browse;
mod call;
mod change;
mod checks;
mod chosen;
mod chunk;
mod closing;
mod command;
mod consume;
pub(crate) mod copies;
mod counts;
mod declare;
mod dedup;
mod definition;
mod delete;
mod deliver;
mod ends;
mod feed;
mod figures;
mod full;
mod grants;
mod group_config;
mod headers;
pub(crate) mod host;
mod inspect;
mod length;
mod machine;
mod maintain;
mod mirrored;
mod move_wait;
mod mover;
mod offloaded;
mod pause;
mod position;
mod reach;
mod read_only;
mod receipt;
mod receive;
mod redact;
mod redrive;
mod redrive_task;
mod requests;
mod selection;
mod send;
mod send_checks;
mod serve;
mod share;
mod start;
mod state_topic;
mod stuck;
mod temporary;
mod topic_deletion;
mod trim;
mod window;
mod wire;
#[cfg(test)]
mod wire_tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64},
    },
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_runtime::Opaque;
use tidemill_types::GroupName;
use tokio::sync::Notify;

pub(crate) use self::headers::{PREFIX as RESERVED_PREFIX, PRIORITY as PRIORITY_HEADER};
use self::{
    activity::Activity, admission::Admissions, body_cache::BodyCache, command::QueueChanges,
    consume::Consuming, dedup::Appenders, ends::KnownEnds, machine::QueueMachine, start::Started,
    stuck::StuckMoves, temporary::Temporary,
};
pub use self::{consume::QueueChannel, temporary::QueueOwner};
use crate::{
    admin::Admin, control::Control, coordinator::handle::Coordinators, fetch::Reads, groups::Groups,
    memory::Pool, messages::Messages, metadata::Metadata, node::Node, ownership::Ownership, produce::Writes,
    quorum::Batches, routing::Router,
};

/// Queues and share groups, and their coordinators on this broker.
pub struct Queues {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    writes: Arc<Writes>,
    messages: Arc<Messages>,
    admin: Arc<Admin>,
    control: Arc<Control>,
    coordinators: Coordinators<QueueMachine>,
    temporary: Opaque<Temporary>,
    /// Creations and deletions on their way to the quorum, and the task that sends them until it is started.
    changes: Batches<QueueChanges>,
    changes_task: Mutex<Option<BoxFuture<'static, ()>>>,
    /// The queues that have a request or a task running here.
    active: Mutex<BTreeMap<GroupName, Weak<Activity>>>,
    /// The queues with messages to move, and the signal that there are some.
    moves_due: Mutex<BTreeSet<GroupName>>,
    moves_signal: Notify,
    stuck_moves: StuckMoves,
    bodies: BodyCache,
    /// The memory of indexes and deliveries.
    pool: Pool,
    /// The memory of deduplication windows. It is separate, so that one queue's backlog cannot stop the sends to others.
    window_pool: Pool,
    /// The memory of the feeds that read much at once.
    large_reads: Pool,
    admissions: Admissions,
    consuming: Opaque<Consuming>,
    appenders: Appenders,
    started: Started,
    ends: KnownEnds,
    figures: Mutex<figures::Figures>,
    share_members: Mutex<share::Roster>,
    /// Whether this broker has seen a feature level that lets queues without an ID store their tally.
    tally_level: AtomicBool,
    /// Numbers this broker's requests.
    requests: AtomicU64,
}

impl Queues {
    #[expect(clippy::too_many_arguments, reason = "the parameters list the parts that this one uses")]
    pub(crate) fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        ownership: Arc<Ownership>,
        router: Arc<Router>,
        reads: Arc<Reads>,
        groups: Arc<Groups>,
        writes: Arc<Writes>,
        messages: Arc<Messages>,
        admin: Arc<Admin>,
        control: Arc<Control>,
    ) -> Self {
        let pools = node.pools();
        let (changes, changes_task) = Batches::new(metadata.client().clone());
        Self {
            coordinators: Coordinators::default(),
            temporary: Opaque::new(Temporary::new(pools.temporary_queues.clone())),
            changes,
            changes_task: Mutex::new(Some(changes_task)),
            active: Mutex::default(),
            moves_due: Mutex::default(),
            moves_signal: Notify::new(),
            stuck_moves: StuckMoves::default(),
            bodies: BodyCache::new(pools.body_cache.clone()),
            pool: pools.queue_state.clone(),
            window_pool: pools.deduplication.clone(),
            large_reads: pools.queue_reads.clone(),
            admissions: Admissions::default(),
            consuming: Opaque::new(Consuming::default()),
            appenders: Appenders::new(pools.deduplicated_writes.clone()),
            share_members: Mutex::default(),
            started: Started::default(),
            ends: KnownEnds::default(),
            figures: Mutex::default(),
            tally_level: AtomicBool::new(false),
            requests: AtomicU64::new(0),
            node,
            metadata,
            ownership,
            router,
            reads,
            groups,
            writes,
            messages,
            admin,
            control,
        }
    }
}
