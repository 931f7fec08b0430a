//! `JoinGroup`.

use std::time::Duration;

use super::{
    ClassicError, ClassicGroup, ClassicJoin, ClassicMember, Identity, Joined, Phase,
    members::{MAX_GROUP_BYTES, with_instance},
    model::protocols_size,
    rebalance::{self, phase},
};
use crate::{
    Coordinator, Group, GroupError, Member, MemberId, Now, Outcome, Subscription, coordinator::Dirty,
};

/// Longest member id, instance id, client id and protocol name, in bytes.
const MAX_TEXT: usize = 512;
/// Maximum number of protocols of one member.
const MAX_PROTOCOLS: usize = 32;
/// Maximum number of member ids that a coordinator has issued and that have not joined yet.
const MAX_ISSUED_IDS: usize = 10_000;
/// The allowed session timeouts, in ms. Rebalance timeouts are clamped to the same range.
const MIN_TIMEOUT_MS: u32 = 100;
const MAX_TIMEOUT_MS: u32 = 3_600_000;

impl Coordinator {
    /// Adds or updates a classic member. Returns the id of the static member that it replaces, if any. The response is
    /// [`Self::joined`].
    ///
    /// # Errors
    /// In the outcome: `Classic`, `UnknownMember`, `Invalid`, `TooMany`, `Mode`.
    pub fn classic_join(&mut self, join: ClassicJoin, now: Now) -> Outcome<Option<MemberId>> {
        let previous = match self.admit(&join, now) {
            Ok(previous) => previous,
            Err(e) => return Outcome::refused(e),
        };
        let name = join.who.group.clone();
        let config = self.config_of(&name).cloned();
        self.groups.entry(name.clone()).or_insert_with(|| Group { config, ..Group::default() });
        let replaced = previous.clone().filter(|id| *id != join.who.member);
        let effects = self.edit(&name, now, |g, dirty| enter(g, join, previous, now, dirty));
        Outcome { effects, answer: Ok(replaced) }
    }

    /// The response to a member's join, or `None` while the group waits for other members.
    #[must_use]
    pub fn joined(&self, who: &Identity) -> Option<Result<Joined, GroupError>> {
        let (state, group, member) = match self.classic_member(who) {
            Ok(found) => found,
            Err(e) => return Some(Err(e)),
        };
        if member.joined {
            return None;
        }
        let describe = |(id, m): (&MemberId, &Member)| {
            Some((id.clone(), m.instance.clone(), m.classic.as_ref()?.metadata(&group.protocol)?.to_vec()))
        };
        let is_leader = *who.member == *group.leader;
        let members =
            if is_leader { state.members.iter().filter_map(describe).collect() } else { Vec::new() };
        Some(Ok(Joined { generation: state.epoch, group: group.clone(), members }))
    }

    /// Validates a join. Returns the existing member that it updates or replaces.
    fn admit(&mut self, join: &ClassicJoin, now: Now) -> Result<Option<MemberId>, GroupError> {
        let who = &join.who;
        self.check_mode(&who.group)?;
        check_fields(join)?;
        self.check_not_paused(&who.group)?;
        self.check_no_redriven(&who.group)?;
        let key = (who.group.clone(), who.member.clone());
        let group = self.groups.get(&who.group);
        let previous = if join.is_new {
            group.and_then(|g| with_instance(&g.state, who.instance.as_deref())).cloned()
        } else if who.instance.is_none() && self.issued_ids.contains_key(&key) {
            None
        } else {
            self.classic_member(who)?;
            Some(who.member.clone())
        };
        self.check_room(&who.group)?;
        let max = self.settings.max_members;
        if previous.is_none() && group.is_some_and(|g| g.state.members.len() >= max) {
            return Err(GroupError::TooMany { what: "members in a group", max });
        }
        check_fit(group, join, previous.as_ref())?;
        if join.is_new && join.confirm_id && who.instance.is_none() {
            if self.issued_ids.len() >= MAX_ISSUED_IDS {
                self.issued_ids.retain(|_, expires| *expires > now.mono);
            }
            if self.issued_ids.len() >= MAX_ISSUED_IDS {
                // Its client gets `UnknownMember` and asks for another id.
                self.issued_ids.pop_first();
            }
            self.issued_ids.insert(key, now.mono + Duration::from_millis(join.session_ms.into()));
            return Err(ClassicError::MemberIdRequired.into());
        }
        self.issued_ids.remove(&key);
        Ok(previous)
    }
}

