//! Pools that share a memory budget among the parts and the clients of a server.
//!
//! A [`Budget`] creates [`Pool`]s. Each has a guaranteed part, and borrows the rest of its capacity from a common reserve. A
//! [`Charge`] is memory that travels with its data, and a [`Share`] is memory for state that grows and shrinks. Both are returned
//! on drop. The charges of one [`Holder`], which is usually a connection, add up to its lease on the pool.
//!
//! The rules that keep clients apart are all here:
//!
//! 1. A holder gets only a part of a pool. For memory that it can do without, that is a part of what the others leave.
//! 2. Requests are served in order, but one that waits for its own holder delays no other.
//! 3. A holder that has very little does not wait behind the others, because some memory is set aside for it.
//! 4. A pool that is otherwise empty accepts a charge of any size, so no pool depends on another for progress.
//! 5. Nobody waits for memory that only it can free. One holder at a time may overdraw a pool to finish what it has begun.
//! 6. A holder is disconnected only if others wait for its memory, and its client has made no progress for [`STALL_LIMIT`].

mod accounts;
mod charge;
mod holder;
mod pool;
mod prepayment;
mod share;
#[cfg(test)]
mod tests;

pub use charge::Charge;
pub use holder::{Direction, Holder, STALL_LIMIT};
pub use pool::{Budget, Pool, PoolKind, PoolSpec};
pub use prepayment::Prepayment;
pub use share::Share;
