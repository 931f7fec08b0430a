//! Heartbeats, commits and departures of classic members.

use std::collections::BTreeSet;

use tidemill_types::{GroupName, PartitionId};

use super::{ClassicError, ClassicGroup, ClassicMember, Identity, Phase, rebalance};
use crate::{
    Api, Commit, CommitDone, Committed, Coordinator, Effects, GroupError, GroupState, MemberId, Now, Outcome,
    Reset, settle, topics::Patterns,
};

/// Limit on a group's member metadata, and again on its assignments, in bytes. A rebalance rewrites both in one log entry.
pub(super) const MAX_GROUP_BYTES: usize = 3 << 19;

pub(super) fn with_instance<'a>(state: &'a GroupState, instance: Option<&str>) -> Option<&'a MemberId> {
    let instance = instance?;
    state.members.iter().find(|(_, m)| m.instance.as_deref() == Some(instance)).map(|(id, _)| id)
}

impl Coordinator {
    /// Keeps a classic member's session alive.
    ///
    /// # Errors
    /// In the outcome: `UnknownMember`, or `Classic`. `RebalanceInProgress` also extends the session.
    pub fn classic_heartbeat(&mut self, who: &Identity, generation: u64, now: Now) -> Outcome<()> {
        let phase = match self.in_generation(who, generation) {
            Ok(group) => group.phase,
            Err(e) => return Outcome::refused(e),
        };
        if let Some(g) = self.groups.get_mut(&who.group)
            && let (Some(m), Some(alive)) = (g.state.members.get(&who.member), g.alive.get_mut(&who.member))
        {
            alive.expires = alive.expires.max(rebalance::session_end(m, now));
        }
        if phase == Phase::Preparing {
            return Outcome::refused(ClassicError::RebalanceInProgress.into());
        }
        Outcome { effects: Effects::default(), answer: Ok(()) }
    }

    /// Removes a classic member. An empty member id selects the member that has the instance id.
    ///
    /// # Errors
    /// In the outcome: `UnknownMember`, or `Classic`.
    pub fn classic_leave(&mut self, mut who: Identity, now: Now) -> Outcome<()> {
        if who.member.is_empty()
            && let Some(id) = self.group(&who.group).and_then(|g| with_instance(g, who.instance.as_deref()))
        {
            who.member = id.clone();
        }
        if let Err(e) = self.classic_member(&who) {
            return Outcome::refused(e);
        }
        let effects = self.edit(&who.group, now, |g, dirty| drop(settle::remove(g, &who.member, dirty)));
        Outcome { effects, answer: Ok(()) }
    }

    /// Commits offsets for a classic member. Only its generation is checked, because its assignment is opaque.
    ///
    /// # Errors
    /// As [`Self::commit`], or `Classic`.
    pub fn classic_commit(
        &mut self,
        who: Identity,
        generation: u64,
        offsets: Vec<(PartitionId, Committed)>,
        now: Now,
    ) -> Outcome<Vec<Result<CommitDone, GroupError>>> {
        // A member that uses the consumer protocol sends its epoch in the same request.
        let is_classic = self.group(&who.group).is_none_or(|g| g.classic.is_some());
        let phase = if is_classic {
            self.in_generation(&who, generation).map(|g| g.phase)
        } else {
            Ok(Phase::Stable)
        };
        match phase {
            Err(e) => Outcome::refused(e),
            // The member does not know yet which partitions it has in this generation.
            Ok(Phase::Completing) => Outcome::refused(ClassicError::RebalanceInProgress.into()),
            Ok(_) => self.commit_with(
                Commit { group: who.group, member: Some((who.member, generation)), number: 0, offsets },
                Api::Kafka,
                now,
            ),
        }
    }

    /// Deletes committed offsets, except those of topics that a member subscribes to. Returns for each partition whether it
    /// is without an offset now.
    ///
    /// # Errors
    /// In the outcome: `UnknownGroup`, or `NotEmpty` if the group has members that are not consumers.
    pub fn delete_offsets(
        &mut self,
        name: &GroupName,
        partitions: &[PartitionId],
        now: Now,
    ) -> Outcome<Vec<bool>> {
        let Some(g) = self.groups.get_mut(name) else { return Outcome::refused(GroupError::UnknownGroup) };
        let members = &g.state.members;
        if members.is_empty() {
            let forget = partitions.to_vec();
            let reset = Reset { group: name.clone(), once: None, set: Vec::new(), forget, evict: false };
            let Outcome { effects, answer } = self.reset(reset, now);
            return Outcome { effects, answer: answer.map(|_| vec![true; partitions.len()]) };
        }
        if g.state.classic.as_ref().is_some_and(|c| c.protocol_type != "consumer") {
            return Outcome::refused(GroupError::NotEmpty { members: members.len() });
        }
        let (mut patterns, mut subscribed) = (Patterns::default(), BTreeSet::new());
        for m in members.values() {
            subscribed.extend(self.topics.resolve(&m.subscription, &mut patterns).into_keys());
        }
        let deleted: Vec<bool> = partitions.iter().map(|p| !subscribed.contains(&p.topic)).collect();
        let effects = self.edit(name, now, |g, dirty| {
            let unused = partitions.iter().zip(&deleted).filter(|(_, deleted)| **deleted).map(|(p, _)| *p);
            dirty.offsets.extend(unused.filter(|p| g.state.offsets.remove(p).is_some()));
        });
        Outcome { effects, answer: Ok(deleted) }
    }

    pub(super) fn classic_member(
        &self,
        who: &Identity,
    ) -> Result<(&GroupState, &ClassicGroup, &ClassicMember), GroupError> {
        let state = self.group(&who.group).ok_or(GroupError::UnknownMember)?;
        let member = state.members.get(&who.member);
        if who.instance.is_some() && member.is_none_or(|m| m.instance != who.instance) {
            return Err(match with_instance(state, who.instance.as_deref()) {
                Some(_) => ClassicError::FencedInstance.into(),
                None => GroupError::UnknownMember,
            });
        }
        match (&state.classic, member.and_then(|m| m.classic.as_deref())) {
            (Some(group), Some(member)) => Ok((state, group, member)),
            _ => Err(GroupError::UnknownMember),
        }
    }

    pub(super) fn in_generation(&self, who: &Identity, generation: u64) -> Result<&ClassicGroup, GroupError> {
        let (state, group, _) = self.classic_member(who)?;
        if generation == state.epoch { Ok(group) } else { Err(ClassicError::IllegalGeneration.into()) }
    }
}
