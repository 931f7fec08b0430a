//! What the leader reports about the source's groups: which are copied, which are ahead here, and which are missing.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use tidemill_broker_base::{
    access::RequestContext,
    api::{
        MAX_MIRROR_NAMES, MirrorGroupState, MirrorGroupStatus, MirrorProblem, MirrorProblemKind, SourceGroup,
        SourcePositions,
    },
    error::{RequestError, quoted},
};
use tidemill_types::{GroupName, PartitionId, TopicId, TopicName, mirror::MirrorRecord, user::NamePattern};

use super::{
    Mirrors,
    calls::OwnOffsets,
    lead::{Lead, problem},
    positions::{CONCURRENCY, Findings},
    table::OwnTopic,
    trials::{Ahead, Offsets},
};

const GROUPS_PER_REQUEST: usize = 100;
/// The names of topics in the list of groups take at most this, so that a status fits into a response.
const MAX_TOPIC_BYTES: usize = 512 << 10;

/// The offsets that each group has committed here. `None` if its coordinator has not responded.
pub(super) type LocalCommits = BTreeMap<GroupName, Option<Vec<(PartitionId, i64)>>>;

impl Mirrors {
    pub(super) async fn local_commits(
        &self,
        ctx: &RequestContext,
        source: &SourcePositions,
    ) -> Result<LocalCommits, RequestError> {
        let mut all = LocalCommits::new();
        let mut by_coordinator = BTreeMap::<PartitionId, Vec<GroupName>>::new();
        for group in source.groups.iter().filter(|group| !group.is_queue) {
            all.insert(group.name.clone(), None);
            if let Some(coordinator) = self.groups.partition_of(&group.name) {
                by_coordinator.entry(coordinator).or_default().push(group.name.clone());
            }
        }
        let mut requests = Vec::new();
        for (coordinator, groups) in &by_coordinator {
            requests.extend(groups.chunks(GROUPS_PER_REQUEST).map(|groups| (*coordinator, groups)));
        }
        for chunk in requests.chunks(CONCURRENCY) {
            let mut calls = Vec::new();
            for (coordinator, groups) in chunk {
                calls.push(
                    self.ask_owner(ctx, OwnOffsets { coordinator: *coordinator, groups: groups.to_vec() }),
                );
            }
            let responses = join_all(calls).await;
            for ((_, groups), response) in chunk.iter().zip(responses) {
                match response {
                    Ok(each) => all.extend(groups.iter().cloned().zip(each.into_iter().map(Some))),
                    Err(error) => {
                        tracing::debug!(%error, "a coordinator has not reported its groups' offsets");
                    }
                }
            }
        }
        Ok(all)
    }
}

/// What one round knows about groups.
pub(super) struct GroupReview<'a> {
    pub(super) mirror: &'a MirrorRecord,
    pub(super) topics: &'a [OwnTopic],
    /// The topics whose offsets the round has copied.
    pub(super) copied: &'a BTreeMap<&'a TopicName, &'a OwnTopic>,
    pub(super) source: &'a SourcePositions,
    pub(super) local: &'a LocalCommits,
}

