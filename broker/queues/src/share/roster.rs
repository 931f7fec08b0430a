//! The members of the share groups that this broker coordinates.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_base::{
    api::{ShareConfig, ShareMember},
    error::RequestError,
    memory::Charge,
};
use tidemill_types::GroupName;
use tokio::time::Instant;

const SESSION_TIMEOUT: Duration = ShareConfig::SESSION_TIMEOUT;
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The limit of consumer groups.
const MAX_MEMBERS: usize = 1_000;
/// Memory for the members of all groups: about 50 000 with a few topics each.
const MAX_BYTES: usize = 32 << 20;
/// Memory that a member and each of its topics take besides their names.
const MEMBER_OVERHEAD: usize = 512;
const TOPIC_OVERHEAD: usize = 48;

#[derive(Default)]
struct Group {
    epoch: u32,
    /// Each member with the time of its last heartbeat.
    members: BTreeMap<String, (ShareMember, Instant)>,
}

/// Only groups that have members are listed.
#[derive(Default)]
pub(super) struct Roster {
    groups: BTreeMap<GroupName, Group>,
    bytes: usize,
    /// For `bytes`, from the pool of groups.
    memory: Charge,
    swept: Option<Instant>,
}

fn size(member: &ShareMember) -> usize {
    let topics: usize = member.topics.iter().flatten().map(|t| TOPIC_OVERHEAD + t.as_str().len()).sum();
    MEMBER_OVERHEAD + 2 * member.id.len() + member.client.len() + member.host.len() + topics
}

impl Roster {
    pub(super) fn new(memory: Charge) -> Self {
        Self { memory, ..Self::default() }
    }

    /// Removes the members that have been silent for too long.
    pub(super) fn sweep(&mut self, now: Instant) {
        if self.swept.is_some_and(|at| now < at + SWEEP_INTERVAL) {
            return;
        }
        self.swept = Some(now);
        self.groups.retain(|_, group| {
            let silent = group.members.extract_if(.., |_, (_, seen)| *seen + SESSION_TIMEOUT <= now);
            self.bytes -= silent.map(|(_, (member, _))| size(&member)).sum::<usize>();
            !group.members.is_empty()
        });
        self.memory.set(self.bytes);
    }

    pub(super) fn member(&self, group: &GroupName, id: &str) -> Option<&ShareMember> {
        self.groups.get(group)?.members.get(id).map(|(member, _)| member)
    }

    /// The epoch and the members of a group, if it has any.
    pub(super) fn group(&self, name: &GroupName) -> Option<(u32, Vec<ShareMember>)> {
        let group = self.groups.get(name)?;
        Some((group.epoch, group.members.values().map(|(member, _)| member.clone()).collect()))
    }

    pub(super) fn count(&self, name: &GroupName) -> usize {
        self.groups.get(name).map_or(0, |group| group.members.len())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &GroupName> {
        self.groups.keys()
    }

    /// Adds or updates a member, and returns the group's epoch, which is at least the one that the member knows.
    pub(super) fn admit(
        &mut self,
        name: &GroupName,
        member: ShareMember,
        epoch: u32,
        now: Instant,
    ) -> Result<u32, RequestError> {
        let old = self.member(name, &member.id);
        let (is_changed, bytes) = (old != Some(&member), self.bytes - old.map_or(0, size) + size(&member));
        if old.is_none() {
            RequestError::check_count("members", self.count(name) + 1, 1, MAX_MEMBERS)?;
        }
        if bytes > MAX_BYTES || !self.memory.try_resize(bytes) {
            return Err(RequestError::overloaded("this broker coordinates too many members of share groups"));
        }
        self.bytes = bytes;
        let group = self.groups.entry(name.clone()).or_default();
        group.epoch = group.epoch.saturating_add(is_changed.into()).max(epoch);
        group.members.insert(member.id.clone(), (member, now));
        Ok(group.epoch)
    }

    pub(super) fn remove(&mut self, name: &GroupName, id: &str) {
        let Some(group) = self.groups.get_mut(name) else { return };
        self.bytes -= group.members.remove(id).map_or(0, |(member, _)| size(&member));
        self.memory.set(self.bytes);
        if group.members.is_empty() {
            self.groups.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: usize) -> ShareMember {
        ShareMember { id: id.to_string(), ..ShareMember::default() }
    }

    #[test]
    fn members_are_limited_and_silent_ones_make_room() {
        let (mut roster, name, start) = (Roster::default(), GroupName::new("g").unwrap(), Instant::now());
        for id in 0..MAX_MEMBERS {
            roster.admit(&name, member(id), 0, start).unwrap();
        }
        let refused = roster.admit(&name, member(MAX_MEMBERS), 0, start).unwrap_err();
        assert_eq!(refused.violation().map(|(field, _)| field), Some("members"));
        assert_eq!(roster.admit(&name, member(0), 1, start + SESSION_TIMEOUT / 2), Ok(1_000));
        roster.sweep(start + SESSION_TIMEOUT);
        assert_eq!(roster.group(&name), Some((1_000, vec![member(0)])));
        roster.remove(&name, "0");
        assert_eq!((roster.names().count(), roster.bytes), (0, 0));
    }

    #[test]
    fn the_members_of_all_groups_share_a_memory_limit() {
        let (mut roster, now) = (Roster::default(), Instant::now());
        let large = ShareMember { client: "c".repeat(MAX_BYTES / 2), ..member(0) };
        let mut admit = |name| roster.admit(&GroupName::new(name).unwrap(), large.clone(), 0, now).is_ok();
        assert_eq!([admit("a"), admit("a"), admit("b")], [true, true, false]);
    }
}
