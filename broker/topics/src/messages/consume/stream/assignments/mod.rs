//! The partitions of one stream: their assignments, their shares of the window, their commits and their hand-over. A pure state
//! machine.
//!
//! A revoked partition stays [held](Assignments::held) until all progress that the client has reported for it is durable, so its
//! next member repeats nothing that was processed.

mod give_up;
mod isolate;
mod outputs;
#[cfg(test)]
mod random;
mod report;
mod resume;
#[cfg(test)]
mod tests;
mod update;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_broker_base::api::CommittedOutputs;
use tidemill_types::{HandlerFailures, Offset, PartitionId, give_up::GiveUp};
use tokio::time::Instant;

use self::isolate::Isolation;
use super::{
    outputs::Base,
    slot::{Phase, Slot},
};
use crate::messages::consume::positions::Grant;

/// Progress is committed after this time, together with all that has followed it.
const COMMIT_DELAY: Duration = Duration::from_millis(100);
const COMMIT_RETRY: Duration = Duration::from_millis(250);
/// New assignments in one response.
const MAX_ANNOUNCED: usize = 1_000;
/// The window is freed in steps of about this part of it.
const GRAINS: usize = 1_024;
/// The size of the one delivery that a partition gets after a back-off, so that many failing partitions do not fill the window.
const PROBE_BYTES: usize = 64 << 10;

pub(super) struct Assignments {
    /// In bytes.
    window: usize,
    /// `None` without a group, whose stream commits nothing.
    revoke_timeout: Option<Duration>,
    /// The partitions that the stream is to read, with the epochs of their grants.
    granted: BTreeMap<PartitionId, u64>,
    slots: BTreeMap<PartitionId, Slot>,
    /// The partition of each slot, by its id.
    partitions: BTreeMap<u64, PartitionId>,
    last_id: u64,
    /// The bytes of all slots.
    bytes: usize,
    deliveries: u64,
    /// The stream wants to end, so it starts no assignment.
    is_handing_over: bool,
    /// The slots that are [`Phase::New`].
    unannounced: BTreeSet<PartitionId>,
    notices: Notices,
    commit_at: Option<Instant>,
    /// All failures since the member joined.
    failures: Option<HandlerFailures>,
    is_resumable: bool,
    /// `None` without a dead-letter topic.
    pub(super) rule: Option<GiveUp>,
    /// The partitions in which a dead letter is still to be passed.
    skipped: BTreeSet<PartitionId>,
    isolation: Isolation,
    /// Whether updates have outputs.
    pub(super) transforms: bool,
    /// The bytes of the slots' steps.
    output_bytes: usize,
    /// When the latest commit began.
    commit_began: Option<Instant>,
    pub(super) changes: Changes,
}

/// What has happened since the stream's task last reset each flag.
#[derive(Default)]
pub(super) struct Changes {
    /// A partition has become worth fetching.
    pub(super) room: bool,
    /// [`Assignments::held`] may differ.
    pub(super) held: bool,
    /// [`Assignments::report`] may differ.
    pub(super) report: bool,
    /// The client has processed something.
    pub(super) progress: bool,
}

/// What the client has to be told besides records.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Notices {
    /// New assignments, each with its partition, start and end.
    pub(super) assigned: Vec<(u64, PartitionId, Offset, Option<Offset>)>,
    pub(super) committed: BTreeMap<u64, Offset>,
    pub(super) revoked: Vec<u64>,
    pub(super) lost: Vec<u64>,
    pub(super) released: Vec<u64>,
    /// The latest exhausted record of each assignment.
    pub(super) retry: BTreeMap<u64, Offset>,
    /// Why those in `lost` restart, if they do.
    pub(super) loss_reasons: Vec<(u64, String)>,
    pub(super) written: CommittedOutputs,
}

/// The progress of one assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Uncommitted {
    pub(super) assignment: u64,
    pub(super) partition: PartitionId,
    pub(super) offset: Offset,
}

/// What became of an [`Uncommitted`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    Durable,
    /// The member no longer has the partition, or its topic is gone.
    Refused,
    /// Another attempt can succeed.
    Failed,
    /// The outputs do not continue the group's committed offset, so the partition must be read again from there.
    Diverged,
}

impl Assignments {
    pub(super) fn new(window: usize, revoke_timeout: Option<Duration>) -> Self {
        Self {
            window,
            revoke_timeout,
            granted: BTreeMap::new(),
            slots: BTreeMap::new(),
            partitions: BTreeMap::new(),
            last_id: 0,
            bytes: 0,
            deliveries: 0,
            is_handing_over: false,
            unannounced: BTreeSet::new(),
            notices: Notices::default(),
            commit_at: None,
            failures: None,
            is_resumable: false,
            rule: None,
            skipped: BTreeSet::new(),
            isolation: Isolation::Off,
            transforms: false,
            output_bytes: 0,
            commit_began: None,
            changes: Changes::default(),
        }
    }

