//! Whole clusters in one process: quorum, bookies, brokers and clients as they are in production, on a simulated network, simulated disks
//! and simulated clocks. One seed is one run (docs/safety.md).

pub mod bucket;
mod clients;
pub mod clock;
pub mod deletion;
mod erasure;
pub mod fault;
mod faults;
pub mod hosts;
pub mod idle;
pub mod lines;
pub mod links;
pub mod load;
pub mod network;
pub mod oracle;
pub mod overload;
pub mod packing;
pub mod plan;
pub mod quorum_loss;
pub mod restores;
pub mod round_trips;
pub mod run;
mod scenes;
pub mod schedule;
pub mod settle;
pub mod sometimes;
pub mod trace;
pub mod two_clusters;
pub mod world;
mod zones;

use std::{cell::Cell, time::Duration};

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Simulated time since the start of the run, as of the last step.
#[must_use]
pub fn now() -> Duration {
    NOW.get()
}

/// The run comes to this time.
pub(crate) fn set_now(at: Duration) {
    NOW.set(at);
}
