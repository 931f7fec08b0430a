//! What time does: sessions end, revocations take too long, offsets of empty groups expire, topics are gone.

use std::time::Duration;

use tidemill_types::{GroupName, PartitionId};

use super::delete::last_records;
use crate::{Coordinator, Effects, Group, MemberId, Now, PartitionNote, log::Record};

impl Coordinator {
    /// A count that grows whenever the members may have changed, or [`Self::next_deadline`] may have moved forward. A heartbeat
    /// only postpones a deadline, and does not count.
    #[must_use]
    pub fn member_changes(&self) -> u64 {
        self.member_changes
    }

    /// When the next session or rebalance time-out ends, or [`Self::repair_zones`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Duration> {
        let all = self.groups.values().flat_map(|g| g.alive.values());
        let repairs = self.groups.values().filter_map(|g| g.repair_at);
        all.map(|a| a.confirm_until.map_or(a.expires, |c| c.min(a.expires))).chain(repairs).min()
    }

    /// Removes members that were not heard for their session, or did not confirm in time. Their claims end with it, and
    /// nothing of their epoch counts any more.
    pub fn expire_members(&mut self, now: Now) -> Effects {
        let mut effects = Effects::default();
        let due = |g: &Group| -> Vec<MemberId> {
            let over = g.alive.iter().filter(|(_, a)| {
                a.expires <= now.mono || a.confirm_until.is_some_and(|until| until <= now.mono)
            });
            over.map(|(id, _)| id.clone()).collect()
        };
        let lost: Vec<(GroupName, Vec<MemberId>)> =
            self.groups.iter().map(|(n, g)| (n.clone(), due(g))).filter(|(_, ids)| !ids.is_empty()).collect();
        for (name, ids) in lost {
            effects.merge(self.edit(&name, now, |g, dirty| {
                for id in &ids {
                    super::resume::expire(g, id, now, dirty);
                }
            }));
        }
        effects
    }

    /// Forgets the offsets of groups that have been empty beyond their retention, and those of topics that are gone for good; then
    /// groups of which nothing is left. `wall_ms` has to be a time that surely has passed.
    pub fn expire_offsets(&mut self, wall_ms: i64) -> Effects {
        let mut effects = Effects::default();
        let names: Vec<GroupName> = self.groups.keys().cloned().collect();
        for name in names {
            let configured = self.config_of(&name).is_some();
            // A group with an unfinished transaction is in use.
            let Some(g) = self.groups.get_mut(&name).filter(|g| g.state.staged.is_empty()) else { continue };
            let keep = g.config.as_ref().and_then(|c| c.offsets_retention_ms);
            let default = if g.state.declared.keeps_offsets() {
                Duration::MAX
            } else {
                self.settings.offsets_retention
            };
            // The retention of a held group is from a backup, and may have been raised since.
            let is_held = g.config.as_ref().is_some_and(|c| c.is_held());
            let keep = if is_held { Duration::MAX } else { keep.map_or(default, Duration::from_millis) };
            let keep = i64::try_from(keep.as_millis()).unwrap_or(i64::MAX);
            // The default applies only to Kafka's groups, and to groups that have no position.
            let has_limit = g.state.is_kafka_group()
                || g.config.as_ref().is_some_and(|c| c.offsets_retention_ms.is_some());
            let topics = &self.topics;
            // A copy may not have changed for long, so its retention starts when its topic is promoted.
            for (p, c) in g.state.offsets.iter_mut().filter(|(_, c)| c.copied) {
                if topics.name(p.topic).is_some() && !topics.is_mirrored(p.topic) {
                    (c.copied, c.commit_ms) = (false, wall_ms);
                    effects.records.push(Record::offset(&name, *p, Some(&*c)));
                }
            }
            let over: Vec<PartitionId> = g
                .state
                .offsets
                .iter()
                .filter(|(p, c)| {
                    // A group without a configuration has no hold, but may have got a longer retention after the backup.
                    let is_kept = !has_limit || c.copied || (g.config.is_none() && topics.is_held(p.topic));
                    let idle = g.state.empty_since_ms.filter(|_| !is_kept).map(|t| t.max(c.commit_ms));
                    topics.is_gone(p.topic) || idle.is_some_and(|t| t.saturating_add(keep) <= wall_ms)
                })
                .map(|(p, _)| *p)
                .collect();
            // A transaction or a mirror may have committed beyond a note.
            for p in g.state.notes.keys().copied().collect::<Vec<_>>() {
                let is_over = over.contains(&p) || topics.is_gone(p.topic);
                if g.state.edit_note(p, |note| *note = if is_over { PartitionNote::default() } else { *note })
                {
                    effects.records.push(Record::note(&name, p, &g.state));
                }
            }
            for p in over {
                g.state.offsets.remove(&p);
                effects.records.push(Record::offset(&name, p, None));
            }
            let unused = g.state.empty_since_ms.is_some_and(|t| t.saturating_add(keep) <= wall_ms);
            let awaits_topics = !has_limit && !g.state.history.patterns.is_empty();
            let held = configured || awaits_topics || g.state.declared.claim.is_some();
            if g.state.members.is_empty() && g.state.offsets.is_empty() && unused && !held {
                effects.records.extend(last_records(&name, &g.state));
                self.groups.remove(&name);
            }
        }
        effects
    }

    /// The groups that may be deleted if memory runs out, each with the time of its last use. They are undeclared, set no
    /// retention, and have been without members and commits for the default. `wall_ms` has to be a time that surely has passed.
    pub fn idle_groups(&self, wall_ms: i64) -> impl Iterator<Item = (i64, &GroupName)> {
        let default_ms = i64::try_from(self.settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        self.groups.iter().filter_map(move |(name, Group { state, config, .. })| {
            let mut used_ms = state.empty_since_ms?;
            for (p, committed) in &state.offsets {
                if committed.copied || self.topics.is_held(p.topic) {
                    return None;
                }
                used_ms = used_ms.max(committed.commit_ms);
            }
            let is_kept = state.declared.keeps_offsets()
                || !state.staged.is_empty()
                || config.as_ref().is_some_and(|c| c.is_held() || c.offsets_retention_ms.is_some());
            (!is_kept && used_ms.saturating_add(default_ms) <= wall_ms).then_some((used_ms, name))
        })
    }
}