impl GroupReview<'_> {
    /// Updates what `lead` reports, and blocks the topics in which a group would skip records. Pure.
    pub(super) fn apply(&self, lead: &mut Lead, found: &mut Findings) {
        let names: BTreeMap<TopicId, &TopicName> =
            self.topics.iter().map(|t| (t.record.id, &t.record.name)).collect();
        let copied_name = |id: TopicId| names.get(&id).copied().filter(|name| self.copied.contains_key(name));
        let is_complete = self.source.errors.is_empty();
        let mut before = std::mem::take(&mut lead.ahead);
        for group in &self.source.groups {
            let mut here = BTreeMap::<TopicId, Offsets>::new();
            for (id, offset) in self.local.get(&group.name).into_iter().flatten().flatten() {
                here.entry(id.topic).or_default().insert(id.index, *offset);
            }
            for (id, here) in here {
                let Some(name) = copied_name(id) else { continue };
                let source = group.offsets.iter().filter(|offset| offset.topic == *name);
                let source: Offsets = source.map(|offset| (offset.partition, offset.offset.0)).collect();
                let key = (group.name.clone(), id);
                let earlier = before.remove(&key);
                // Offsets that could not be read must not look like new commits in the next round.
                let is_unread = !is_complete && here.keys().any(|index| !source.contains_key(index));
                let ahead = if is_unread { earlier } else { Ahead::find(earlier.as_ref(), &here, source) };
                lead.ahead.extend(ahead.map(|ahead| (key, ahead)));
            }
        }
        // A finding outlasts a coordinator that moves on either side, and the promotion.
        before.retain(|(group, id), _| {
            let is_cleared = copied_name(*id).is_some() && matches!(self.local.get(group), Some(Some(_)));
            !is_cleared && names.contains_key(id) && self.mirror.spec.groups.matches(group.as_str())
        });
        lead.ahead.append(&mut before);

        if let Some((group, _)) = self.local.iter().find(|(_, offsets)| offsets.is_none()) {
            let why = format!("the coordinator of group {group} has not responded");
            for id in names.keys() {
                found.block(*id, &why);
            }
        }
        lead.ahead_problems.clear();
        for ((group, id), ahead) in &lead.ahead {
            let is_copied = copied_name(*id).is_some();
            let Some(name) = names.get(id).filter(|_| !is_copied || self.local.contains_key(group)) else {
                continue;
            };
            if ahead.is_conflict && is_copied {
                found.block(*id, &ahead.message(group));
                found.not_copied.insert(group.clone());
            }
            if lead.ahead_problems.len() < MAX_MIRROR_NAMES {
                lead.ahead_problems.push(ahead.problem(group, name, is_copied));
            }
        }
        self.list(lead, found);
    }

    fn list(&self, lead: &mut Lead, found: &Findings) {
        let ahead: BTreeSet<&GroupName> = lead.ahead.keys().map(|(group, _)| group).collect();
        let mut all: Vec<(MirrorGroupState, &SourceGroup)> = Vec::new();
        for group in self.source.groups.iter().filter(|g| self.mirror.spec.groups.matches(g.name.as_str())) {
            if found.not_copied.contains(&group.name) {
                all.push((MirrorGroupState::NotCopied, group));
            } else if ahead.contains(&group.name) {
                all.push((MirrorGroupState::Ahead, group));
            } else if tidemill_broker_base::names::check_not_generated(&group.name).is_ok()
                && group.offsets.iter().any(|offset| self.copied.contains_key(&offset.topic))
            {
                all.push((MirrorGroupState::Copied, group));
            }
        }
        all.sort_by_key(|&(state, group)| (state == MirrorGroupState::Copied, &group.name));
        lead.group_count = all.len();
        lead.groups.clear();
        let mut bytes = 0;
        for (state, group) in all.into_iter().take(MAX_MIRROR_NAMES) {
            let topics = self.source.topics_of(group).into_iter().take_while(|topic| {
                bytes += topic.as_str().len() + 2;
                bytes <= MAX_TOPIC_BYTES
            });
            lead.groups.push(MirrorGroupStatus {
                name: group.name.clone(),
                is_queue: group.is_queue,
                state,
                is_active_at_source: group.has_members,
                topics: topics.cloned().collect(),
            });
        }
    }

    /// Warns of each name or prefix in the mirror's groups that matches nothing at the source.
    pub(super) fn missing(&self) -> Vec<MirrorProblem> {
        // Without a topic to copy, the source's groups are not read.
        if self.copied.is_empty() || !self.source.errors.is_empty() {
            return Vec::new();
        }
        let filter = &self.mirror.spec.groups;
        let listed: BTreeSet<&str> = self.source.groups.iter().map(|group| group.name.as_str()).collect();
        let is_missing = |pattern: &&NamePattern| {
            let text = pattern.text();
            !text.is_empty()
                && filter.matches(text)
                && listed.range(text..).next().is_none_or(|name| !pattern.matches(name))
        };
        let warning = |pattern: &NamePattern| {
            let why = format!(
                "the source lists no group {}: it does not exist there, or the source's user may not see it",
                quoted(&pattern.to_string())
            );
            problem(MirrorProblemKind::GroupNotFound, None, &why)
        };
        filter.include.iter().filter(is_missing).map(warning).collect()
    }
}
