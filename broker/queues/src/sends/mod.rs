//! Sending through any broker, and deduplication and trimming at the owner of a partition.

mod admission;
pub(super) mod appends;
mod checks;
mod content;
pub mod copies;
mod dead_letter;
mod dedup;
mod dropped;
mod fallback;
mod idempotent;
pub mod implicit;
pub mod keepers;
mod length;
mod moves;
pub mod once;
mod partitions;
mod put;
mod repeats;
pub(super) mod routes;
mod schemas;
mod send;
mod start;
mod storage;
pub(super) mod trim;
mod window;

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use tidemill_broker_base::{memory::Pool, metadata::Metadata, node::Node, ownership::Ownership};
use tidemill_broker_topics::{messages::Messages, produce::Writes};
use tidemill_types::PartitionId;

use self::{admission::Admissions, dedup::Appenders, dropped::DropLog, start::Started};
use super::{base::Base, calls::QueueCalls, catalog::Catalog};

/// Stores messages in queues, and frees the records that no queue needs any more.
pub struct Sends {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    writes: Arc<Writes>,
    messages: Arc<Messages>,
    groups: Arc<tidemill_broker_topics::groups::Groups>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    /// The memory of deduplication windows. It is separate, so that one queue's backlog cannot stop the sends to others.
    window_pool: Pool,
    admissions: Admissions,
    appenders: Appenders,
    started: Started,
    drop_log: DropLog,
    /// The partitions that may have records to free since the last round of [`trim`].
    untrimmed: Mutex<BTreeSet<PartitionId>>,
}

impl Sends {
    pub(super) fn new(base: &Base) -> Self {
        Self {
            window_pool: base.node.pools().deduplication.clone(),
            admissions: Admissions::default(),
            appenders: Appenders::new(base.node.pools().deduplicated_writes.clone()),
            started: Started::default(),
            drop_log: DropLog::default(),
            untrimmed: Mutex::default(),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            ownership: base.ownership.clone(),
            writes: base.writes.clone(),
            groups: base.groups.clone(),
            messages: base.messages.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
        }
    }

    pub(super) fn memory_used(&self) -> u64 {
        self.window_pool.used()
    }

    /// Forgets the queues and partitions that get no sends.
    pub(super) fn sweep(&self) {
        self.appenders.sweep();
        self.started.sweep();
        self.admissions.sweep();
        self.writes.rooms().sweep();
    }
}
