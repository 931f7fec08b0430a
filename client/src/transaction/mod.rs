//! Transactions: records in many partitions and a group's offsets become visible together or not at all.
//!
//! Each transaction has its own producer epoch, which the coordinator hands out at the end of the previous one. There is no
//! request that begins a transaction: the first record or offset does.

mod admin;
mod config;
mod error;
mod pipeline;
mod producer;

pub use admin::Transactions;
pub use config::TransactionConfig;
pub use error::TransactionError;
pub use pipeline::{Pipeline, PipelineEvent};
pub use producer::TransactionalProducer;
