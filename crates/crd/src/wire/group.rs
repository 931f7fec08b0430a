//! Consumer groups.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_proto::v1::{self, start_at::At};
use tidemill_queue::keys;
use tidemill_types::{
    Assignor, StartAt,
    group::{UNLIMITED_OFFSETS_RETENTION_MS, offsets_retention_limit},
    hold::RESTORE_HOLD,
};

use crate::{
    group::GroupMode,
    plan::{Claim, GroupSeen, GroupWish, QueueSeen, shown_assignor},
};

/// Partitions of declared topics that a description lists at most: past it nobody knows which topics are missing, nor the lag.
const MAX_LISTED: usize = 10_000;

/// A group from its description and its configuration.
#[must_use]
pub fn seen(d: &v1::DescribeGroupResponse, config: Option<&v1::GroupConfig>) -> GroupSeen {
    let declared = d.declaration.clone().unwrap_or_default();
    let summary = d.summary.clone().unwrap_or_default();
    let listed: BTreeSet<&str> = d.offsets.iter().map(|o| o.topic.as_str()).collect();
    let whole = d.offsets.len() < MAX_LISTED;
    let missing = declared.topics.iter().filter(|t| whole && !listed.contains(t.as_str()));
    let lags: Option<Vec<u64>> =
        d.offsets.iter().map(|o| u64::try_from(o.lag).ok().filter(|_| whole)).collect();
    // A queue commits no offsets, so its lag would be the size of its topics.
    let lags = lags.filter(|_| config.is_none_or(|c| mode_of(c) == Some(GroupMode::Stream)));
    GroupSeen {
        config: d.declaration.as_ref().and(config).and_then(|c| wish_of(&summary.name, &declared.topics, c)),
        claim: declared.claim.as_ref().map(claim_of),
        holder_gone: false,
        resets: declared.resets.iter().map(|r| (r.id.clone(), r.to.clone())).collect(),
        state: summary.state,
        members: summary.members,
        is_paused: summary.paused,
        assignments: d
            .members
            .iter()
            .map(|m| {
                let parts = m.assigned.iter().map(|p| (p.topic.clone(), p.partition));
                (m.id.clone(), parts.collect())
            })
            .collect(),
        // Without partitions nothing is known yet: a group that was declared just now is not "behind by nothing".
        lag: lags.filter(|all| !all.is_empty()).map(|all| all.iter().sum()),
        missing: missing.cloned().collect(),
        is_queue: config.and_then(mode_of).is_some_and(|mode| mode != GroupMode::Stream),
        counts: None,
    }
}

/// The counts in a queue's description.
#[must_use]
pub fn queue_counts(queue: &v1::Queue) -> Option<QueueSeen> {
    queue.counts.as_ref().map(|counts| QueueSeen {
        waiting: counts.available.saturating_add(counts.unread),
        held_back: counts.delayed.saturating_add(counts.moving),
        in_flight: counts.in_flight,
        acknowledged: counts.acknowledged,
        is_paused: queue.paused,
    })
}

/// Whether one of `queues` reads the topic with the name of the queue `name`, apart from that queue.
#[must_use]
pub fn is_topic_shared(name: &str, queues: &[v1::Queue]) -> bool {
    queues.iter().any(|queue| queue.name != name && queue.topics.iter().any(|topic| topic == name))
}

/// A claim.
#[must_use]
pub fn claim_of(c: &v1::GroupClaim) -> Claim {
    Claim { uid: c.uid.clone(), owner: c.owner.clone() }
}

fn mode_name(mode: GroupMode) -> &'static str {
    match mode {
        GroupMode::Stream => "stream",
        GroupMode::Queue => "queue",
        GroupMode::FifoQueue => "fifo-queue",
    }
}

fn mode_of(config: &v1::GroupConfig) -> Option<GroupMode> {
    let modes = [GroupMode::Stream, GroupMode::Queue, GroupMode::FifoQueue];
    modes.into_iter().find(|mode| config.mode.is_empty() || config.mode == mode_name(*mode))
}

/// The configuration as a wish; `None` when no wish could have made it.
fn wish_of(name: &str, topics: &[String], c: &v1::GroupConfig) -> Option<GroupWish> {
    let mode = mode_of(c)?;
    let all = [Assignor::CooperativeSticky, Assignor::Range, Assignor::Uniform, Assignor::Static];
    let assignor = match c.assignor.as_str() {
        "" => Assignor::CooperativeSticky,
        text => all.into_iter().find(|a| shown_assignor(*a) == text)?,
    };
    let mut fixed: BTreeMap<String, BTreeSet<(String, u32)>> = BTreeMap::new();
    for s in &c.static_assignment {
        let parts = s.partitions.iter().map(|p| (s.topic.clone(), *p));
        fixed.entry(s.instance.clone()).or_default().extend(parts);
    }
    Some(GroupWish {
        name: name.to_owned(),
        topics: topics.iter().cloned().collect(),
        assignor,
        fixed,
        start_at: c.start_at.as_ref().and_then(|s| s.at.as_ref()).map(|at| match at {
            At::Earliest(_) => StartAt::Earliest,
            At::Latest(_) => StartAt::Latest,
            At::TimestampMs(ms) => StartAt::Timestamp(*ms),
        }),
        // A declared group without a retention keeps its offsets.
        offsets_retention_ms: offsets_retention_limit(c.offsets_retention_ms)
            .filter(|ms| *ms > 0 && mode == GroupMode::Stream),
        mode,
        // Other keys, such as the tags that SQS clients set, are not the object's. Neither are the two that let a queue delete itself.
        // The hold of a restore counts as a difference, because declaring the group ends it.
        settings: c
            .settings
            .iter()
            .filter(|(key, _)| {
                [RESTORE_HOLD, keys::UNMANAGED_TOPICS].contains(&key.as_str())
                    || (key.starts_with("queue.")
                        && ![keys::AUTO_DELETE, keys::EXPIRES].contains(&key.as_str()))
            })
            .map(|(k, v)| (k.clone(), v.clone()))
            .collect(),
    })
}

