//! A topic with `deleteOnAck` keeps its records while no queue reads it. Its first queue therefore deletes those that it skips.

use std::collections::BTreeSet;

use tidemill_crd::{ConsumerGroup, group::GroupMode, plan::Declares};
use tidemill_types::{StartAt, setting::sentence};

use super::{adoption, finding::Findings, groups, manifests::Manifests, protection, readers::topics_of};

/// What the group would delete as the first queue of `topic`.
pub(super) fn loss(group: &ConsumerGroup, topic: &str) -> Option<String> {
    let queue = groups::applied(group).config.filter(|group| group.mode != GroupMode::Stream)?;
    let how = if queue.start_at.is_some_and(|at| at != StartAt::Earliest) {
        "its startAt permanently deletes the earlier records".to_owned()
    } else {
        sentence(&Some(adoption::limits(&queue)).filter(|deleting| !deleting.is_empty())?)
    };
    Some(format!("queue {} is the first to read topic {topic}, which has deleteOnAck, so {how}", queue.name))
}

pub(super) fn plan(Manifests { groups, topics, protected, .. }: &Manifests<'_>, findings: &mut Findings) {
    let freeing = topics.old.values().filter(|old| old.spec["deleteOnAck"] == true);
    let mut unread: BTreeSet<_> =
        freeing.map(|old| (old.object.cluster_key(), old.object.topic_name().to_owned())).collect();
    for old in groups.old.values().filter(|old| old.object.spec.mode != GroupMode::Stream) {
        for topic in topics_of(&old.object) {
            unread.remove(&(old.object.cluster_key(), topic));
        }
    }
    for new in groups.new.values() {
        for topic in topics_of(&new.object) {
            if unread.contains(&(new.object.cluster_key(), topic.clone()))
                && let Some(message) = loss(&new.object, &topic)
            {
                let protector =
                    protected.topics_of(&new.object).find(|item| item.object.topic_name() == topic);
                let protector = protector.map(|item| item.origin.id.to_string());
                protection::report(&new.origin, protector, message, findings);
            }
        }
    }
}
