//! The state machine from outside: every command with every precondition, random sequences, golden bytes.

#![expect(clippy::unwrap_used, clippy::panic, reason = "helpers of tests, outside of test functions")]

mod boot;
mod bucket;
mod chain;
mod client_access;
mod close;
mod compact;
mod control;
mod corpus;
mod force_close;
mod golden;
mod groups;
mod growth;
mod harness;
mod hold;
mod ledgers;
mod listeners;
mod lower_time;
mod members;
mod mirrors;
mod nodes;
mod ownership;
mod policies;
mod protection;
mod queries;
mod queues;
mod random;
mod rebuild;
mod recovery;
mod repair;
mod restore;
mod routing;
mod schemas;
mod sessions;
mod size;
mod snapshot;
mod stalled;
mod tenants;
mod tier;
mod topics;
mod users;

use tidemill_types::gate::{Cause, Guard, Permit};

/// The quorum's own checks are tested here, so the broker's gate allows everything.
fn permit() -> Permit {
    Guard::default().permit(Cause::Request).unwrap()
}
