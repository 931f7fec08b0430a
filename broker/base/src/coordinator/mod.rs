//! Runs a state machine on each partition of an internal topic that this broker owns.
//!
//! [`host`] starts a `runner` for every such partition. The runner replays the log and then applies operations. It appends
//! the records of all waiting operations as one entry, and continues while the `writer` has several entries in flight. An
//! operation gets its response once its entry and all earlier ones are durable. If an append fails, the state is discarded and
//! loaded again; no client has seen it. A request can also be parked until the state satisfies a condition, and an operation can
//! be deferred until then.
//!
//! A new kind of coordinator implements [`machine::StateMachine`].

pub mod group_records;
pub mod handle;
pub mod host;
mod inbox;
pub mod load;
pub mod machine;
mod runner;
mod snapshot;
#[cfg(any(test, feature = "test-util"))]
#[allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "only tests call it")]
pub mod test_support;
#[cfg(test)]
mod tests;
mod ticks;
pub mod transaction_records;
pub mod volatile;
mod writer;
