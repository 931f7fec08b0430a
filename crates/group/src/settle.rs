//! Makes target, epoch, revocations and grants of a group follow what its members, topics and configuration are.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::{PartitionId, TopicId};

use crate::{
    Committed, Group, MemberId, Now, OwnerZones, Rules, Settings, Topics,
    assignor::{self, Candidate, Locality},
    coordinator::Dirty,
    model::{Alive, Member},
    topics::Patterns,
};

/// The partitions that a member gives up in one step of a repair.
const REPAIR_STEP: usize = 2;

/// After any change of a group. `dirty.group` says that members or subscriptions changed: that is a new epoch in any case.
pub(crate) fn settle(
    g: &mut Group,
    topics: &Topics,
    owners: Option<&OwnerZones>,
    settings: &Settings,
    now: Now,
    dirty: &mut Dirty,
) {
    if g.state.classic.is_some() {
        return crate::classic::rebalance::settle(g, now, dirty);
    }
    let epoch = g.state.epoch;
    retarget(g, topics, owners, now, dirty);
    if g.state.epoch != epoch {
        g.is_repairing = dirty.repair;
        if !dirty.repair {
            g.defer_repair(now, settings.zone_settle);
        }
    }
    // A member that is away confirms nothing, so nothing would start the next step.
    g.is_repairing &= g.state.members.values().all(|m| !m.away);
    let ids: Vec<MemberId> = g.state.members.keys().cloned().collect();
    // Revocations of all first: then it does not matter in which order members come.
    if !g.is_repairing {
        for id in &ids {
            revoke(g, id, usize::MAX, dirty);
        }
    }
    for id in &ids {
        advance(g, id, settings.rules, dirty);
    }
    // The next step of a repair begins when the partitions of the last one have been granted.
    if g.is_repairing && !is_revoking(g) {
        for id in &ids {
            revoke(g, id, REPAIR_STEP, dirty);
        }
        g.is_repairing = is_revoking(g);
    }
    for id in &ids {
        let Some(m) = g.state.members.get(id) else { continue };
        let alive = g.alive.entry(id.clone()).or_insert_with(|| Alive::new(m, now));
        alive.confirm_until = match (m.revoking.is_empty(), alive.confirm_until) {
            (true, _) => None,
            (false, Some(t)) => Some(t),
            (false, None) => Some(now.mono + std::time::Duration::from_millis(m.rebalance_ms.into())),
        };
    }
    g.alive.retain(|id, _| g.state.members.contains_key(id));
}

fn is_revoking(g: &Group) -> bool {
    g.state.members.values().any(|m| !m.revoking.is_empty())
}

/// The target is computed in the very step that raises the epoch, so a group's epoch is never ahead of its assignment,
/// empty or not (2.8 bug 13).
fn retarget(g: &mut Group, topics: &Topics, owners: Option<&OwnerZones>, now: Now, dirty: &mut Dirty) {
    let mut patterns = Patterns::default();
    let mut counts: BTreeMap<TopicId, u32> = BTreeMap::new();
    let mut candidates: BTreeMap<MemberId, Candidate> = BTreeMap::new();
    for (id, m) in &g.state.members {
        let wants = topics.resolve(&m.subscription, &mut patterns);
        candidates.insert(
            id.clone(),
            Candidate {
                instance: m.instance.clone(),
                topics: wants.keys().copied().collect(),
                before: m.target.clone(),
                zone: m.zone.clone(),
            },
        );
        counts.extend(wants);
    }
    if g.state.members.is_empty() {
        // What it read last stays known: partitions that come meanwhile are new to it.
        counts.clone_from(&g.state.topics);
    }
    let named = |n: &tidemill_types::TopicName| topics.get(n).map(|t| t.id);
    let mut target = assignor::assign(g.config.as_deref(), &candidates, &counts, named);
    if let Some(locality) = Locality::of(g.assignor(), &candidates, &counts, owners) {
        target = locality.adjust(&target, dirty.repair);
    }
    if g.is_paused() {
        target.values_mut().for_each(BTreeSet::clear);
    }
    let moved = target.iter().any(|(id, t)| g.state.members.get(id).is_some_and(|m| m.target != *t));
    g.state.begin_created(topics, &counts, now, dirty);
    dirty.history |= g.state.note_subscriptions(topics);
    if !dirty.group && !moved && counts == g.state.topics {
        return;
    }
    dirty.group = true;
    g.state.epoch += 1;
    begin_added(g, &counts, now, dirty);
    g.state.topics = counts;
    g.state.empty_since_ms = match (g.state.members.is_empty(), g.state.empty_since_ms) {
        (false, _) => None,
        (true, Some(t)) => Some(t),
        (true, None) => Some(now.wall_ms),
    };
    for (id, t) in target {
        if let Some(m) = g.state.members.get_mut(&id)
            && m.target != t
        {
            m.target = t;
            dirty.member(&id);
        }
    }
}

