//! Moving committed offsets from outside.

use tidemill_types::{GroupName, PartitionId};

use crate::{
    Coordinator, Effects, Group, GroupError, MAX_RESETS, MemberId, Now, Outcome, PartitionNote, Reset,
    ResetDone, ResetOutcome, log::Record, settle,
};

/// Longest id of a declared reset, and longest text of where it goes, bytes.
const MAX_TEXT: usize = 249;

impl Coordinator {
    /// Moves and forgets committed offsets. All of it is one operation: a declared reset is remembered in the very entry that
    /// moves the offsets, so that no crash makes it happen twice, or not at all and remembered.
    ///
    /// # Errors
    /// In the outcome: `NotEmpty`, `TooMany`, `Invalid`, `Mode`.
    pub fn reset(&mut self, r: Reset, now: Now) -> Outcome<ResetOutcome> {
        if let Some((id, _)) = &r.once
            && self.reset_done(&r.group, id)
        {
            return Outcome { effects: Effects::default(), answer: Ok(ResetOutcome::Already) };
        }
        if let Err(e) = self.check_reset(&r) {
            return Outcome::refused(e);
        }
        let name = r.group;
        let mut effects = self.edit(&name, now, |g, dirty| {
            // The idle members of a paused group stay.
            let all: Vec<MemberId> = if g.is_paused() {
                g.busy_members().cloned().collect()
            } else {
                g.state.members.keys().cloned().collect()
            };
            for id in &all {
                settle::remove(g, id, dirty);
            }
            g.crashes.clear();
        });
        let (g, topics) = self.group_to_write(&name, &r.set, now, &mut effects.records);
        let moved: Vec<PartitionId> = r.set.iter().map(|(p, _)| *p).chain(r.forget.iter().copied()).collect();
        for (p, mut c) in r.set {
            c.commit_ms = now.wall_ms;
            // Both regions may share a manifest, and the source has carried its reset out as well.
            c.copied |= r.once.is_some() && topics.is_mirrored(p.topic);
            effects.records.push(Record::offset(&name, p, Some(&c)));
            g.state.offsets.insert(p, c);
        }
        effects.records.extend(forgotten(g, &name, &r.forget));
        for p in moved {
            // A record that is read again gets its full time.
            let has_offset = g.state.offsets.contains_key(&p);
            let clear = |note: &mut PartitionNote| {
                *note = PartitionNote {
                    failing: None,
                    redriven_until: note.redriven_until.filter(|_| has_offset),
                };
            };
            if g.state.edit_note(p, clear) {
                effects.records.push(Record::note(&name, p, &g.state));
            }
        }
        if let Some((id, to)) = r.once {
            let resets = &mut g.state.declared.resets;
            resets.push(ResetDone { id, to, at_ms: now.wall_ms });
            let over = resets.len().saturating_sub(MAX_RESETS);
            resets.drain(..over);
            effects.records.push(Record::declared(&name, &g.state.declared));
        }
        Outcome { effects, answer: Ok(ResetOutcome::Done) }
    }

    /// Whether a declared reset was carried out.
    #[must_use]
    pub fn reset_done(&self, group: &GroupName, id: &str) -> bool {
        self.groups.get(group).is_some_and(|g| g.state.declared.resets.iter().any(|r| r.id == id))
    }

    fn check_reset(&self, r: &Reset) -> Result<(), GroupError> {
        self.check_mode(&r.group)?;
        if self.is_unstable(&r.group, None) {
            return Err(GroupError::Unstable);
        }
        if let Some((id, to)) = &r.once {
            for (field, text) in [("id", id), ("to", to)] {
                if !(1..=MAX_TEXT).contains(&text.len()) {
                    return Err(GroupError::invalid(field, format!("1 to {MAX_TEXT} bytes")));
                }
            }
        }
        let max = self.settings.max_metadata;
        for (_, c) in &r.set {
            if c.offset < 0 {
                return Err(GroupError::invalid("offset", "0 or above"));
            }
            if c.metadata.len() > max {
                return Err(GroupError::invalid("metadata", format!("at most {max} bytes")));
            }
        }
        if let Some(g) = self.groups.get(&r.group).filter(|_| !r.evict) {
            g.check_idle()?;
        }
        self.check_room(&r.group)
    }
}

fn forgotten(g: &mut Group, name: &GroupName, partitions: &[PartitionId]) -> Vec<Record> {
    let known = partitions.iter().filter(|p| g.state.offsets.remove(p).is_some());
    known.map(|p| Record::offset(name, *p, None)).collect()
}
