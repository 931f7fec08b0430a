//! The parts of a group's description that other messages have too.

use tidemill_group::FailingRecord;
use tidemill_proto::v1;
use tidemill_types::{Assignor, Claim, HandlerFailures};

/// Who has declared a group.
#[must_use]
pub fn claim_to_proto(c: Claim) -> v1::GroupClaim {
    v1::GroupClaim { uid: c.uid, owner: c.owner }
}

/// The failures of an application's handler.
#[must_use]
pub fn failures_to_proto(f: HandlerFailures) -> v1::HandlerFailures {
    v1::HandlerFailures { count: f.count, last_error: f.last_error, last_ms: f.last_ms }
}

/// The record on which a group keeps failing.
#[must_use]
pub fn failing_to_proto(r: FailingRecord) -> v1::FailingRecord {
    let FailingRecord { offset, failures, since_ms, paused_ms, crashed_ms, is_dead_letter } = r;
    v1::FailingRecord { offset, failures, since_ms, paused_ms, crashed_ms, is_dead_letter }
}

/// The name of an assignor in the API.
#[must_use]
pub fn assignor_name(a: Assignor) -> &'static str {
    match a {
        Assignor::Range => "range",
        Assignor::Uniform => "uniform",
        Assignor::CooperativeSticky => "cooperative-sticky",
        Assignor::Static => "static",
    }
}
