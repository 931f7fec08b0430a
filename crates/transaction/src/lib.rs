//! Transactions as pure state machines. `docs/protocol/transactions.md` describes the protocol and numbers its rules.
//!
//! ```text
//! producer ── init, end ──> Coordinator <── enrol ── PartitionTransactions <── batches ── producer
//!                                └──────── markers ─────────^
//! ```
//!
//! [`Coordinator`] holds the transactional ids of one partition of [`TRANSACTIONS_TOPIC`]. Its caller makes the records of an
//! operation durable before it responds or sends a marker, and replays the log after a failed append.
//! [`PartitionTransactions`] is what a data partition knows: open transactions, the last stable offset and aborted ranges.

mod connections;
mod coordinator;
mod entry;
mod error;
pub mod log;
mod operations;
mod partition;
mod pressure;
mod rules;
mod transform;
mod types;

pub use connections::Connection;
pub use coordinator::{Completion, Coordinator, Effects, Settings};
pub use entry::{Entry, Transaction};
pub use error::TransactionError;
pub use operations::Init;
pub use partition::{AbortedRanges, OpenTransaction, PartitionTransactions, Visibility};
pub use pressure::{MIN_IDLE_MS, Pressure};
pub use rules::Rules;
pub use transform::{Continuation, Finished};
pub use types::{
    AbortReason, Decision, Flow, Isolation, LAST_EPOCH, Marker, Now, Participant, Producer,
    TransactionOutcome, TransactionState, TransactionalId,
};

/// The internal topic that holds the state of all transactional ids.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
