//! Partition logs over the real ledger client, the quorum's real state machine, and bookies in this process.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "helpers of tests")]

mod barrier;
mod bookies;
mod catch_up;
mod clock_jump;
mod cluster;
mod compaction;
mod compaction_faults;
mod compaction_rest;
mod corpus;
mod fencing;
mod force_close;
mod freeing;
mod full;
mod gaps;
mod headers;
mod headroom;
mod history;
mod idle;
mod known_bugs;
mod lookups;
mod merging;
mod mirror;
mod mirror_faults;
mod outcomes;
mod overload;
mod placement;
mod produce;
mod quorum;
mod read_only;
mod reading;
mod retention;
mod rolling;
mod run_memory;
mod stress;
mod tail_memory;
mod take_over;
mod tier;
mod transactions;

use tidemill_types::gate::{Cause, Guard, Permit};

/// The permit for a request to an object that nothing guards.
fn permit() -> Permit {
    Guard::default().permit(Cause::Request).unwrap()
}
