//! The rules of the definition once more (rule 13), for the operator and for clusters without Kubernetes.

use tidemill_types::{GroupName, StartAt, TopicName};

use super::{ConsumerGroup, GroupMode};
use crate::{binding, topic::Violation};

const HOUR_MS: u64 = 3_600_000;

/// `earliest`, `latest` or a time; `None` for anything else.
#[must_use]
pub fn parse_position(text: &str) -> Option<StartAt> {
    match text {
        "earliest" => Some(StartAt::Earliest),
        "latest" => Some(StartAt::Latest),
        time => {
            let time: jiff::Timestamp = time.parse().ok()?;
            Some(StartAt::Timestamp(time.as_millisecond()))
        }
    }
}

/// `TOPIC/PARTITION`.
pub(crate) fn parse_partition(text: &str) -> Option<(&str, u32)> {
    let (topic, index) = text.rsplit_once('/')?;
    Some((topic, index.parse().ok().filter(|n| *n < 100_000)?))
}

/// Everything that is wrong with a ConsumerGroup, `old` being what it was before, if it was there.
#[must_use]
pub fn validate(group: &ConsumerGroup, old: Option<&ConsumerGroup>) -> Vec<Violation> {
    let mut out = Vec::new();
    let s = &group.spec;
    let mut check = |good: bool, field: &str, message: &str| {
        if !good {
            out.push(Violation::new(field, message));
        }
    };
    let name = GroupName::new(group.group_name()).is_ok();
    check(name, "spec.groupName", "a group name must have 1 to 249 printable characters and no spaces");
    let topics = s.topics.iter().all(|t| TopicName::new(t).is_ok());
    let rule = "a topic name must have 1 to 249 characters from a-z, A-Z, 0-9, '.', '_' and '-', and must not be '.' or '..'";
    check(topics, "spec.topics", rule);
    let stream = s.mode == GroupMode::Stream;
    let queues = "delivery requires mode Queue or FifoQueue";
    check(!stream || s.delivery.is_none(), "spec.delivery", queues);
    check(!stream || s.filter.is_none(), "spec.filter", "filter requires mode Queue or FifoQueue");
    let protection = "deletionProtection requires mode Queue or FifoQueue";
    check(!stream || s.deletion_protection != Some(true), "spec.deletionProtection", protection);
    let bindings = "bindings requires mode Queue or FifoQueue: bind the group's Topic instead";
    check(!stream || s.bindings.is_empty(), "spec.bindings", bindings);
    check(
        stream || s.reset.is_none(),
        "spec.reset",
        "reset requires mode Stream, because a queue has no committed offsets",
    );
    check(
        stream || s.limits.is_none(),
        "spec.limits",
        "limits requires mode Stream; the depth of a queue is a metric",
    );
    if let Some(storage) = s.storage {
        check(!stream, "spec.storage", "storage requires mode Queue or FifoQueue");
        check(s.topics.is_empty(), "spec.storage", "storage and topics are mutually exclusive");
        let name = group.group_name();
        let is_topic_name = TopicName::new(name).is_ok() && !TopicName::is_internal_name(name);
        check(is_topic_name, "spec.storage", "requires a queue name that is valid for a topic");
        let is_in_range = storage.partitions.is_none_or(|count| (1..=100_000).contains(&count));
        check(is_in_range, "spec.storage.partitions", "must be between 1 and 100000");
        let is_other = group.dead_letter_topic() != Some(name);
        check(is_other, "spec.delivery.deadLetterTopic", "must not be a topic that the group reads");
    }
    if let Some(retention) = &s.offsets_retention {
        let field = "spec.offsetsRetention";
        check(
            stream,
            field,
            "offsetsRetention requires mode Stream, because a queue has no committed offsets",
        );
        let valid = retention.limit().is_none_or(|limit| limit.millis().is_ok_and(|ms| ms > 0));
        check(valid, field, "must be Unlimited or a duration above 0, such as 30d");
    }
    if let Some(a) = &s.assignment {
        let rule = "assignment requires mode Stream";
        check(stream, "spec.assignment", rule);
        check(
            a.strategy.is_none() || a.fixed.is_empty(),
            "spec.assignment",
            "strategy and static are mutually exclusive",
        );
        let rule = "each key must be an instance ID of 1 to 249 printable characters without spaces, with at least one partition";
        let printable = |m: &String| (1..=249).contains(&m.len()) && m.bytes().all(|b| b.is_ascii_graphic());
        check(a.fixed.iter().all(|(m, p)| printable(m) && !p.0.is_empty()), "spec.assignment.static", rule);
        let all = || a.fixed.values().flat_map(|p| &p.0);
        let good =
            all().all(|p| parse_partition(p).is_some_and(|(topic, _)| s.topics.iter().any(|t| t == topic)));
        check(
            good,
            "spec.assignment.static",
            "each entry must be TOPIC/PARTITION, with a topic from spec.topics",
        );
        let mut named: Vec<_> = all().collect();
        named.sort_unstable();
        named.dedup();
        check(
            named.len() == all().count(),
            "spec.assignment.static",
            "a partition must not be assigned more than once",
        );
    }
    let position = "must be earliest, latest, or a time such as 2026-01-31T00:00:00Z";
    let start = s.start_at.as_ref().is_none_or(|at| parse_position(at).is_some());
    check(start, "spec.startAt", position);
    if let Some(d) = &s.delivery {
        let within = |v: &Option<crate::Duration>, min: u64, max: u64| {
            v.as_ref().is_none_or(|v| v.millis().is_ok_and(|ms| (min..=max).contains(&ms)))
        };
        let lease = within(&d.lease_duration, 1_000, 12 * HOUR_MS);
        check(lease, "spec.delivery.leaseDuration", "must be a duration from 1s to 12h, such as 30s");
        check(
            within(&d.backoff, 0, 12 * HOUR_MS),
            "spec.delivery.backoff",
            "must be a duration of at most 12h",
        );
        let window = within(&d.dedup_window, 0, 24 * HOUR_MS);
        check(window, "spec.delivery.dedupWindow", "must be a duration of at most 24h, such as 5m");
        let other = d.dead_letter_topic.as_ref().is_none_or(|t| !s.topics.contains(t));
        check(other, "spec.delivery.deadLetterTopic", "must not be a topic that the group reads");
        let has_exchange = d.dead_letter_exchange.is_some();
        let rule = "deadLetterExchange and deadLetterTopic are mutually exclusive";
        check(!has_exchange || d.dead_letter_topic.is_none(), "spec.delivery.deadLetterExchange", rule);
        let rule = "requires deadLetterExchange";
        check(
            has_exchange || d.dead_letter_routing_key.is_none(),
            "spec.delivery.deadLetterRoutingKey",
            rule,
        );
        check(
            has_exchange || d.dead_letter_virtual_host.is_none(),
            "spec.delivery.deadLetterVirtualHost",
            rule,
        );
    }
    let reset = s.reset.as_ref().is_none_or(|r| parse_position(&r.to).is_some());
    check(reset, "spec.reset.to", position);
    if let Some(old) = old.map(|o| &o.spec) {
        let cluster = "clusterRef is immutable: create a new ConsumerGroup instead";
        check(s.cluster_ref == old.cluster_ref, "spec.clusterRef", cluster);
        let name =
            "groupName is immutable and cannot be added or removed: create a new ConsumerGroup instead";
        check(s.group_name == old.group_name, "spec.groupName", name);
        let mode = "mode is immutable: create a new ConsumerGroup instead";
        check(s.mode == old.mode, "spec.mode", mode);
    }
    out.extend(binding::violation(group.destination(), &s.bindings));
    if out.is_empty() {
        out.extend(super::queue_settings(s).err());
    }
    out
}
