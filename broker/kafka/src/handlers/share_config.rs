//! The configuration of groups. That of a share group is the one of its queue under Kafka's names.

use std::{collections::BTreeMap, ops::RangeInclusive};

use tidemill_broker_core::{
    RequestError,
    api::{QueueOptions, ShareConfig, queue_keys},
    quoted,
};
use tidemill_kafka_wire::Code;
use tidemill_runtime::defaults::GROUP_SESSION;
use tidemill_types::{
    ErrorCode, GroupName, StartAt, TopicName,
    user::{Permission, ResourceKind},
};

use super::share_groups::HEARTBEAT_INTERVAL_MS;
use crate::{call::Call, codes::Refusal, names, topic_config::Entry};

const OFFSET_RESET: &str = "share.auto.offset.reset";
const LEASE: &str = "share.record.lock.duration.ms";
const DELIVERIES: &str = "share.delivery.count.limit";
const IN_FLIGHT: &str = "share.partition.max.record.locks";
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// It is ignored, because a dead letter always has the whole record.
const COPY_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
const WRITABLE: [&str; 7] =
    [OFFSET_RESET, LEASE, DELIVERIES, IN_FLIGHT, DEAD_LETTER_TOPIC, COPY_RECORD, SESSION_TIMEOUT];

/// The keys that have only one value.
fn fixed() -> [(&'static str, String); 4] {
    [
        ("share.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS.to_string()),
        ("share.isolation.level", "read_committed".to_owned()),
        ("share.renew.acknowledge.enable", "true".to_owned()),
        ("share.session.timeout.ms", ShareConfig::SESSION_TIMEOUT.as_millis().to_string()),
    ]
}

pub(super) async fn describe(call: &Call, id: &str) -> Result<BTreeMap<String, Entry>, Refusal> {
    call.check_group(Permission::Describe, id)?;
    call.check_group(Permission::Inspect, id)?;
    entries(call, &names::group_or_refusal(id)?).await
}

async fn entries(call: &Call, name: &GroupName) -> Result<BTreeMap<String, Entry>, Refusal> {
    let config = call.broker.queues().share_groups().share_config(&call.ctx, name).await?;
    let stored = call.broker.groups().group_config(&call.ctx, name).await?;
    let session_ms = stored.and_then(|group| group.config.session_ms).map(u128::from);
    let (options, defaults) = (QueueOptions::stored(&config.settings), QueueOptions::default());
    let start = match config.start_at {
        StartAt::Earliest => "earliest".to_owned(),
        StartAt::Latest => "latest".to_owned(),
        StartAt::Timestamp(ms) => ms.to_string(),
    };
    let deliveries = options.max_deliveries.map_or(-1, i64::from);
    let own = [
        (OFFSET_RESET, start, config.start_at != StartAt::Latest),
        (LEASE, options.lease_ms.to_string(), options.lease_ms != defaults.lease_ms),
        (DELIVERIES, deliveries.to_string(), deliveries != i64::from(ShareConfig::DEFAULT_MAX_DELIVERIES)),
        (IN_FLIGHT, options.max_in_flight.to_string(), options.max_in_flight != defaults.max_in_flight),
        (
            DEAD_LETTER_TOPIC,
            options.dead_letter_topic.as_ref().map(ToString::to_string).unwrap_or_default(),
            options.dead_letter_topic.is_some(),
        ),
        (COPY_RECORD, "true".to_owned(), false),
        (SESSION_TIMEOUT, session_ms.unwrap_or(GROUP_SESSION.as_millis()).to_string(), session_ms.is_some()),
    ];
    let own = own.map(|(key, value, is_set)| (key, Entry { value, is_set, read_only: false }));
    let all = own.into_iter().chain(fixed().map(|(key, value)| (key, Entry::fixed(value))));
    Ok(all.map(|(key, entry)| (key.to_owned(), entry)).collect())
}

enum Change {
    Start(StartAt),
    Setting(&'static str, Option<String>),
    SessionTimeout(Option<u32>),
}

/// What setting a key means, or resetting it if `value` is `None`.
fn translate(key: &str, value: Option<&str>) -> Result<Option<Change>, Refusal> {
    let invalid = |allowed: &str| {
        Refusal(
            Code::INVALID_CONFIG,
            format!("invalid {key} {}: expected {allowed}", quoted(value.unwrap_or_default())),
        )
    };
    let number = |setting, range: RangeInclusive<u64>| match value {
        Some(text) if !text.parse().is_ok_and(|n| range.contains(&n)) => {
            Err(invalid(&format!("a number from {} to {}", range.start(), range.end())))
        }
        _ => Ok(Change::Setting(setting, value.map(str::to_owned))),
    };
    let change = match (key, value) {
        (OFFSET_RESET, Some("earliest")) => Change::Start(StartAt::Earliest),
        (OFFSET_RESET, Some("latest") | None) => Change::Start(StartAt::Latest),
        (OFFSET_RESET, _) => return Err(invalid("earliest or latest")),
        (LEASE, _) => number(queue_keys::LEASE, 1_000..=43_200_000)?,
        (DELIVERIES, None) => {
            Change::Setting(queue_keys::MAX_DELIVERIES, Some(ShareConfig::DEFAULT_MAX_DELIVERIES.to_string()))
        }
        (DELIVERIES, _) => number(queue_keys::MAX_DELIVERIES, 1..=1_000)?,
        (IN_FLIGHT, _) => number(queue_keys::MAX_IN_FLIGHT, 1..=1_000_000)?,
        (DEAD_LETTER_TOPIC, Some("") | None) => Change::Setting(queue_keys::DEAD_LETTER_TOPIC, None),
        (DEAD_LETTER_TOPIC, Some(name)) => {
            TopicName::new(name).map_err(|_| invalid("the name of a topic"))?;
            Change::Setting(queue_keys::DEAD_LETTER_TOPIC, Some(name.to_owned()))
        }
        (SESSION_TIMEOUT, _) => {
            number(SESSION_TIMEOUT, 1_000..=3_600_000)?;
            Change::SessionTimeout(value.and_then(|text| text.parse().ok()))
        }
        (COPY_RECORD, Some(text))
            if !["true", "false"].iter().any(|known| text.eq_ignore_ascii_case(known)) =>
        {
            return Err(invalid("true or false"));
        }
        (COPY_RECORD, _) | (_, None) => return Ok(None),
        (_, Some(value)) => {
            return match fixed().iter().find(|(name, _)| *name == key) {
                Some((_, only)) if only == value => Ok(None),
                Some((_, only)) => Err(invalid(only)),
                None => Err(Refusal(
                    Code::INVALID_CONFIG,
                    format!(
                        "unknown group configuration {}: expected one of {}",
                        quoted(key),
                        WRITABLE.join(", ")
                    ),
                )),
            };
        }
    };
    Ok(Some(change))
}

/// Resets every key, for a request that replaces the whole configuration with the keys in `named`. One that names only the
/// session timeout is meant for a consumer group, which must keep its start position.
pub(super) fn reset_all(named: &[&str]) -> Vec<(String, Option<String>)> {
    if named == [SESSION_TIMEOUT] {
        return Vec::new();
    }
    WRITABLE.iter().map(|key| ((*key).to_owned(), None)).collect()
}

pub(super) async fn alter(
    call: &Call,
    id: &str,
    changes: &[(String, Option<String>)],
    validate_only: bool,
) -> Result<(), Refusal> {
    let name = names::group_or_refusal(id)?;
    call.check_group(Permission::Configure, id)?;
    // Other APIs can set values that a request cannot, and writing those back must change nothing.
    let mut last: BTreeMap<&str, Option<&str>> =
        changes.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
    if call.ctx.permits(Permission::Describe, ResourceKind::Group, name.as_str()) {
        let current = entries(call, &name).await?;
        last.retain(|key, value| current.get(*key).is_none_or(|entry| *value != Some(entry.value.as_str())));
    }
    let changes =
        last.into_iter().map(|(key, value)| translate(key, value)).collect::<Result<Vec<_>, _>>()?;
    if validate_only {
        return Ok(());
    }
    let apply = |config: &mut ShareConfig| {
        for change in changes.iter().flatten() {
            match change {
                Change::Start(start) => config.start_at = *start,
                Change::Setting(key, value) => config.settings.set(key, value.clone()),
                Change::SessionTimeout(_) => {}
            }
        }
    };
    let refusal = |e: RequestError| match e.code() {
        ErrorCode::UnknownGroup => Refusal::invalid(e.to_string()),
        ErrorCode::GroupClaimed => Refusal(Code::POLICY_VIOLATION, e.to_string()),
        _ => e.into(),
    };
    let queues = call.broker.queues();
    queues.share_groups().configure_share_group(&call.ctx, &name, apply).await.map_err(refusal)?;
    for change in changes.iter().flatten() {
        if let Change::SessionTimeout(ms) = change {
            queues.configs().set_session_timeout(&call.ctx, &name, *ms).await.map_err(refusal)?;
        }
    }
    Ok(())
}
