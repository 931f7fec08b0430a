//! Kafka's classic group protocol, in which one member computes the assignment of all.
//!
//! ```text
//!  Empty ── join ──> Preparing ── all have joined ──> Completing ── the leader syncs ──> Stable
//!                        ^─────── a member joins, changes, leaves or times out ────────────┘
//! ```
//!
//! Classic members are ordinary members of a [`Group`](crate::Group), and the generation is its epoch. Sessions, offsets, resets
//! and claims therefore work as for other groups. Subscriptions and assignments are opaque bytes.
//!
//! A join and a sync have two steps. The operation changes the state, and the request then waits until
//! [`Coordinator::joined`](crate::Coordinator::joined) or [`Coordinator::synced`](crate::Coordinator::synced) returns a result.
//! Every step is in the log, so a new coordinator continues a rebalance where the old one stopped.

mod join;
mod members;
mod model;
pub(crate) mod rebalance;
mod sync;

pub use model::{
    Assigned, ClassicError, ClassicGroup, ClassicJoin, ClassicMember, Identity, Joined, Phase, Protocol,
    SyncRequest, Synced,
};