/// A group that has read a topic begins at the first record of partitions that are added to it. A member that begins at the end
/// where nothing is committed would miss what is written until it has found that end.
fn begin_added(g: &mut Group, counts: &BTreeMap<TopicId, u32>, now: Now, dirty: &mut Dirty) {
    for (topic, count) in counts {
        let partition = |index| PartitionId { topic: *topic, index };
        let Some(before) = g.state.topics.get(topic).filter(|n| *n < count) else { continue };
        if g.state.committed_partitions(*topic).next().is_none() {
            continue;
        }
        for p in (*before..*count).map(partition) {
            g.state.offsets.entry(p).or_insert_with(|| {
                dirty.offsets.insert(p);
                Committed { commit_ms: now.wall_ms, ..Committed::default() }
            });
        }
    }
}

/// Notes the partition counts of topics whose offsets are set while the group has no members, so that [`begin_added`] can tell later
/// which partitions are new. Returns whether the group's record changed.
pub(crate) fn note_topics(g: &mut Group, topics: &Topics, offsets: &[(PartitionId, Committed)]) -> bool {
    let known = g.state.topics.len();
    for topic in offsets.iter().filter_map(|(p, _)| topics.get(topics.name(p.topic)?)) {
        g.state.topics.entry(topic.id).or_insert(topic.partitions);
    }
    let has_grown = g.state.topics.len() > known;
    if has_grown {
        // Without members, nothing else removes the topics that were deleted.
        g.state.topics.retain(|id, _| !topics.is_gone(*id));
    }
    has_grown
}

/// What a member has and shall not have is to be given up, at most `max` partitions now.
fn revoke(g: &mut Group, id: &MemberId, max: usize, dirty: &mut Dirty) {
    let Some(m) = g.state.members.get_mut(id) else { return };
    let extra: Vec<_> = m.assigned.keys().filter(|p| !m.target.contains(p)).take(max).copied().collect();
    if extra.is_empty() {
        return;
    }
    for p in extra {
        // With the epoch of its assignment: commits of it are judged by that until it is confirmed (2.8 bug 11).
        if let Some(epoch) = m.assigned.remove(&p) {
            if m.away {
                // It stopped before it went.
                g.owners.remove(&p);
            } else {
                m.revoking.insert(p, epoch);
            }
        }
    }
    m.revision += 1;
    dirty.assignment(id);
}

/// A member that owes nothing takes part in the group's epoch, and gets what nobody has.
fn advance(g: &mut Group, id: &MemberId, rules: Rules, dirty: &mut Dirty) {
    let Some(m) = g.state.members.get_mut(id) else { return };
    if !m.revoking.is_empty() {
        return;
    }
    if m.epoch != g.state.epoch {
        m.epoch = g.state.epoch;
        dirty.assignment(id);
    }
    if m.away {
        return;
    }
    // Assigned to somebody, or not yet given up by somebody: not granted (2.8 bug 15).
    let free: Vec<_> = m
        .target
        .iter()
        .filter(|p| !(m.assigned.contains_key(p) || rules.grants_wait && g.owners.contains_key(p)))
        .copied()
        .collect();
    if free.is_empty() {
        return;
    }
    for p in free {
        m.assigned.insert(p, m.epoch);
        g.owners.insert(p, id.clone());
    }
    m.revision += 1;
    dirty.assignment(id);
}

/// A member is gone: what it had is free.
pub(crate) fn remove(g: &mut Group, id: &MemberId, dirty: &mut Dirty) -> Option<Member> {
    let m = g.state.members.remove(id)?;
    free(g, &m, id);
    g.alive.remove(id);
    g.may_hold.remove(id);
    g.early_zones.remove(id);
    dirty.group = true;
    dirty.assignment(id);
    Some(m)
}

/// What a member had is free.
pub(crate) fn free(g: &mut Group, m: &Member, id: &MemberId) {
    g.count_crashes(id);
    for p in m.assigned.keys().chain(m.revoking.keys()) {
        if g.owners.get(p) == Some(id) {
            g.owners.remove(p);
        }
    }
}

/// Confirms the revocations that are not in `owned`; true when there was one.
pub(crate) fn confirm(
    g: &mut Group,
    id: &MemberId,
    owned: &BTreeSet<PartitionId>,
    dirty: &mut Dirty,
) -> bool {
    let Some(m) = g.state.members.get_mut(id) else { return false };
    let done: Vec<_> = m.revoking.keys().filter(|p| !owned.contains(p)).copied().collect();
    for p in &done {
        m.revoking.remove(p);
        g.owners.remove(p);
    }
    if done.is_empty() {
        return false;
    }
    m.revision += 1;
    dirty.assignment(id);
    true
}

impl Alive {
    pub(crate) fn new(m: &Member, now: Now) -> Self {
        let ms = |n: u32| std::time::Duration::from_millis(n.into());
        Self {
            expires: now.mono + ms(m.session_ms),
            confirm_until: (!m.revoking.is_empty()).then(|| now.mono + ms(m.rebalance_ms)),
            stream: None,
        }
    }
}
