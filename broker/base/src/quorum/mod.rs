//! What ledgers and partition logs need of the metadata quorum, over the quorum's client.

mod access;
mod batch;
mod errors;
mod session;
mod views;

pub use access::QuorumAccess;
pub use batch::{Batchable, Batches};
pub use session::CurrentSession;
