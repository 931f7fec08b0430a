//! The cluster's health.

use tidemill_broker_core::api::Problem;
use tidemill_proto::v1;

pub(crate) fn to_proto(p: Problem) -> v1::HealthProblem {
    v1::HealthProblem { reason: p.reason, message: p.message, offload: p.offload }
}

pub(crate) fn problem(p: v1::HealthProblem) -> Problem {
    Problem { reason: p.reason, message: p.message, offload: p.offload }
}
