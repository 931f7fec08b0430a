//! A partition between two brokers (1.8): the production state machine of the metadata and the production memory of producers,
//! between ledgers that are reduced to what 1.3 to 1.6 promise of them.
//!
//! Every command is a message: it may be delayed for ever, arrive twice, or be applied without its sender hearing of it. A client
//! writes its batches one after the other and sends one again whenever it has no answer. Every ledger begins with a `state` entry;
//! what was handed in and is not acknowledged at a roll goes into the next ledger.

mod ledgers;
mod owner;
mod parts;
mod questions;
pub mod quorum;
mod rewrites;
mod scope;
mod seen;
mod steps;
mod words;
mod world;

pub use quorum::Quorum;
pub use scope::PartitionScope;
pub use seen::Seen;
pub use world::{Act, PartitionModel, World};
