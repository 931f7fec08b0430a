//! The effects of objects that take over something which exists in the cluster, and whose settings no manifest shows.

use std::collections::HashMap;

use tidemill_client::v1;
use tidemill_crd::{Topic, plan::GroupWish};
use tidemill_queue::{Options, keys};
use tidemill_types::{
    Settings,
    setting::{Deletion, sentence},
};

use super::{
    finding::{Effect, Findings, Origin},
    objects::Item,
    topics::deleted_records,
};

/// Whether the change lets an object overwrite what it finds. A successor only gets what the old object has managed.
fn begins_to_take<K>(old: Option<&Item<K>>, new: &Item<K>) -> bool {
    let takes = |item: &Item<K>| item.spec["adoption"] == "Take";
    takes(new) && old.is_none_or(|old| old.origin.id == new.origin.id && !takes(old))
}

/// `after` is the topic with the new spec. The one that exists may keep everything.
pub(super) fn of_topic(
    old: Option<&Item<Topic>>,
    new: &Item<Topic>,
    after: &v1::TopicState,
    findings: &mut Findings,
) {
    if !begins_to_take(old, new) {
        return;
    }
    let config = HashMap::from([("retention.ms".to_owned(), "-1".to_owned())]);
    let deleting = deleted_records(&v1::TopicState { config, ..Default::default() }, after);
    if !deleting.is_empty() {
        let message = format!(
            "it takes over topic {} if that exists, and if that keeps more now, {}",
            after.name,
            sentence(&deleting)
        );
        findings.add(&new.origin, Effect::UnknownDeletion, message).is_guess = true;
    }
}

/// What a queue's settings delete, compared with a queue that has none.
pub(super) fn limits(queue: &GroupWish) -> Vec<Deletion> {
    let settings: Settings = queue.settings.iter().collect();
    let lenient: Settings = settings.iter().filter(|(key, _)| *key == keys::TOPICS).collect();
    tidemill_queue::deletions(&queue.name, &Options::stored(&lenient), &Options::stored(&settings))
}

/// A new ConsumerGroup always takes over the group or queue with its name.
pub(super) fn of_queue(origin: &Origin, after: &GroupWish, findings: &mut Findings) {
    if after.offsets_retention_ms.is_some() {
        let message = format!("if clients already use group {}, it loses its offsets sooner", after.name);
        findings.add(origin, Effect::Advice, message).is_guess = true;
    }
    let deleting = limits(after);
    if !deleting.is_empty() {
        let message = format!("if clients already use queue {}, {}", after.name, sentence(&deleting));
        findings.add(origin, Effect::Advice, message).is_guess = true;
    }
}

/// For an exchange or a mirror, which holds no records itself.
pub(super) fn of_other<K>(old: Option<&Item<K>>, new: &Item<K>, noun: &str, findings: &mut Findings) {
    if begins_to_take(old, new) {
        let message = format!("if the {noun} already exists, its settings are replaced");
        findings.add(&new.origin, Effect::Advice, message);
    }
}
