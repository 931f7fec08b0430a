//! Moves a classic group from phase to phase, and sets its members' timeouts.

use std::{cmp::Reverse, time::Duration};

use super::{ClassicMember, Phase};
use crate::{Group, GroupState, Member, Now, coordinator::Dirty, model::Alive};

/// The session of a member whose request is waiting. It sends no heartbeats, and others' timeouts bound the wait.
pub(super) const WAITING: Duration = Duration::MAX;

pub(super) fn session_end(m: &Member, now: Now) -> Duration {
    now.mono + Duration::from_millis(m.session_ms.into())
}

pub(super) fn phase(state: &GroupState) -> Phase {
    state.classic.as_ref().map_or(Phase::Empty, |c| c.phase)
}

pub(super) fn classic_members(state: &GroupState) -> impl Iterator<Item = &ClassicMember> {
    state.members.values().filter_map(|m| m.classic.as_deref())
}

/// Called after every change. `dirty.group` means that members came, went or changed, which starts a rebalance.
pub(crate) fn settle(g: &mut Group, now: Now, dirty: &mut Dirty) {
    if dirty.group && phase(&g.state) != Phase::Preparing {
        enter(g, Phase::Preparing, dirty);
    }
    if phase(&g.state) == Phase::Preparing && classic_members(&g.state).all(|m| m.joined) {
        begin_generation(g, now, dirty);
    }
    set_timeouts(g, now);
}

/// Changes the phase and wakes the waiting requests.
pub(super) fn enter(g: &mut Group, phase: Phase, dirty: &mut Dirty) {
    if let Some(classic) = &mut g.state.classic {
        classic.phase = phase;
    }
    g.alive.values_mut().for_each(|alive| alive.confirm_until = None);
    dirty.group_record = true;
    dirty.told.extend(g.state.members.keys().cloned());
}

fn begin_generation(g: &mut Group, now: Now, dirty: &mut Dirty) {
    let protocol = elect_protocol(&g.state);
    let state = &mut g.state;
    state.epoch += 1;
    if let Some(classic) = &mut state.classic {
        classic.protocol = protocol;
        if !state.members.contains_key(classic.leader.as_str()) {
            classic.leader = state.members.keys().next().map(ToString::to_string).unwrap_or_default();
        }
    }
    for (id, m) in &mut state.members {
        (m.epoch, m.joined_epoch) = (state.epoch, state.epoch);
        if let Some(classic) = &mut m.classic {
            classic.joined = false;
        }
        dirty.member(id);
    }
    let is_empty = state.members.is_empty();
    state.empty_since_ms = is_empty.then_some(now.wall_ms);
    g.alive.clear();
    enter(g, if is_empty { Phase::Empty } else { Phase::Completing }, dirty);
}

/// Each member votes for its first protocol that all support. A tie goes to the first name.
fn elect_protocol(state: &GroupState) -> String {
    let first = classic_members(state).next().into_iter().flat_map(|m| &m.protocols);
    let common: Vec<&str> = first
        .map(|p| p.name.as_str())
        .filter(|name| classic_members(state).all(|m| m.metadata(name).is_some()))
        .collect();
    let votes: Vec<&str> = classic_members(state)
        .filter_map(|m| m.protocols.iter().map(|p| p.name.as_str()).find(|name| common.contains(name)))
        .collect();
    let count = |name: &str| votes.iter().filter(|vote| **vote == name).count();
    common.iter().copied().min_by_key(|name| (Reverse(count(name)), *name)).unwrap_or_default().to_owned()
}

/// Gives every member the timeouts of the current phase. Timeouts that are running keep their end.
pub(crate) fn set_timeouts(g: &mut Group, now: Now) {
    let Some(classic) = &g.state.classic else { return };
    let longest = g.state.members.values().map(|m| m.rebalance_ms).max().unwrap_or(0);
    let rebalance_end = now.mono + Duration::from_millis(longest.into());
    for (id, m) in &g.state.members {
        let alive = g.alive.entry(id.clone()).or_insert_with(|| Alive::new(m, now));
        let joined = m.classic.as_ref().is_some_and(|c| c.joined);
        let is_awaited = match classic.phase {
            Phase::Preparing => !joined,
            Phase::Completing => **id == *classic.leader,
            Phase::Empty | Phase::Stable => false,
        };
        alive.confirm_until = is_awaited.then(|| alive.confirm_until.unwrap_or(rebalance_end));
        if joined {
            alive.expires = WAITING;
        } else if classic.phase != Phase::Completing {
            alive.expires = alive.expires.min(session_end(m, now));
        }
    }
}
