//! Lists and descriptions of groups.

use tidemill_broker_core::{
    Broker, RequestContext, RequestError,
    api::{
        GroupDescription, GroupListing, GroupOverview, MemberOverview, PartitionOverview, PartitionProgress,
    },
    names::group_name,
};
use tidemill_group::{Declaration, Summary};
use tidemill_proto::v1;
use tidemill_types::Claim;

use super::{count, group_config, handler, membership::assigned, optional};

pub(crate) fn claim(c: v1::GroupClaim) -> Claim {
    Claim { uid: c.uid, owner: c.owner }
}

pub(crate) fn claim_to_proto(c: Claim) -> v1::GroupClaim {
    v1::GroupClaim { uid: c.uid, owner: c.owner }
}

pub(crate) fn summary(GroupListing { summary: s, paused, coordinator }: GroupListing) -> v1::GroupSummary {
    let state = match (s.members, s.settled) {
        (0, _) | (_, true) if paused => "paused",
        (0, _) => "empty",
        (_, true) => "stable",
        (_, false) => "rebalancing",
    };
    v1::GroupSummary {
        name: s.name.to_string(),
        state: state.to_owned(),
        members: count(s.members),
        epoch: s.epoch,
        offsets: count(s.offsets),
        assignor: group_config::assignor_name(s.assignor).to_owned(),
        coordinator,
        claim: s.claim.map(claim_to_proto),
        paused,
    }
}

/// The inverse of [`summary`].
pub(crate) fn listing(s: v1::GroupSummary) -> Result<GroupListing, RequestError> {
    let summary = Summary {
        name: group_name(&s.name)?,
        epoch: s.epoch,
        members: s.members as usize,
        settled: s.state != "rebalancing",
        offsets: s.offsets as usize,
        assignor: group_config::assignor(&s.assignor)?,
        claim: s.claim.map(claim),
    };
    Ok(GroupListing { summary, paused: s.paused, coordinator: s.coordinator })
}

pub(crate) fn description(
    broker: &Broker,
    ctx: &RequestContext,
    mut d: GroupDescription,
) -> v1::DescribeGroupResponse {
    let is_kafka_group = d.state.is_kafka_group();
    let members = d.state.members.into_iter().map(|(id, m)| v1::GroupMember {
        id: id.to_string(),
        instance: m.instance.unwrap_or_default(),
        client: m.client,
        epoch: m.epoch,
        subscription: Some(v1::Subscription {
            topics: m.subscription.topics.iter().map(ToString::to_string).collect(),
            pattern: m.subscription.pattern.unwrap_or_default(),
        }),
        assigned: assigned(broker, ctx, m.assigned),
        revoking: assigned(broker, ctx, m.revoking),
        target: assigned(broker, ctx, m.target.iter().map(|p| (*p, 0))),
        away: m.away,
        zone: m.zone.unwrap_or_default(),
        failures: d.failures.remove(&id).map(handler::failures_to_proto),
    });
    v1::DescribeGroupResponse {
        summary: Some(summary(d.listing)),
        is_kafka_group,
        members: members.collect(),
        offsets: d.partitions.into_iter().map(progress).collect(),
        declaration: declaration(d.state.declared),
        dead_letters: d
            .dead_letters
            .into_iter()
            .map(|(topic, written)| v1::GroupDeadLetters { topic, written })
            .collect(),
    }
}

/// What another broker's [`description`] says about members and lag.
pub(crate) fn overview(d: v1::DescribeGroupResponse) -> GroupOverview {
    let known = |n: i64| (n >= 0).then_some(n);
    let members = d.members.into_iter().map(|m| MemberOverview {
        id: m.id,
        client: m.client,
        instance: optional(m.instance),
        partitions: m.assigned.len(),
        failures: m.failures.map(handler::failures),
    });
    let partitions = d.offsets.into_iter().map(|o| PartitionOverview {
        topic: o.topic,
        partition: o.partition,
        holds_group: o.unpassed_mark.is_some(),
        committed: known(o.committed),
        end: known(o.log_end),
        lag: known(o.lag),
        member: optional(o.member),
        stalled_ms: o.stalled_ms,
        failures: o.failures.map(handler::failures),
        paused: o.paused,
        failing: o.failing.map(handler::failing),
    });
    GroupOverview {
        owner: d.summary.and_then(|s| s.claim).map(|claim| claim.owner),
        members: members.collect(),
        partitions: partitions.collect(),
        dead_letters: d.dead_letters.into_iter().map(|dead| (dead.topic, dead.written)).collect(),
    }
}

fn progress(p: PartitionProgress) -> v1::GroupOffset {
    let (log_start, log_end) = p.log.map_or((-1, -1), |(start, end)| (start.0, end.0));
    let (committed, commit_time_ms, metadata) =
        p.committed.map_or((-1, 0, String::new()), |c| (c.offset, c.commit_ms, c.metadata));
    v1::GroupOffset {
        topic: p.topic,
        topic_id: p.id.topic.0,
        partition: p.id.index,
        committed,
        log_start,
        log_end,
        lag: p.lag.unwrap_or(-1),
        member: p.member.map(|m| m.to_string()).unwrap_or_default(),
        commit_time_ms,
        metadata,
        stalled_ms: p.stalled_ms,
        failures: p.failures.map(handler::failures_to_proto),
        paused: p.paused,
        failing: p.note.failing.map(handler::failing_to_proto),
        redriven_until: p.note.redriven_until,
        expiring_records: p.expiring_records,
        lost_records: p.lost_records,
        unpassed_mark: p.unpassed_mark,
    }
}

/// `None` if nobody has declared the group.
fn declaration(d: Declaration) -> Option<v1::GroupDeclaration> {
    (d != Declaration::default()).then(|| v1::GroupDeclaration {
        claim: d.claim.map(claim_to_proto),
        topics: d.topics.iter().map(ToString::to_string).collect(),
        resets: d.resets.into_iter().map(|r| v1::GroupReset { id: r.id, to: r.to, at_ms: r.at_ms }).collect(),
    })
}
