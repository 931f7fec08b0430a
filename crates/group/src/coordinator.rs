//! The coordinator of one partition of the offsets topic: all groups whose names hash to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemill_types::{GroupConfig, GroupMode, GroupName, PartitionId, TopicName};

use crate::{
    Assignment, Committed, Declaration, Group, GroupError, GroupState, History, MemberId, Now, OwnerZones,
    Settings, Summary, Topics,
    log::{self, Key, Record, Value},
    model::{Alive, Member},
    topics::Patterns,
};

/// What an operation leaves to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// To be appended, in order, before any answer of the operation is given.
    pub records: Vec<Record>,
    /// Members whose assignment changed; those that are gone are among them.
    pub changed: BTreeSet<(GroupName, MemberId)>,
}

/// An operation's answer with what it leaves to be done.
#[derive(Clone, Debug)]
pub struct Outcome<T> {
    /// To be done first. Empty when the operation was refused.
    pub effects: Effects,
    /// The answer.
    pub answer: Result<T, GroupError>,
}

impl<T> Outcome<T> {
    pub(crate) fn refused(e: GroupError) -> Self {
        Self { effects: Effects::default(), answer: Err(e) }
    }
}

/// All groups of one partition of the offsets topic.
#[derive(Clone, Debug, Default)]
pub struct Coordinator {
    pub(crate) settings: Settings,
    pub(crate) groups: BTreeMap<GroupName, Group>,
    pub(crate) topics: Arc<Topics>,
    /// `None` in a cluster without zones.
    pub(crate) owner_zones: Option<Arc<OwnerZones>>,
    configs: BTreeMap<GroupName, Arc<GroupConfig>>,
    /// Ids that were given to classic members that have not joined with them yet, and when they may be forgotten.
    pub(crate) issued_ids: BTreeMap<(GroupName, MemberId), std::time::Duration>,
    /// Number of streams opened so far.
    pub(crate) streams: u64,
    /// See [`Self::member_changes`].
    pub(crate) member_changes: u64,
    pub(crate) guards: crate::ops::Guards,
    pub(crate) reports: crate::ops::Reports,
    /// See [`Self::allow_notes`].
    pub(crate) stores_notes: bool,
}

impl Coordinator {
    /// Without any group.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Applies one record of the log, in order.
    pub fn replay(&mut self, record: &Record) {
        let name = record.key.group().clone();
        if record.value.is_none() && !self.groups.contains_key(&name) {
            return;
        }
        let group = &mut self.groups.entry(name.clone()).or_default().state;
        match (&record.key, &record.value) {
            (Key::Group(_), Some(value @ (Value::Group(v) | Value::ClassicGroup(v, _)))) => {
                group.classic = if let Value::ClassicGroup(_, c) = value { Some(c.clone()) } else { None };
                group.epoch = v.epoch;
                group.empty_since_ms = v.empty_since_ms;
                group.topics.clone_from(&v.topics);
            }
            // The group's own record goes last: nothing of it is left.
            (Key::Group(_), _) => {
                self.groups.remove(&name);
            }
            (Key::Member(_, id), Some(Value::Member(m))) => {
                group.members.insert(id.as_str().into(), Member::clone(m));
            }
            (Key::Member(_, id), Some(Value::ClassicMember(m, classic))) => {
                group.members.insert(
                    id.as_str().into(),
                    Member { classic: Some(classic.clone()), ..Member::clone(m) },
                );
            }
            (Key::Member(_, id), Some(Value::ZonedMember(m, zone))) => {
                group
                    .members
                    .insert(id.as_str().into(), Member { zone: Some(zone.clone()), ..Member::clone(m) });
            }
            (Key::Member(_, id), _) => {
                group.members.remove(id.as_str());
            }
            (Key::Offset(_, p), Some(Value::Offset(c))) => {
                group.offsets.insert(*p, c.clone());
            }
            (Key::Offset(_, p), Some(Value::Numbered(c, order))) => {
                group.offsets.insert(*p, Committed { order: *order, ..c.clone() });
            }
            (Key::Offset(_, p), Some(Value::Copied(c))) => {
                group.offsets.insert(*p, Committed { copied: true, ..c.clone() });
            }
            (Key::Offset(_, p), _) => {
                group.offsets.remove(p);
            }
            (Key::Staged(_, producer), Some(Value::Staged(staged))) => {
                group.staged.insert(*producer, staged.clone());
            }
            (Key::Staged(_, producer), _) => {
                group.staged.remove(producer);
            }
            (Key::Note(_, p), Some(Value::Note(note))) => {
                group.notes.insert(*p, *note);
            }
            (Key::Note(_, p), _) => {
                group.notes.remove(p);
            }
            (Key::Declared(_), Some(Value::Declared(d))) => group.declared.clone_from(d),
            (Key::Declared(_), _) => group.declared = Declaration::default(),
            (Key::History(_), Some(Value::History(history))) => group.history.clone_from(history),
            (Key::History(_), _) => group.history = History::default(),
        }
    }

