//! The configured start of a group, for Kafka's consumers. Their protocol has no field for it, so they get it as an offset.

use std::collections::BTreeSet;

use tidemill_types::{GroupMode, GroupName, PartitionId, StartAt, TopicId};

use crate::{Committed, Coordinator, Effects, GroupState, Now, Outcome, log::Record};

/// A partition without a committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The partition.
    pub id: PartitionId,
    /// Where the group starts in it.
    pub at: StartAt,
    /// Whether a member is assigned a partition of its topic.
    pub is_read: bool,
}

fn read_topics(state: &GroupState) -> BTreeSet<TopicId> {
    state.members.values().flat_map(|m| m.assigned.keys()).map(|id| id.topic).collect()
}

impl Coordinator {
    /// Every partition of `topics` that lacks an offset, if the group configures a start and reads or declares the topic.
    #[must_use]
    pub fn starts(&self, name: &GroupName, topics: &BTreeSet<TopicId>) -> Vec<Start> {
        let config = self.config_of(name).filter(|config| config.mode == GroupMode::Stream);
        // The start that is stored with the settings of a share group is `share.auto.offset.reset`.
        let config =
            config.filter(|config| !config.settings.iter().any(|(key, _)| key.starts_with("share.")));
        let Some((start_at, state)) = config.and_then(|c| c.start_at).zip(self.group(name)) else {
            return Vec::new();
        };
        let (read, mut starts) = (read_topics(state), Vec::new());
        for &topic in topics {
            let Some(topic_name) = self.topics.name(topic) else { continue };
            let (is_read, is_declared) = (read.contains(&topic), state.declared.topics.contains(topic_name));
            if !is_read && !is_declared {
                continue;
            }
            // Everything is new to the group in a topic or partition that was added after it had started.
            let is_later_topic = !is_declared && state.history.started.is_some_and(|newest| newest < topic);
            let last = state.committed_partitions(topic).next_back();
            for index in 0..self.topics.get(topic_name).map_or(0, |entry| entry.partitions) {
                let id = PartitionId { topic, index };
                if !state.offsets.contains_key(&id) {
                    let is_added = is_later_topic || last.is_some_and(|last| last < index);
                    starts.push(Start {
                        id,
                        at: if is_added { StartAt::Earliest } else { start_at },
                        is_read,
                    });
                }
            }
        }
        starts
    }

    /// Commits the offsets that [`Self::starts`] resolved to, where none has been committed meanwhile. The end of a partition
    /// moves, so the next member would otherwise skip what was written in between.
    pub fn store_starts(
        &mut self,
        name: &GroupName,
        offsets: &[(PartitionId, i64)],
        now: Now,
    ) -> Outcome<()> {
        let mut effects = Effects::default();
        if let Some(state) = self.groups.get_mut(name).map(|g| &mut g.state) {
            for &(id, offset) in offsets {
                state.offsets.entry(id).or_insert_with(|| {
                    let committed = Committed { offset, commit_ms: now.wall_ms, ..Committed::default() };
                    effects.records.push(Record::offset(name, id, Some(&committed)));
                    committed
                });
            }
            if self.stores_notes && state.history.started.is_none() {
                state.history.started = Some(self.topics.newest());
                effects.records.push(Record::history(name, &state.history));
            }
        }
        Outcome { effects, answer: Ok(()) }
    }
}
