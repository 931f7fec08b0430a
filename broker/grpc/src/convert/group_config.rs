//! The configuration of a group.

use tidemill_broker_core::{RequestError, api::assignor_name, names::topic_name, quoted};
use tidemill_proto::v1::{self, start_at::At};
use tidemill_types::{Assignor, GroupConfig, GroupMode, StartAt, StaticAssignment};

use super::optional;

pub(crate) fn from_proto(c: v1::GroupConfig) -> Result<GroupConfig, RequestError> {
    let mode = match c.mode.as_str() {
        "" | "stream" => GroupMode::Stream,
        "queue" => GroupMode::Queue,
        "fifo-queue" => GroupMode::FifoQueue,
        other => return Err(RequestError::invalid("config.mode", quoted(other), "stream")),
    };
    let fixed = |s: v1::StaticAssignment| {
        Ok(StaticAssignment { instance: s.instance, topic: topic_name(&s.topic)?, partitions: s.partitions })
    };
    Ok(GroupConfig {
        mode,
        assignor: assignor(&c.assignor)?,
        static_assignment: c.static_assignment.into_iter().map(fixed).collect::<Result<_, RequestError>>()?,
        start_at: c.start_at.as_ref().map(start_at).transpose()?,
        session_ms: optional(c.session_timeout_ms),
        rebalance_ms: optional(c.rebalance_timeout_ms),
        offsets_retention_ms: (c.offsets_retention_ms > 0).then_some(c.offsets_retention_ms),
        last_reset: optional(c.last_reset),
        settings: c.settings.into_iter().collect(),
    })
}

pub(crate) fn to_proto(c: GroupConfig) -> v1::GroupConfig {
    let mode = match c.mode {
        GroupMode::Stream => "stream",
        GroupMode::Queue => "queue",
        GroupMode::FifoQueue => "fifo-queue",
    };
    let fixed = |s: StaticAssignment| v1::StaticAssignment {
        instance: s.instance,
        topic: s.topic.to_string(),
        partitions: s.partitions,
    };
    v1::GroupConfig {
        mode: mode.to_owned(),
        assignor: assignor_name(c.assignor).to_owned(),
        static_assignment: c.static_assignment.into_iter().map(fixed).collect(),
        start_at: c.start_at.map(start_at_to_proto),
        session_timeout_ms: c.session_ms.unwrap_or(0),
        rebalance_timeout_ms: c.rebalance_ms.unwrap_or(0),
        offsets_retention_ms: c.offsets_retention_ms.unwrap_or(0),
        last_reset: c.last_reset.unwrap_or_default(),
        settings: c.settings.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
    }
}

fn assignor(name: &str) -> Result<Assignor, RequestError> {
    match name {
        "" | "cooperative-sticky" => Ok(Assignor::CooperativeSticky),
        "range" => Ok(Assignor::Range),
        "uniform" => Ok(Assignor::Uniform),
        "static" => Ok(Assignor::Static),
        _ => Err(RequestError::invalid(
            "config.assignor",
            quoted(name),
            "cooperative-sticky, range, uniform, static",
        )),
    }
}

pub(crate) fn start_at(s: &v1::StartAt) -> Result<StartAt, RequestError> {
    match s.at {
        Some(At::Earliest(true)) => Ok(StartAt::Earliest),
        Some(At::Latest(true)) => Ok(StartAt::Latest),
        Some(At::TimestampMs(ms @ 0..)) => Ok(StartAt::Timestamp(ms)),
        _ => Err(RequestError::missing(
            "start_at",
            "earliest = true, latest = true, or timestamp_ms of 0 or above",
        )),
    }
}

pub(crate) fn start_at_to_proto(s: StartAt) -> v1::StartAt {
    let at = match s {
        StartAt::Earliest => At::Earliest(true),
        StartAt::Latest => At::Latest(true),
        StartAt::Timestamp(ms) => At::TimestampMs(ms),
    };
    v1::StartAt { at: Some(at) }
}
