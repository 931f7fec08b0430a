//! Transactions (`docs/protocol/transactions.md`). Each partition of the transactions topic has a coordinator for the ids that
//! hash to it.
//!
//! ```text
//! requests, markers, orphans ──> route ──> calls, operations ──> machine, partition, group
//!                                  └── Peers ──> serve, on another broker ──> calls, operations
//! ```

mod calls;
mod gate;
mod local;
mod machine;
mod markers;
mod operations;
mod orphans;
mod requests;
mod route;
mod serve;
#[cfg(test)]
mod tests;
mod topic;
#[cfg(test)]
mod wire_tests;

use std::sync::Arc;

use tidemill_broker_base::{
    access::KnownProducers,
    common::Common,
    coordinator::{self, handle::Coordinators},
    metadata::{Metadata, Topic},
    node::Node,
    ownership::Ownership,
    producer_ids::ProducerIds,
    routing::Router,
};
use tidemill_transaction::TRANSACTIONS_TOPIC;

use self::machine::TransactionMachine;
pub use self::topic::TRANSACTIONS;
use crate::groups::Groups;

/// Transactions, and their coordinators on this broker.
pub struct Transactions {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    producer_ids: Arc<ProducerIds>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    groups: Arc<Groups>,
    known_producers: KnownProducers,
    gate: gate::Gate,
    coordinators: Coordinators<TransactionMachine>,
}

impl Transactions {
    /// Creates the part.
    pub fn new(
        Common { node, metadata, ownership, router }: Common,
        producer_ids: Arc<ProducerIds>,
        groups: Arc<Groups>,
    ) -> Self {
        Self {
            known_producers: KnownProducers::default(),
            gate: gate::Gate::default(),
            coordinators: Coordinators::default(),
            node,
            metadata,
            producer_ids,
            ownership,
            router,
            groups,
        }
    }
}

impl Transactions {
    /// The longest timeout that this broker's coordinators accept, in milliseconds.
    #[must_use]
    pub fn max_timeout_ms(&self) -> u32 {
        self.node.config().transaction_max_timeout_ms
    }

    /// This broker's coordinators that do not serve, each with the reason.
    pub fn stopped_coordinators(&self) -> Vec<(tidemill_types::PartitionId, String)> {
        self.coordinators.stopped(&self.metadata, &self.ownership, TRANSACTIONS_TOPIC)
    }
}

/// Runs until the broker stops.
pub async fn run(transactions: Arc<Transactions>) {
    let empty = |_: &Topic, id| TransactionMachine::new(transactions.clone(), id);
    tokio::select! {
        biased;
        () = coordinator::host::run(&transactions.node, &transactions.metadata, &transactions.ownership, TRANSACTIONS_TOPIC, &transactions.coordinators, empty) => {}
        () = orphans::watch(&transactions) => {}
    }
}
