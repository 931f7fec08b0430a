//! Runs a state machine on each partition of an internal topic that this broker owns.
//!
//! [`host`] starts a [`runner`] for every such partition. The runner replays the log and then applies operations. It appends
//! the records of all waiting operations as one entry, and continues while the [`writer`] has several entries in flight. An
//! operation gets its response once its entry and all earlier ones are durable. If an append fails, the state is discarded and
//! loaded again; no client has seen it. A request can also be parked until the state satisfies a condition, and an operation can
//! be deferred until then.
//!
//! A new kind of coordinator implements [`machine::StateMachine`].

pub(crate) mod group_records;
pub(crate) mod handle;
pub(crate) mod host;
mod inbox;
pub(crate) mod load;
pub(crate) mod machine;
mod runner;
mod snapshot;
#[cfg(test)]
pub(crate) mod test_support;
#[cfg(test)]
mod tests;
mod ticks;
pub(crate) mod transaction_records;
pub(crate) mod volatile;
mod writer;
