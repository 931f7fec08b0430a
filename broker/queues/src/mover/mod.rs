//! Moves messages out of a queue at its coordinator.

pub(super) mod due;
mod failures;
mod letter;
mod others;
mod partition;
mod producers;
pub(super) mod purge;
mod routed;
mod stuck;
mod task;
mod transfer;
pub(super) mod wait;

use std::sync::Arc;

use tidemill_broker_base::{metadata::Metadata, node::Node};
use tidemill_broker_topics::{admin::Admin, produce::Writes};

use self::{producers::IdleProducers, stuck::StuckMoves};
use super::{base::Base, bodies::Bodies, catalog::Catalog, machines::Machines, sends::Sends};

/// Moves dead letters and redriven messages out of the queues that this broker coordinates.
pub struct Mover {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    writes: Arc<Writes>,
    admin: Arc<Admin>,
    catalog: Arc<Catalog>,
    machines: Arc<Machines>,
    bodies: Arc<Bodies>,
    sends: Arc<Sends>,
    producers: IdleProducers,
    stuck_moves: StuckMoves,
}

impl Mover {
    pub(super) fn new(base: &Base, machines: Arc<Machines>, bodies: Arc<Bodies>, sends: Arc<Sends>) -> Self {
        Self {
            producers: IdleProducers::default(),
            stuck_moves: StuckMoves::default(),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            writes: base.writes.clone(),
            admin: base.admin.clone(),
            catalog: base.catalog.clone(),
            machines,
            bodies,
            sends,
        }
    }

    /// Forgets the producers that no move needs any more.
    pub(super) fn sweep(&self) {
        let table = self.metadata.mirror().table();
        self.producers.sweep(|target| table.partition(target).is_some());
    }
}