    /// The log was replayed: every member has its whole session from now on.
    pub fn loaded(&mut self, now: Now) {
        self.member_changes += 1;
        for (name, group) in &mut self.groups {
            group.config = self.configs.get(name).cloned();
            group.owners = BTreeMap::new();
            let before = std::mem::take(&mut group.alive);
            for (id, m) in &group.state.members {
                for p in m.assigned.keys().chain(m.revoking.keys()).filter(|_| m.classic.is_none()) {
                    group.owners.insert(*p, id.clone());
                }
                let stream = before.get(id).and_then(|a| a.stream);
                group.alive.insert(id.clone(), Alive { stream, ..Alive::new(m, now) });
            }
            crate::classic::rebalance::set_timeouts(group, now);
            group.defer_repair(now, self.settings.zone_settle);
        }
    }

    /// The group's durable state, if anything of it is known.
    #[must_use]
    pub fn group(&self, name: &GroupName) -> Option<&GroupState> {
        self.groups.get(name).map(|g| &g.state)
    }

    /// The group as a whole.
    #[must_use]
    pub fn describe(&self, name: &GroupName) -> Option<&Group> {
        self.groups.get(name)
    }

    /// All durable state, by group: what a replay of the log gives.
    pub fn states(&self) -> impl Iterator<Item = (&GroupName, &GroupState)> {
        self.groups.iter().map(|(n, g)| (n, &g.state))
    }

    /// All groups in order of name.
    pub fn list(&self) -> impl Iterator<Item = Summary> {
        self.groups.iter().map(|(name, g)| Summary {
            name: name.clone(),
            epoch: g.state.epoch,
            members: g.state.members.len(),
            settled: g.is_settled(),
            offsets: g.state.offsets.len(),
            assignor: g.assignor(),
            claim: g.state.declared.claim.clone(),
        })
    }

    /// Number of groups.
    #[must_use]
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// Whether there is no group.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// What a member has been told last, or would be told now.
    #[must_use]
    pub fn assignment(&self, group: &GroupName, member: &MemberId) -> Option<Assignment> {
        let g = self.groups.get(group)?;
        let m = g.state.members.get(member)?;
        let own_notes = g.state.notes.keys().filter(|p| g.owners.get(p) == Some(member));
        Some(Assignment {
            group: group.clone(),
            member: member.clone(),
            epoch: m.epoch,
            revision: m.revision,
            assigned: m.assigned.iter().map(|(p, e)| (*p, *e)).collect(),
            revoking: m.revoking.iter().map(|(p, e)| (*p, *e)).collect(),
            session_ms: m.session_ms,
            rebalance_ms: m.rebalance_ms,
            start_at: g.config.as_ref().and_then(|c| c.start_at),
            crashes: g.crashes_for(member),
            failing: own_notes.filter_map(|p| Some((*p, g.state.note(*p).failing?))).collect(),
        })
    }

    /// The configuration of a group changed; `None`: it has none any more.
    pub fn set_config(&mut self, name: &GroupName, config: Option<Arc<GroupConfig>>, now: Now) -> Effects {
        match &config {
            Some(c) => self.configs.insert(name.clone(), c.clone()),
            None => self.configs.remove(name),
        };
        self.edit(name, now, |g, _| g.config = config)
    }

    /// Gives a new coordinator the topics and changes no group. Without them, [`Self::set_config`] would revoke every partition.
    pub fn init_topics(&mut self, topics: Arc<Topics>) {
        self.topics = topics;
    }

    /// The topics of the cluster changed.
    pub fn set_topics(&mut self, topics: Arc<Topics>, now: Now) -> Effects {
        self.topics = topics;
        let mut effects = Effects::default();
        let active: Vec<GroupName> =
            self.groups.iter().filter(|(_, g)| !g.state.members.is_empty()).map(|(n, _)| n.clone()).collect();
        for name in active {
            effects.merge(self.edit(&name, now, |_, _| {}));
        }
        effects
    }

    /// [`Self::set_topics`] if only the topics with these names have changed. Groups that cannot read them are left alone.
    pub fn update_topics(&mut self, topics: Arc<Topics>, changed: &BTreeSet<TopicName>, now: Now) -> Effects {
        self.topics = topics;
        let (mut effects, mut patterns, mut affected) = (Effects::default(), Patterns::default(), Vec::new());
        for (name, group) in
            self.groups.iter().filter(|(_, g)| !changed.is_empty() && !g.state.members.is_empty())
        {
            let is_static = group.config.as_ref().is_some_and(|config| !config.static_assignment.is_empty());
            if is_static
                || group.state.members.values().any(|m| patterns.may_include(&m.subscription, changed))
            {
                affected.push(name.clone());
            }
        }
        for name in affected {
            effects.merge(self.edit(&name, now, |_, _| {}));
        }
        effects
    }