/// The request that declares a group.
#[must_use]
pub fn declare(wish: &GroupWish, claim: &Claim, from_uid: Option<String>) -> v1::DeclareGroupRequest {
    let mut fixed: BTreeMap<(&str, &str), Vec<u32>> = BTreeMap::new();
    for (instance, parts) in &wish.fixed {
        for (topic, index) in parts {
            fixed.entry((instance, topic)).or_default().push(*index);
        }
    }
    let config = v1::GroupConfig {
        mode: mode_name(wish.mode).to_owned(),
        settings: wish.settings.clone().into_iter().collect(),
        assignor: shown_assignor(wish.assignor),
        static_assignment: fixed
            .into_iter()
            .map(|((instance, topic), partitions)| v1::StaticAssignment {
                instance: instance.to_owned(),
                topic: topic.to_owned(),
                partitions,
            })
            .collect(),
        start_at: wish.start_at.map(|at| v1::StartAt {
            at: Some(match at {
                StartAt::Earliest => At::Earliest(true),
                StartAt::Latest => At::Latest(true),
                StartAt::Timestamp(ms) => At::TimestampMs(ms),
            }),
        }),
        // Unlimited is explicit: with 0, the broker would keep the retention of an earlier spec.
        offsets_retention_ms: match wish.mode {
            GroupMode::Stream => wish.offsets_retention_ms.unwrap_or(UNLIMITED_OFFSETS_RETENTION_MS),
            GroupMode::Queue | GroupMode::FifoQueue => 0,
        },
        ..v1::GroupConfig::default()
    };
    v1::DeclareGroupRequest {
        group: wish.name.clone(),
        claim: Some(v1::GroupClaim { uid: claim.uid.clone(), owner: claim.owner.clone() }),
        topics: wish.topics.iter().cloned().collect(),
        config: Some(config),
        from_uid: from_uid.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_declared_is_seen_as_it_was_wished() {
        let parts = |all: &[(&str, u32)]| all.iter().map(|(t, p)| ((*t).to_owned(), *p)).collect();
        let wish = GroupWish {
            name: "g".into(),
            topics: ["a", "b"].map(str::to_owned).into(),
            assignor: Assignor::Static,
            fixed: [
                ("m-0".to_owned(), parts(&[("a", 0), ("a", 2), ("b", 0)])),
                ("m-1".to_owned(), parts(&[("a", 1)])),
            ]
            .into(),
            start_at: Some(StartAt::Timestamp(5)),
            offsets_retention_ms: Some(60_000),
            mode: GroupMode::Stream,
            settings: BTreeMap::new(),
        };
        let claim = Claim { uid: "u".into(), owner: "o".into() };
        let request = declare(&wish, &claim, None);
        let described = v1::DescribeGroupResponse {
            summary: Some(v1::GroupSummary { name: "g".into(), ..v1::GroupSummary::default() }),
            declaration: Some(v1::GroupDeclaration {
                claim: request.claim.clone(),
                topics: request.topics.clone(),
                resets: vec![v1::GroupReset { id: "r".into(), to: "latest".into(), at_ms: 1 }],
            }),
            offsets: vec![v1::GroupOffset { topic: "a".into(), lag: 7, ..v1::GroupOffset::default() }],
            ..v1::DescribeGroupResponse::default()
        };
        let s = seen(&described, request.config.as_ref());
        assert_eq!((s.config.as_ref(), s.claim.as_ref()), (Some(&wish), Some(&claim)));
        assert_eq!((s.lag, s.missing.into_iter().collect::<Vec<_>>()), (Some(7), vec!["b".to_owned()]));
        assert_eq!(s.resets, [("r".to_owned(), "latest".to_owned())]);
        // One owner that did not tell: the sum is not known.
        let mut unknown = described;
        unknown.offsets.push(v1::GroupOffset { topic: "b".into(), lag: -1, ..v1::GroupOffset::default() });
        assert_eq!(seen(&unknown, None).lag, None);
        unknown.offsets.clear();
        assert_eq!(seen(&unknown, None).lag, None, "nobody knows which partitions it has");
        // A configuration that no object made is another one.
        let by_hand = v1::GroupConfig { mode: "unknown".into(), ..v1::GroupConfig::default() };
        assert_eq!(seen(&unknown, Some(&by_hand)).config, None);
    }

    #[test]
    fn the_lag_of_a_queue_is_what_waits_for_a_worker() {
        let config = |mode: &str| v1::GroupConfig { mode: mode.into(), ..v1::GroupConfig::default() };
        let of = |mode: &str| seen(&v1::DescribeGroupResponse::default(), Some(&config(mode)));
        assert_eq!(
            ["", "stream", "queue", "fifo-queue"].map(|mode| of(mode).is_queue),
            [false, false, true, true]
        );
        let counts = v1::QueueCounts {
            available: 390,
            unread: 10,
            in_flight: 5,
            delayed: 7,
            ..v1::QueueCounts::default()
        };
        let mut queue = of("queue");
        queue.set_counts(queue_counts(&v1::Queue { counts: Some(counts), ..v1::Queue::default() }));
        assert_eq!(queue.lag, Some(400));
    }
}
