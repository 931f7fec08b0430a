//! Models of the protocol's cores, explored exhaustively in small scopes (testing level L0).
//!
//! The cores are the ones of production; the world around them (network, bookies, metadata) is reduced to what the
//! protocol assumes of it.

pub mod boots;
pub mod classic;
pub mod explore;
pub mod fifo;
pub mod forced;
pub mod gc;
pub mod group;
pub mod growth;
pub mod hash;
pub mod model;
pub mod offload;
pub mod partition;
pub mod pipeline;
pub mod queue;
pub mod queue_changes;
pub mod queue_consumers;
pub mod queue_moves;
pub mod rebuild;
pub mod repair;
pub mod transaction;
