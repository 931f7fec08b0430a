//! Changes of topics.

use tidemill_meta_client::MetaTable;
use tidemill_types::{
    Claim, TopicConfig, TopicId, TopicRecord,
    meta::{TopicApplied, TopicDone, TopicWish},
};

use super::{Change, Fields};
use crate::{config::BrokerConfig, topic_config};

/// A change of the topic with this ID. The ID stands in for a name that this broker does not know.
pub fn by_id(action: &'static str, table: &MetaTable, id: TopicId) -> Change {
    Change::topic(action, table.topic(id).map_or_else(|| format!("#{id}"), |topic| topic.name.to_string()))
}

/// The effective values, so that a default that is replaced shows too.
fn fields(partitions: u32, config: &TopicConfig, broker: &BrokerConfig) -> Fields {
    let effective =
        topic_config::effective(config, broker).into_iter().filter(|(_, value)| !value.is_empty());
    let fields = effective.fold(Fields::default(), |fields, (key, value)| fields.with(&key, value));
    fields.with_settings(&config.settings).with("partitions", partitions)
}

/// The creation of a topic.
pub fn created(name: &str, (partitions, config): (u32, &TopicConfig), broker: &BrokerConfig) -> Change {
    Change::topic("create topic", name).with_fields(None, &fields(partitions, config, broker))
}

pub(crate) fn altered(
    old: &TopicRecord,
    (partitions, config): (u32, &TopicConfig),
    broker: &BrokerConfig,
) -> Change {
    let (before, after) = (fields(old.partitions, &old.config, broker), fields(partitions, config, broker));
    let change = Change::topic("alter topic", &old.name).with_fields(Some(&before), &after);
    if before == after && old.config != *config {
        return change
            .with_note("settings", "a default was set or removed, and the effective values are the same");
    }
    change.expected_if_different()
}

/// What applying `spec` will do if `table` is current.
pub(crate) fn to_apply(table: &MetaTable, spec: &TopicWish, broker: &BrokerConfig) -> Change {
    let (new, claim) = ((spec.partitions, &spec.config), spec.claim.as_ref());
    let Some(old) = table.topic_by_name(&spec.name) else {
        return created(spec.name.as_str(), new, broker)
            .with_fields(None, &Fields::default().with_claim(claim));
    };
    let change = with_claims(altered(old, new, broker), claim_of(table, old.id).as_ref(), claim);
    if table.is_tombstone(old.id) { restored(change).expected(true) } else { change.expected_if_different() }
}

/// What applying a topic has done. The quorum does not report the earlier claim.
pub(crate) fn applied(applied: &TopicApplied, old_claim: Option<&Claim>, broker: &BrokerConfig) -> Change {
    let (topic, claim) = (&applied.topic, applied.control.claim.as_ref());
    let new = (topic.partitions, &topic.config);
    let Some(old) = &applied.before else {
        return created(topic.name.as_str(), new, broker)
            .with_fields(None, &Fields::default().with_claim(claim));
    };
    let change = with_claims(altered(old, new, broker), old_claim, claim);
    if applied.done == TopicDone::Undeleted { restored(change) } else { change }
}

/// The claim on a topic, if it has one.
pub fn claim_of(table: &MetaTable, id: TopicId) -> Option<Claim> {
    table.topic_control(id).and_then(|control| control.claim.clone())
}

fn with_claims(change: Change, old: Option<&Claim>, new: Option<&Claim>) -> Change {
    change.with_fields(Some(&Fields::default().with_claim(old)), &Fields::default().with_claim(new))
}

fn restored(mut change: Change) -> Change {
    change.0.action = "restore topic";
    change
}
