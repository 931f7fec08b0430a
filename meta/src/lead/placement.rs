//! What the leader hears about the bookies' capacity, and what its auditor makes of it.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidemill_metadata::State;
use tidemill_proto::meta::{CapacityReport, PlacementStatus};
use tidemill_types::{BookieId, BookieState};

/// Shared by the service and the auditor.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    capacities: Mutex<BTreeMap<BookieId, CapacityReport>>,
    status: Mutex<Option<PlacementStatus>>,
}

impl Placement {
    /// Records the report of a bookie's renewal.
    pub(crate) fn heard(&self, bookie: BookieId, report: CapacityReport) {
        self.capacities.lock().insert(bookie, report);
    }

    /// The latest reports. Those of bookies that are gone are forgotten.
    pub(super) fn capacities(&self, state: &State) -> BTreeMap<BookieId, CapacityReport> {
        let mut capacities = self.capacities.lock();
        capacities.retain(|id, _| {
            state.member(*id).is_some_and(|m| !matches!(m.state, BookieState::Lost | BookieState::Retired))
        });
        capacities.clone()
    }

    /// Sets the result of the auditor's last pass, or `None` when the term ends.
    pub(super) fn publish(&self, status: Option<PlacementStatus>) {
        *self.status.lock() = status;
    }

    /// `None` unless this member leads and its auditor has run.
    pub(crate) fn status(&self) -> Option<PlacementStatus> {
        self.status.lock().clone()
    }
}
