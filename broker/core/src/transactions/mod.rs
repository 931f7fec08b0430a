//! Transactions (`docs/protocol/transactions.md`). Each partition of the transactions topic has a coordinator for the ids that
//! hash to it.
//!
//! ```text
//! requests, markers, orphans ──> route ──> serve (on this broker, or on another through Peers) ──> machine, partition, group
//! ```

mod machine;
mod markers;
mod orphans;
mod requests;
mod route;
mod serve;
mod topic;
mod wire;

use std::sync::Arc;

use tidemill_transaction::TRANSACTIONS_TOPIC;

use self::machine::TransactionMachine;
use crate::{
    broker::Broker,
    coordinator::{self, handle::Coordinators},
    route::Topic,
};

/// The transaction coordinators of this broker.
#[derive(Default)]
pub(crate) struct Transactions {
    known_producers: crate::access::KnownProducers,
    coordinators: Coordinators<TransactionMachine>,
}

/// Runs until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let empty = |_: &Topic, id| TransactionMachine::new(broker.clone(), id);
    tokio::select! {
        biased;
        () = coordinator::host::run(&broker, TRANSACTIONS_TOPIC, &broker.transactions.coordinators, empty) => {}
        () = orphans::watch(&broker) => {}
    }
}
