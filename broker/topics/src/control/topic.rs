//! What the declarative topic operations share.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use tidemill_broker_base::{
    api::TopicState,
    error::{RequestError, quoted},
    limits::MAX_CONTROL_ITEMS,
    metadata::live_owner,
    topic_config,
};
use tidemill_meta_client::MetaTable;
use tidemill_types::{TopicControl, TopicRecord};

use super::Control;

/// How long a response waits for its change to reach this broker's mirror.
pub(super) const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

impl Control {
    /// A topic with its claim and tombstone. Ownership is reported only if there is a `table`.
    pub(super) fn topic_state(
        &self,
        topic: &TopicRecord,
        control: Option<&TopicControl>,
        table: Option<&MetaTable>,
    ) -> TopicState {
        TopicState {
            topic: topic.clone(),
            control: control.cloned(),
            config: topic_config::effective(&topic.config, self.node.config()),
            waits_for_queues: table.is_some_and(|table| self.metadata.waits_for_queues(table, topic)),
            partitions_without_owner: table.map_or(0, |table| without_owner(topic, table)),
            brokers: table.map_or(0, |table| brokers(topic, table)),
            ownership: table.and_then(|table| super::placement::settled_ownership(topic, table)),
        }
    }
}

fn brokers(topic: &TopicRecord, table: &MetaTable) -> u32 {
    let owners: BTreeSet<_> =
        table.partitions_of(topic.id).filter_map(|p| Some(live_owner(p, table)?.id)).collect();
    u32::try_from(owners.len()).unwrap_or(u32::MAX)
}

/// Partitions that no live broker owns, including those that the table does not have yet.
pub(super) fn without_owner(topic: &TopicRecord, table: &MetaTable) -> u32 {
    let owned = table.partitions_of(topic.id).filter(|p| live_owner(p, table).is_some()).count();
    topic.partitions.saturating_sub(u32::try_from(owned).unwrap_or(u32::MAX))
}

/// Rejects a list of names that is empty, is too long, or has a duplicate.
pub(super) fn check_names<'a>(
    field: &str,
    mut names: impl ExactSizeIterator<Item = &'a str>,
) -> Result<(), RequestError> {
    RequestError::check_count(field, names.len(), 1, MAX_CONTROL_ITEMS)?;
    let mut seen = HashSet::with_capacity(names.len());
    match names.find(|name| !seen.insert(*name)) {
        None => Ok(()),
        Some(name) => {
            let why = format!("{} is listed twice", quoted(name));
            Err(RequestError::invalid_because(field, &why, "each name once"))
        }
    }
}

/// One result for each item of a request, from results that carry their item's position.
pub(super) fn in_request_order<T>(mut results: Vec<(usize, T)>) -> Vec<T> {
    results.sort_by_key(|(position, _)| *position);
    results.into_iter().map(|(_, result)| result).collect()
}