    /// Applies what the coordinator has assigned. An assignment that is in neither list is lost.
    pub(super) fn assign(&mut self, assigned: &[Grant], revoking: &[Grant], now: Instant) {
        self.granted = assigned.iter().copied().collect();
        let revoking: BTreeSet<Grant> = revoking.iter().copied().collect();
        let lose_at = now + self.revoke_timeout.unwrap_or_default();
        for (partition, epoch) in self.select(|_| true) {
            if revoking.contains(&(partition, epoch)) {
                self.revoke(partition, Some(lose_at));
            } else if self.granted.get(&partition) != Some(&epoch) {
                self.remove(partition);
            }
        }
        self.changes.held = true;
    }

    /// The member has to join again, so nothing carries over.
    pub(super) fn leave(&mut self, now: Instant) {
        self.assign(&[], &[], now);
        self.changes.report |= self.failures.take().is_some();
    }

    /// While it is on, every assignment is revoked and none starts. Such a revocation has no timeout, because nobody waits for it.
    pub(super) fn hand_over(&mut self, is_on: bool) {
        let was_on = std::mem::replace(&mut self.is_handing_over, is_on);
        if is_on && !was_on {
            for (partition, _) in self.select(|_| true) {
                self.revoke(partition, None);
            }
        }
    }

    /// Whether every assignment has ended, and the client needs to present none to its next stream.
    pub(super) fn is_handed_over(&self) -> bool {
        self.slots.is_empty() && self.notices.released.is_empty()
    }

    /// Ends the revoked assignments whose time has run out, and likewise an isolation.
    pub(super) fn expire(&mut self, now: Instant) {
        self.end_isolation(now);
        self.end_delays(now);
        for (partition, _) in self.select(|slot| matches!(slot.phase, Phase::Revoked(Some(at)) if at <= now))
        {
            self.notices.lost.extend(self.slots.get(&partition).map(|slot| slot.id));
            self.end(partition, now);
        }
    }

    fn select(&self, is_chosen: impl Fn(&Slot) -> bool) -> Vec<Grant> {
        self.slots.iter().filter(|(_, slot)| is_chosen(slot)).map(|(id, slot)| (*id, slot.epoch)).collect()
    }

