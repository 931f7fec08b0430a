//! Committed offsets: who may commit what.

use tidemill_types::PartitionId;

use crate::{
    Api, Commit, CommitDone, CommitOrder, Committed, Coordinator, Effects, GroupError, Member, Now, Outcome,
    Rules, Topics, log::Record,
};

use super::heartbeat::check_epoch;

impl Coordinator {
    /// Commits offsets; the partitions are judged one by one. Whether an offset lies within its partition was checked
    /// before, by whoever knows where that ends. A negative offset deletes the committed one.
    ///
    /// # Errors
    /// In the outcome: `UnknownGroup`, `UnknownMember`, `Fenced`, `NotEmpty`, `TooMany`, `Mode`; per partition `Fenced`,
    /// `Invalid`.
    pub fn commit(&mut self, commit: Commit, now: Now) -> Outcome<Vec<Result<CommitDone, GroupError>>> {
        self.commit_with(commit, Api::Native, now)
    }

    /// [`Self::commit`] through any API. With Kafka's, a member that has given up no partition since its request may also commit
    /// partitions that it does not own.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub fn commit_with(
        &mut self,
        commit: Commit,
        api: Api,
        now: Now,
    ) -> Outcome<Vec<Result<CommitDone, GroupError>>> {
        if let Err(e) = self.check_commit(&commit) {
            return Outcome::refused(e);
        }
        let (max, rules) = (self.settings.max_metadata, self.settings.rules);
        let (any_partition, is_consumer) = (api == Api::Kafka, self.is_consumer(&commit, api));
        let name = commit.group;
        let mut records = Vec::with_capacity(commit.offsets.len() + 1);
        let noted = if commit.member.is_none() { commit.offsets.as_slice() } else { &[] };
        let (g, topics) = self.group_to_write(&name, noted, now, &mut records);
        let mut answer = Vec::with_capacity(commit.offsets.len());
        for (p, mut c) in commit.offsets {
            c.commit_ms = now.wall_ms;
            let verdict = match &commit.member {
                _ if c.metadata.len() > max => {
                    Err(GroupError::invalid("metadata", format!("at most {max} bytes")))
                }
                None => Ok(Some(CommitOrder::default())),
                Some((id, epoch)) => g
                    .state
                    .members
                    .get(id)
                    .ok_or(GroupError::UnknownMember)
                    .and_then(|m| match grant(m, p, *epoch, rules) {
                        Err(_) if any_partition && is_current(m, *epoch) => Ok(0),
                        // Kafka's commits name their topic, so the old topic's offsets arrive under the new one's id. A member
                        // that is told that its epoch is stale would retry them instead of finishing the revocation.
                        Err(_) if any_partition && revokes_deleted_topic(m, topics) => {
                            Err(GroupError::TopicDeleted)
                        }
                        granted => granted,
                    })
                    .map(|granted| order(g.state.offsets.get(&p), granted, commit.number, rules)),
            };
            let verdict = verdict.map(|order| {
                let Some(order) = order else { return CommitDone::Superseded };
                c.order = order;
                if c.offset >= 0 {
                    records.push(Record::offset(&name, p, Some(&c)));
                    g.state.offsets.insert(p, c);
                } else if g.state.offsets.remove(&p).is_some() {
                    records.push(Record::offset(&name, p, None));
                }
                if g.state.notes.contains_key(&p) && g.state.edit_note(p, |_| {}) {
                    records.push(Record::note(&name, p, &g.state));
                }
                CommitDone::Written
            });
            answer.push(verdict);
        }
        if is_consumer {
            records.extend(self.note_api(&name, api));
        }
        Outcome { effects: Effects { records, ..Effects::default() }, answer: Ok(answer) }
    }

    /// Whether a commit shows which API the group's consumers use. Kafka's tools reset any group by a commit without a member.
    pub(super) fn is_consumer(&self, commit: &Commit, api: Api) -> bool {
        api == Api::Native || commit.member.is_some() || self.group(&commit.group).is_none()
    }

    pub(super) fn check_commit(&self, commit: &Commit) -> Result<(), GroupError> {
        self.check_mode(&commit.group)?;
        let known = self.groups.get(&commit.group);
        match (&commit.member, known) {
            (None, Some(g)) if !g.state.members.is_empty() => {
                Err(GroupError::NotEmpty { members: g.state.members.len() })
            }
            (None, _) => self.check_room(&commit.group),
            (Some(_), None) => Err(GroupError::UnknownGroup),
            (Some((id, epoch)), Some(g)) => check_epoch(
                g.state.members.get(id).ok_or(GroupError::UnknownMember)?,
                *epoch,
                self.settings.rules,
            ),
        }
    }
}

/// Whether a request with this epoch was sent after the member last gave up a partition, which always changes its epoch.
pub(super) fn is_current(m: &Member, epoch: u64) -> bool {
    epoch == m.epoch && m.revoking.is_empty() && !m.away
}

fn revokes_deleted_topic(m: &Member, topics: &Topics) -> bool {
    m.revoking.keys().any(|p| topics.name(p.topic).is_none())
}

/// The epoch at which a member got the partition, if it may commit it.
pub(super) fn grant(m: &Member, p: PartitionId, epoch: u64, rules: Rules) -> Result<u64, GroupError> {
    // A classic member's assignment is opaque, so its generation alone decides.
    if m.classic.is_some() {
        return Ok(0);
    }
    // By the epoch at which this partition was assigned, not by the newest one: a commit while a rebalance is under way is good
    // (KIP-1251). What is being revoked may still be committed.
    let why = match m.assigned.get(&p).or_else(|| m.revoking.get(&p)) {
        Some(since) if *since <= epoch || !rules.commits_belong_to_a_grant => return Ok(*since),
        Some(_) => "the partition was assigned later",
        None => "the partition is not assigned to it",
    };
    Err(GroupError::Fenced { epoch: m.epoch, why })
}

/// What stands with the offset from now on; `None`: the member has committed a newer one. Its client gave this one up and went on, but a
/// request that nobody waits for may still come, also to a later coordinator: that is why the order is in the log.
fn order(before: Option<&Committed>, granted: u64, number: u64, rules: Rules) -> Option<CommitOrder> {
    let last = before.map(|c| c.order).filter(|o| o.granted == granted).unwrap_or_default();
    match number {
        0 => Some(last),
        n if n < last.number && rules.commits_keep_their_order => None,
        number => Some(CommitOrder { granted, number }),
    }
}
