//! Follows the topics of a stream while they are created, grow and are deleted.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_broker_base::{access::RequestContext, error::RequestError, metadata::Metadata};
use tidemill_types::{PartitionId, Revision, TopicId, user::ResourceKind};

use super::{MAX_PARTITIONS, options::Options, positions::Grant};

pub(super) struct FollowedTopics {
    /// Without a group: the topics and partition counts that are being read.
    counts: BTreeMap<TopicId, u32>,
    /// The revision of the metadata that `counts` is from.
    revision: Option<Revision>,
    /// The topic that the client knows by each name.
    known: BTreeMap<Arc<str>, TopicId>,
}

/// The grants of a stream without a group that reads these topics, which have these numbers of partitions.
pub(super) fn all_partitions(counts: &BTreeMap<TopicId, u32>) -> Vec<Grant> {
    let mut grants = Vec::new();
    for (&topic, &count) in counts {
        grants.extend((0..count).map(|index| (PartitionId { topic, index }, 0)));
    }
    grants
}

impl FollowedTopics {
    pub(super) fn new(metadata: &Metadata, options: &Options) -> Self {
        let named = |id: &TopicId| Some((Arc::from(metadata.topic_name_of(*id)?), *id));
        let known = options.initial.keys().filter_map(named).collect();
        Self { counts: BTreeMap::new(), revision: None, known }
    }

    /// Without a group, a stream reads every partition of the topics that it selects now. Returns them if they may have changed.
    pub(super) fn follow(
        &mut self,
        metadata: &Metadata,
        ctx: &RequestContext,
        options: &Options,
    ) -> Result<Option<Vec<Grant>>, RequestError> {
        if !options.selection.may_have_changed(metadata, &mut self.revision) {
            return Ok(None);
        }
        let existing = options.selection.topics(metadata, ctx);
        let counts: BTreeMap<_, _> = existing.iter().map(|t| (t.id, t.count.get())).collect();
        if counts == self.counts {
            return Ok(None);
        }
        options.selection.check_partitions(counts.values().map(|count| *count as usize).sum())?;
        let is_new = |id: &TopicId| !self.counts.contains_key(id) && !options.initial.contains_key(id);
        for topic in existing.iter().filter(|t| options.filter.is_some() && is_new(&t.id)) {
            ctx.audit_read(ResourceKind::Topic, &topic.name);
        }
        // A deleted topic can be restored with its id, so its positions are kept until its name is reused or it is purged.
        self.counts.retain(|id, _| metadata.live_topic_name(*id).is_some());
        self.counts.extend(counts);
        Ok(Some(all_partitions(&self.counts)))
    }

    /// Whether the client knows another topic by this name. It is told only once.
    pub(super) fn is_recreated(&mut self, metadata: &Metadata, name: &Arc<str>, id: TopicId) -> bool {
        // A pattern can match any number of short-lived topics.
        if self.known.len() > 2 * MAX_PARTITIONS {
            self.known.retain(|_, id| metadata.live_topic_name(*id).is_some());
        }
        self.known.insert(name.clone(), id).is_some_and(|known| known != id)
    }
}
