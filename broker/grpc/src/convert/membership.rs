//! Requests of group members, and their assignments.

use std::collections::BTreeSet;

use tidemill_broker_core::{
    Broker, RequestContext, RequestError,
    api::{self, MemberRequest, SubscribeRequest},
    heartbeat_interval_ms,
    names::{group_name, topic_name},
};
use tidemill_group::{
    Assignment, Crashes, FailingRecord, Heartbeat, Hold, Join, Leave, ResumeKey, Subscription,
};
use tidemill_proto::v1::{self, subscribe_request::Request};
use tidemill_types::{PartitionId, TopicId};

use super::{group_config::start_at_to_proto, handler, optional};

/// The partitions of one stream.
const MAX_CRASHES: usize = 10_000;

pub(crate) fn request(
    broker: &Broker,
    ctx: &RequestContext,
    r: v1::SubscribeRequest,
) -> Result<SubscribeRequest, RequestError> {
    let request = match r.request {
        Some(Request::Join(r)) => join(r).map(MemberRequest::Join),
        Some(Request::Heartbeat(r)) => heartbeat(broker, ctx, r).map(MemberRequest::Heartbeat),
        Some(Request::Leave(r)) => leave(r).map(MemberRequest::Leave),
        None => Err(RequestError::missing("request", "join, heartbeat or leave")),
    }?;
    Ok(SubscribeRequest { request, leave_on_disconnect: r.leave_on_disconnect, exclusive: r.exclusive })
}

pub(crate) fn join(r: v1::JoinGroupRequest) -> Result<Join, RequestError> {
    let group = group_name(&r.group)?;
    let topics =
        r.subscription.ok_or_else(|| RequestError::missing("subscription", "topics or a pattern"))?;
    Ok(Join {
        group,
        member: r.member.into(),
        incarnation: r.incarnation,
        attempt: r.attempt,
        instance: optional(r.instance),
        client: r.client,
        subscription: subscription(topics)?,
        session_ms: optional(r.session_timeout_ms),
        rebalance_ms: optional(r.rebalance_timeout_ms),
        zone: optional(r.zone),
        resume: if r.resume {
            Some(ResumeKey::Known(r.resume_key))
        } else {
            optional(r.resume_key).map(ResumeKey::New)
        },
    })
}

pub(crate) fn heartbeat(
    broker: &Broker,
    ctx: &RequestContext,
    r: v1::HeartbeatRequest,
) -> Result<Heartbeat, RequestError> {
    Ok(Heartbeat {
        group: group_name(&r.group)?,
        member: r.member.into(),
        epoch: r.epoch,
        revision: r.revision,
        owned: r.owned.map(|o| owned(broker, ctx, &o.partitions)).transpose()?,
        subscription: r.subscription.map(subscription).transpose()?,
        report: r.report.map(handler::report).transpose()?,
        zone: optional(r.zone),
    })
}

pub(crate) fn leave(r: v1::LeaveGroupRequest) -> Result<Leave, RequestError> {
    RequestError::check_count("crashes", r.crashes.len(), 0, MAX_CRASHES)?;
    Ok(Leave {
        group: group_name(&r.group)?,
        member: r.member.into(),
        epoch: r.epoch,
        comes_back: r.comes_back,
        hold: optional(r.hold_ms).map(|ms| Hold { ms, crashes: r.crashes.iter().map(crashes).collect() }),
    })
}

pub(super) fn crashes(c: &v1::PartitionCrashes) -> Crashes {
    let partition = PartitionId { topic: TopicId(c.topic_id), index: c.partition };
    Crashes { partition, offset: c.offset, shared: c.shared, isolated: c.isolated }
}

pub(super) fn crashes_to_proto(c: &Crashes) -> v1::PartitionCrashes {
    let Crashes { partition, offset, shared, isolated } = *c;
    v1::PartitionCrashes { topic_id: partition.topic.0, partition: partition.index, offset, shared, isolated }
}

pub(super) fn failing(p: &v1::PartitionReport) -> Option<(PartitionId, FailingRecord)> {
    Some((PartitionId { topic: TopicId(p.topic_id), index: p.partition }, handler::failing(p.record?)))
}

fn failing_to_proto((id, record): &(PartitionId, FailingRecord)) -> v1::PartitionReport {
    let record = Some(api::failing_to_proto(*record));
    v1::PartitionReport { topic_id: id.topic.0, partition: id.index, record, ..Default::default() }
}

fn subscription(s: v1::Subscription) -> Result<Subscription, RequestError> {
    let topics = s.topics.iter().map(|t| topic_name(t)).collect::<Result<_, _>>()?;
    Ok(Subscription { topics, pattern: optional(s.pattern) })
}

/// A partition whose topic name no longer exists is left out.
fn owned(
    broker: &Broker,
    ctx: &RequestContext,
    partitions: &[v1::GroupPartition],
) -> Result<BTreeSet<PartitionId>, RequestError> {
    RequestError::check_count(
        "owned.partitions",
        partitions.len(),
        0,
        tidemill_group::MAX_PARTITIONS as usize,
    )?;
    let id = |p: &v1::GroupPartition| {
        let topic =
            optional(TopicId(p.topic_id)).or_else(|| broker.metadata().find_topic_id(ctx, &p.topic))?;
        Some(PartitionId { topic, index: p.partition })
    };
    Ok(partitions.iter().filter_map(id).collect())
}

pub(crate) fn assignment(broker: &Broker, ctx: &RequestContext, a: Assignment) -> v1::GroupAssignment {
    v1::GroupAssignment {
        heartbeat_interval_ms: heartbeat_interval_ms(&a),
        group: a.group.to_string(),
        member: a.member.to_string(),
        epoch: a.epoch,
        revision: a.revision,
        assigned: broker.groups().named_partitions(ctx, a.assigned),
        revoking: broker.groups().named_partitions(ctx, a.revoking),
        session_timeout_ms: a.session_ms,
        rebalance_timeout_ms: a.rebalance_ms,
        start_at: a.start_at.map(start_at_to_proto),
        crashes: a.crashes.iter().map(crashes_to_proto).collect(),
        failing: a.failing.iter().map(failing_to_proto).collect(),
    }
}
