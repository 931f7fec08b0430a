//! Writing records. Success means that they are synced to disk on the ack quorum.

mod append;
mod batches;
mod encode;
mod enrolling;
mod idempotence;
pub(crate) mod ids;
mod lane;
mod stream;
mod topic_cache;
mod unary;

pub use unary::PendingWrite;