fn check_fields(join: &ClassicJoin) -> Result<(), GroupError> {
    if !(MIN_TIMEOUT_MS..=MAX_TIMEOUT_MS).contains(&join.session_ms) {
        return Err(GroupError::invalid(
            "session_timeout_ms",
            format!("{MIN_TIMEOUT_MS} to {MAX_TIMEOUT_MS} ms"),
        ));
    }
    if join.protocol_type.is_empty() || !(1..=MAX_PROTOCOLS).contains(&join.protocols.len()) {
        return Err(ClassicError::InconsistentProtocol.into());
    }
    let texts = [
        ("member", &*join.who.member),
        ("instance", join.who.instance.as_deref().unwrap_or_default()),
        ("client", &join.client),
        ("host", &join.host),
        ("protocol_type", &join.protocol_type),
    ];
    let names = join.protocols.iter().map(|p| ("protocol", p.name.as_str()));
    match texts.into_iter().chain(names).find(|(_, text)| text.len() > MAX_TEXT) {
        Some((field, _)) => Err(GroupError::invalid(field, format!("at most {MAX_TEXT} bytes"))),
        None => Ok(()),
    }
}

/// Checks that the member shares a protocol with all others, and that the group stays within its size.
fn check_fit(
    group: Option<&Group>,
    join: &ClassicJoin,
    previous: Option<&MemberId>,
) -> Result<(), GroupError> {
    let members = group.into_iter().flat_map(|g| &g.state.members);
    let others: Vec<&Member> = members.filter(|(id, _)| Some(*id) != previous).map(|(_, m)| m).collect();
    let supports = |m: &Member, name: &str| m.classic.as_ref().is_some_and(|c| c.metadata(name).is_some());
    let same_type = group
        .filter(|g| !g.state.members.is_empty())
        .is_none_or(|g| g.state.classic.as_ref().is_some_and(|c| c.protocol_type == join.protocol_type));
    if !same_type || !join.protocols.iter().any(|p| others.iter().all(|m| supports(m, &p.name))) {
        return Err(ClassicError::InconsistentProtocol.into());
    }
    let size = |protocols, topics: &std::collections::BTreeSet<tidemill_types::TopicName>| {
        protocols_size(protocols) + topics.iter().map(|t| t.as_str().len() + 2).sum::<usize>()
    };
    let held: usize = others
        .iter()
        .filter_map(|m| Some(size(&m.classic.as_ref()?.protocols, &m.subscription.topics)))
        .sum();
    if held + size(&join.protocols, &join.topics) > MAX_GROUP_BYTES {
        return Err(GroupError::TooMany {
            what: "bytes of member metadata in a group",
            max: MAX_GROUP_BYTES,
        });
    }
    Ok(())
}

fn enter(g: &mut Group, join: ClassicJoin, previous: Option<MemberId>, now: Now, dirty: &mut Dirty) {
    let id = join.who.member;
    if g.state.members.is_empty() {
        g.state.classic = Some(ClassicGroup { protocol_type: join.protocol_type, ..ClassicGroup::default() });
    }
    let phase = phase(&g.state);
    let Some(group) = &mut g.state.classic else { return };
    let old = previous.as_ref().and_then(|id| g.state.members.remove(id));
    let is_known = old.is_some();
    let mut m = old.unwrap_or_default();
    let before = m.classic.take().unwrap_or_default();
    let replaced = previous.filter(|previous| *previous != id);
    let keeps_generation = is_known
        && match phase {
            Phase::Empty | Phase::Preparing => false,
            // The leader may already have assigned partitions to the old id.
            Phase::Completing => replaced.is_none() && before.protocols == join.protocols,
            // A restarted member owns nothing, so its metadata differs even if it wants the same.
            Phase::Stable if replaced.is_some() => {
                m.subscription.topics == join.topics
                    && before.protocols.iter().map(|p| &p.name).eq(join.protocols.iter().map(|p| &p.name))
            }
            // A leader joins again to change the assignment, for example after a topic has grown.
            Phase::Stable => *id != *group.leader && before.protocols == join.protocols,
        };
    if let Some(old_id) = replaced {
        if *old_id == *group.leader {
            group.leader = id.to_string();
            dirty.group_record = true;
        }
        g.alive.remove(&old_id);
        dirty.assignment(&old_id);
    }
    m.instance = join.who.instance.or(m.instance);
    m.client = join.client;
    m.subscription = Subscription { topics: join.topics, pattern: None };
    m.session_ms = join.session_ms;
    m.rebalance_ms = join.rebalance_ms.clamp(MIN_TIMEOUT_MS, MAX_TIMEOUT_MS);
    let assignment = before.assignment;
    let classic =
        ClassicMember { host: join.host, protocols: join.protocols, assignment, joined: !keeps_generation };
    m.classic = Some(Box::new(classic));
    // Its session starts again, but not the time that a leader has for its assignment.
    if let Some(alive) = g.alive.get_mut(&id) {
        alive.expires = rebalance::session_end(&m, now);
    }
    g.state.members.insert(id.clone(), m);
    g.state.empty_since_ms = None;
    dirty.member(&id);
    dirty.group |= !keeps_generation && phase != Phase::Preparing;
}
