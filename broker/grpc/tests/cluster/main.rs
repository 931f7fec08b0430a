//! Brokers with a real quorum and real bookies, all in this process, spoken to over gRPC.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::float_cmp, reason = "a test")]

mod allocations;
mod bad_input;
mod control;
mod exchanges;
mod existing;
mod failover;
mod fallback_delay;
mod fetch_sessions;
mod groups;
mod harness;
mod health;
mod hostile;
mod huge;
#[path = "../../../tests/in_process/mod.rs"]
mod in_process;
mod life;
mod long_lists;
mod markers;
mod memory;
mod merging;
mod messages;
mod mirrors;
mod placement;
mod plain;
mod progress;
mod queues;
mod raw;
mod reading;
mod rotation;
mod round_trip;
mod schemas;
mod session;
mod slow_link;
mod statistics;
mod stream;
mod trace;
mod validation;
mod write_groups;