    /// The configuration of a group that was set last.
    #[must_use]
    pub fn config_of(&self, name: &GroupName) -> Option<&Arc<GroupConfig>> {
        self.configs.get(name)
    }

    /// Groups that have a configuration.
    pub fn configured(&self) -> impl Iterator<Item = &GroupName> {
        self.configs.keys()
    }

    /// A queue has no members and no offsets.
    pub(crate) fn check_mode(&self, name: &GroupName) -> Result<(), GroupError> {
        match self.configs.get(name).map(|c| c.mode) {
            None | Some(GroupMode::Stream) => Ok(()),
            Some(mode) => Err(GroupError::Mode { mode }),
        }
    }

    /// Fails if the group does not exist and there is no room for another.
    pub(crate) fn check_room(&self, name: &GroupName) -> Result<(), GroupError> {
        let max = self.settings.max_groups;
        if self.groups.len() >= max && !self.groups.contains_key(name) {
            return Err(GroupError::TooMany { what: "groups", max });
        }
        Ok(())
    }

    /// The group, which is created without members if necessary, and the topics. The group notes the topics of `offsets`. If it is
    /// new or has changed, its record is added to `records`.
    pub(crate) fn group_to_write(
        &mut self,
        name: &GroupName,
        offsets: &[(PartitionId, Committed)],
        now: Now,
        records: &mut Vec<Record>,
    ) -> (&mut Group, &Topics) {
        let config = self.config_of(name).cloned();
        let first = !self.groups.contains_key(name);
        let g = self.groups.entry(name.clone()).or_insert_with(|| Group { config, ..Group::default() });
        if first {
            g.state.empty_since_ms = Some(now.wall_ms);
        }
        if crate::settle::note_topics(g, &self.topics, offsets) || first {
            records.push(Record::group(name, &g.state));
        }
        (g, &self.topics)
    }

    /// Changes a group that exists, then makes its target, epoch and grants follow; the differences come back as records.
    pub(crate) fn edit(
        &mut self,
        name: &GroupName,
        now: Now,
        with: impl FnOnce(&mut Group, &mut Dirty),
    ) -> Effects {
        let Some(group) = self.groups.get_mut(name) else { return Effects::default() };
        self.member_changes += 1;
        let mut dirty = Dirty::default();
        with(group, &mut dirty);
        for partition in std::mem::take(&mut group.crashed) {
            if self.stores_notes && group.note_crash(partition, now) {
                dirty.notes.insert(partition);
            }
        }
        crate::settle::settle(
            group,
            &self.topics,
            self.owner_zones.as_deref(),
            &self.settings,
            now,
            &mut dirty,
        );
        self.reports.retain(name, &group.state);
        dirty.effects(name, group)
    }

    /// The records of everything, cut into parts of about `max_bytes`: those behind `after`, and where the next part goes
    /// on. Replayed behind any older records they give the same state.
    #[must_use]
    pub fn snapshot(&self, after: Option<&Key>, max_bytes: usize) -> (Vec<Record>, Option<Key>) {
        log::snapshot::part(&self.groups, after, max_bytes)
    }
}

/// What an edit touched.
#[derive(Debug, Default)]
pub(crate) struct Dirty {
    pub(crate) group: bool,
    /// The group's record changed, but not its set of members.
    pub(crate) group_record: bool,
    /// Partitions may move only to be read in their owners' zones.
    pub(crate) repair: bool,
    pub(crate) members: BTreeSet<MemberId>,
    pub(crate) told: BTreeSet<MemberId>,
    pub(crate) offsets: BTreeSet<PartitionId>,
    pub(crate) notes: BTreeSet<PartitionId>,
    pub(crate) history: bool,
}

impl Dirty {
    /// A member's record has to be written.
    pub(crate) fn member(&mut self, id: &MemberId) {
        self.members.insert(id.clone());
    }

    /// Its assignment changed too.
    pub(crate) fn assignment(&mut self, id: &MemberId) {
        self.members.insert(id.clone());
        self.told.insert(id.clone());
    }

    fn effects(self, name: &GroupName, group: &Group) -> Effects {
        // First: the group's record says that they were made, and they may need entries of their own.
        let offsets = self.offsets.iter().map(|p| Record::offset(name, *p, group.state.offsets.get(p)));
        let mut records: Vec<Record> = offsets.collect();
        if self.group || self.group_record {
            records.push(Record::group(name, &group.state));
        }
        records.extend(self.notes.iter().map(|p| Record::note(name, *p, &group.state)));
        if self.history {
            records.push(Record::history(name, &group.state.history));
        }
        for id in &self.members {
            records.push(Record::member(name, id, group.state.members.get(id)));
        }
        Effects { records, changed: self.told.into_iter().map(|id| (name.clone(), id)).collect() }
    }
}

impl Effects {
    /// Adds those of a later operation.
    pub fn merge(&mut self, other: Self) {
        self.records.extend(other.records);
        self.changed.extend(other.changed);
    }

    /// Nothing to be done.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.changed.is_empty()
    }
}