    fn revoke(&mut self, partition: PartitionId, lose_at: Option<Instant>) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        match slot.phase {
            Phase::New => self.remove(partition),
            Phase::Active => {
                slot.phase = Phase::Revoked(lose_at);
                self.notices.revoked.push(slot.id);
            }
            Phase::Revoked(earlier) => slot.phase = Phase::Revoked(earlier.or(lose_at)),
            Phase::Ending => {}
        }
    }

    /// Ends an assignment for the client, and commits the rest of its progress.
    fn end(&mut self, partition: PartitionId, now: Instant) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        self.bytes -= slot.bytes();
        slot.free();
        slot.phase = Phase::Ending;
        if slot.is_uncommitted() {
            self.commit_by(now);
        } else {
            self.remove(partition);
        }
    }

    fn remove(&mut self, partition: PartitionId) {
        let Some(slot) = self.slots.remove(&partition) else { return };
        self.partitions.remove(&slot.id);
        self.unannounced.remove(&partition);
        self.bytes -= slot.bytes();
        self.output_bytes -= slot.outputs.steps.iter().map(|step| step.bytes).sum::<usize>();
        if matches!(slot.phase, Phase::Active | Phase::Revoked(_)) {
            self.notices.lost.push(slot.id);
        } else if slot.phase == Phase::Ending && self.is_resumable {
            self.notices.released.push(slot.id);
        }
        self.changes.held = true;
        self.changes.report |= slot.failures.is_some() || slot.hold.is_some();
    }

    /// The partitions that must not move to another member.
    pub(super) fn held(&self) -> BTreeSet<PartitionId> {
        self.granted.keys().chain(self.slots.keys()).copied().collect()
    }

    /// The grants that need a start offset.
    pub(super) fn unstarted(&self) -> Vec<Grant> {
        self.granted.iter().map(|(id, epoch)| (*id, *epoch)).filter(|grant| self.can_start(*grant)).collect()
    }

    fn can_start(&self, (partition, epoch): Grant) -> bool {
        !self.is_handing_over
            && self.granted.get(&partition) == Some(&epoch)
            && !self.slots.contains_key(&partition)
    }

    /// Begins an assignment, unless the grant has ended while its offsets were looked up.
    pub(super) fn start(&mut self, grant: Grant, offset: Offset, end: Option<Offset>) {
        if self.can_start(grant) {
            self.last_id += 1;
            let mut slot = Slot::new(self.last_id, grant.1, offset, end);
            if self.transforms {
                slot.outputs.base = Base::Started;
            }
            self.slots.insert(grant.0, slot);
            self.partitions.insert(self.last_id, grant.0);
            self.unannounced.insert(grant.0);
        }
    }

    /// Takes the notices for the next response. The assignments in it can get deliveries from then on.
    pub(super) fn take_notices(&mut self) -> Notices {
        let mut notices = std::mem::take(&mut self.notices);
        // The client applies `lost` last, and must know of it before the partition is assigned again.
        while notices.lost.is_empty()
            && notices.assigned.len() < MAX_ANNOUNCED
            && let Some(partition) = self.unannounced.pop_first()
            && let Some(slot) = self.slots.get_mut(&partition)
        {
            slot.phase = Phase::Active;
            notices.assigned.push((slot.id, partition, slot.next, slot.end));
            self.changes.room = true;
        }
        notices
    }

    pub(super) fn slot(&self, partition: PartitionId) -> Option<&Slot> {
        self.slots.get(&partition)
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = (PartitionId, &Slot)> {
        self.slots.iter().map(|(partition, slot)| (*partition, slot))
    }

    /// Whether every granted partition is delivered up to its end.
    pub(super) fn is_complete(&self) -> bool {
        self.slots.len() == self.granted.len()
            && self.slots.values().all(|slot| slot.phase == Phase::Active && slot.is_at_end())
    }

    /// The bytes that the window has left.
    pub(super) fn free_bytes(&self) -> usize {
        self.window.saturating_sub(self.bytes)
    }

    /// What one partition may hold of the window.
    fn share(&self) -> usize {
        self.window / 4
    }

    /// Whether a slot has room for a fetch. That takes a quarter of its share, so that a slow client causes few small fetches.
    pub(super) fn wants_fetch(&self, slot: &Slot) -> bool {
        slot.takes(self.share() - self.share() / 4)
    }

    /// How many bytes a partition may get at `offset`: 0 while the window is full or a record is isolated, and `None` if the partition itself takes none.
    pub(super) fn room(&self, partition: PartitionId, offset: Offset) -> Option<usize> {
        let slot =
            self.slots.get(&partition).filter(|slot| slot.next == offset && slot.takes(self.share()))?;
        if self.awaits_isolated() {
            return Some(0);
        }
        let room = self.free_bytes().min(self.share() - slot.bytes());
        Some(if slot.is_probing { room.min(PROBE_BYTES) } else { room })
    }

    /// Moves a partition to `next`. Each of `items` occupies its bytes until everything before its offset is processed.
    pub(super) fn deliver(&mut self, partition: PartitionId, next: Offset, items: &[(Offset, usize)]) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        for &(end, bytes) in items {
            slot.occupy(end, bytes, self.window / GRAINS);
            self.bytes += bytes;
        }
        self.deliveries += 1;
        (slot.next, slot.delivered, slot.served) = (next, slot.delivered.max(next), self.deliveries);
    }

    pub(super) fn set_behind(&mut self, partition: PartitionId, is_behind: bool) {
        if let Some(slot) = self.slots.get_mut(&partition) {
            slot.is_behind = is_behind;
        }
    }

    /// Makes a commit due at `at`, or earlier.
    pub(super) fn commit_by(&mut self, at: Instant) {
        if self.revoke_timeout.is_some() {
            self.commit_at = Some(self.commit_at.map_or(at, |earlier| earlier.min(at)));
        }
    }

    pub(super) fn commit_at(&self) -> Option<Instant> {
        self.commit_at
    }

    /// What to commit now, if a commit is due. The caller must report each outcome before it calls this again.
    pub(super) fn take_commit(&mut self, now: Instant) -> Vec<Uncommitted> {
        if self.commit_at.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        self.commit_began = Some(now);
        self.uncommitted()
    }

    pub(super) fn uncommitted(&self) -> Vec<Uncommitted> {
        let changed = self.slots().filter(|(_, slot)| slot.is_uncommitted());
        changed
            .map(|(partition, slot)| Uncommitted { assignment: slot.id, partition, offset: slot.processed })
            .collect()
    }

    pub(super) fn committed(&mut self, commit: Uncommitted, outcome: CommitOutcome, now: Instant) {
        let slot = self.slots.get_mut(&commit.partition).filter(|slot| slot.id == commit.assignment);
        // A seek or a restart during the commit has made another one due.
        let Some(slot) = slot.filter(|slot| commit.offset <= slot.processed) else { return };
        match (outcome, slot.phase == Phase::Ending) {
            (CommitOutcome::Durable, _) => {
                slot.committed = commit.offset;
                self.output_bytes -= slot.outputs.confirm(commit.offset, &mut self.notices.written);
                match slot.phase {
                    Phase::Active | Phase::Revoked(_) => {
                        self.notices.committed.insert(slot.id, commit.offset);
                    }
                    Phase::Ending if commit.offset == slot.processed => self.remove(commit.partition),
                    // The rest was reported during this commit, which has made another one due.
                    Phase::Ending | Phase::New => {}
                }
            }
            (CommitOutcome::Refused, true) => self.remove(commit.partition),
            (CommitOutcome::Diverged, _) => self.diverge(commit.partition),
            // Only the coordinator's next assignment ends a partition that is being read, because a topic can be restored.
            (CommitOutcome::Refused | CommitOutcome::Failed, _) => self.commit_by(now + COMMIT_RETRY),
        }
    }
}
