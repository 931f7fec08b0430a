//! A topic that gains partitions while one publisher writes numbered records with one key (docs/protocol/growth.md). The quorum, the
//! owners and the readers decide with the real [`Growths`], and each of them can have an old version of it.
//!
//! | invariant | |
//! | --- | --- |
//! | O | the records are handled in order, and only a group whose member has crashed repeats any |
//! | E | no record is stored twice |
//! | L | once nothing can happen any more, every record is written and the newest was handled last |

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use tidemill_types::{
    Offset,
    growth::{Admission, Growths},
};

use crate::{explore::Model, hash::Print};

/// A rule that can be switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrowthRule {
    /// P1: an owner refuses a lower count.
    RefuseOutdated,
    /// P1: an owner looks for a duplicate before it refuses a write.
    ConfirmDuplicates,
    /// P2: a mark follows all accepted writes.
    MarkAfterWrites,
    /// P3: an owner waits for all marks, and not only for its own.
    AwaitAllMarks,
    /// P4: a publisher resolves its writes before it raises its count.
    ResolveOlderWrites,
    /// P5: a reader stops at the marks.
    HoldAtMarks,
    /// P5: a reader that moves back has not passed the marks any more.
    EvaluateAgain,
    /// P5: a member reports that nothing deliverable precedes a mark.
    ReportProgress,
    /// P6: a reader discards a response that names an unknown growth.
    DiscardUnknownGrowth,
}

/// What is explored.
#[derive(Clone, Debug)]
pub struct GrowthModel {
    /// The topic's partition counts, in turn.
    pub counts: &'static [u32],
    /// The hash of the key.
    pub hash: u32,
    /// The records that the publisher writes.
    pub records: u8,
    /// How many of the first ones form a transaction. Others follow it.
    pub transactional: u8,
    /// The most writes in flight.
    pub window: usize,
    /// Responses that are lost, so that their requests are repeated.
    pub losses: u8,
    /// The members of the group, or 0 for one reader without a group.
    pub members: usize,
    /// How often a member crashes, or a reader without a group returns to the start.
    pub restarts: u8,
    /// The rule that is switched off.
    pub without: Option<GrowthRule>,
}

/// A step. A `u32` is a partition's index unless it is called a count, and a `usize` is a reader.
#[derive(Clone, Copy, Debug)]
pub enum GrowthStep {
    /// The quorum raises the count.
    Grow,
    /// The next record is routed over this count, by a broker whose metadata can be older than that of the previous one.
    Send(u32),
    /// The refused writes are routed over this count.
    RouteAgain(u32),
    /// The transaction is committed, or else aborted.
    End(bool),
    /// The owner sees the next change of the metadata.
    OwnerLearns(u32),
    /// The oldest write on its way to a partition arrives.
    Arrive(u32),
    /// The log becomes durable, and its writes are confirmed.
    Sync(u32),
    /// The log becomes durable, but the response is lost, and the request starts again with its original count.
    SyncUnconfirmed(u32),
    /// The owner stores its mark.
    StoreMark(u32),
    /// The transaction's marker is appended.
    AppendMarker(u32),
    /// The partition's reader passes its next offset, and handles the record there.
    Read(u32),
    /// A reader sees the latest metadata.
    ReaderLearns(usize),
    /// A member commits the records that it has handled, which never covers a marker after them.
    Commit(usize),
    /// A reader finds out which growths are passed. A member also reports how far it has come.
    Check(usize),
    /// A reader starts again at the committed offsets.
    Restart(usize),
}

#[derive(Clone, Debug, Default)]
struct Version(Arc<Growths>);

impl Hash for Version {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.0.len().hash(state);
        for growth in &self.0.0 {
            (growth.from, growth.to, &growth.marks).hash(state);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Sent,
    Accepted,
    Refused,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Write {
    record: u8,
    original_count: u32,
    count: u32,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Entry {
    /// Its number and its count, which stands for the producer id.
    Record(u8, u32),
    Marker,
}

#[derive(Clone, Debug, Default, Hash)]
struct Partition {
    /// The version of the metadata that its owner has.
    version: usize,
    log: Vec<Entry>,
    durable: usize,
    /// Where its reader continues.
    next: usize,
    /// The offset after the last record that was handled.
    handled: usize,
    committed: usize,
    reported: usize,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct Reader {
    version: usize,
    passed: u32,
}

/// A state of [`GrowthModel`].
#[derive(Clone, Debug, Default, Hash)]
pub struct GrowthState {
    /// Every version of the metadata, oldest first.
    versions: Vec<Version>,
    /// The index of the topic's count in the model's.
    grown: usize,
    partitions: Vec<Partition>,
    writes: Vec<Write>,
    sent: u8,
    losses: u8,
    is_committed: Option<bool>,
    readers: Vec<Reader>,
    restarts: u8,
    /// The number after that of the record that was handled last.
    expected: u8,
    fault: Option<&'static str>,
}

fn offset(index: usize) -> Offset {
    Offset(index as i64)
}

impl GrowthState {
    fn growths(&self, version: usize) -> &Growths {
        &self.versions[version].0
    }

    fn latest(&self) -> &Growths {
        self.growths(self.versions.len() - 1)
    }

    fn change_metadata(&mut self, change: impl FnOnce(&mut Growths)) {
        let mut growths = self.latest().clone();
        change(&mut growths);
        self.versions.push(Version(Arc::new(growths)));
    }
}

impl GrowthModel {
    fn has(&self, rule: GrowthRule) -> bool {
        self.without != Some(rule)
    }

    /// Readers take the partitions in turn.
    fn reader_of(&self, index: usize) -> usize {
        index % self.members.max(1)
    }

    fn is_routed_to(&self, write: &Write, index: u32) -> bool {
        self.hash % write.count == index
    }

    /// The offset of the transaction's first record in a partition that does not have its marker yet.
    fn open_from(&self, partition: &Partition) -> Option<usize> {
        if partition.log.contains(&Entry::Marker) {
            return None;
        }
        partition.log.iter().position(|entry| matches!(entry, Entry::Record(n, _) if *n < self.transactional))
    }

    /// The next write that reaches a partition, and its owner's decision. A write that is early stays on its way.
    fn arrival(&self, s: &GrowthState, index: u32) -> Option<(usize, Admission)> {
        let at = s.writes.iter().position(|w| w.phase == Phase::Sent && self.is_routed_to(w, index))?;
        let (count, growths) = (s.writes[at].count, s.growths(s.partitions[index as usize].version));
        let known = growths.count().max(self.counts[0]);
        let lacks_own_mark = growths.pending().is_some_and(|g| g.marks.get(index as usize) == Some(&None));
        match growths.admit(count, known) {
            Admission::Early if self.has(GrowthRule::AwaitAllMarks) || count > known || lacks_own_mark => {
                None
            }
            Admission::Outdated if self.has(GrowthRule::RefuseOutdated) => Some((at, Admission::Outdated)),
            _ => Some((at, Admission::Accept)),
        }
    }

    fn arrive(&self, s: &mut GrowthState, index: u32) {
        let Some((at, admission)) = self.arrival(s, index) else { return };
        let Write { record, count, .. } = s.writes[at];
        let is_outdated = admission == Admission::Outdated;
        if s.partitions[index as usize].log.contains(&Entry::Record(record, count))
            && (!is_outdated || self.has(GrowthRule::ConfirmDuplicates))
        {
            s.writes.remove(at);
        } else if is_outdated {
            s.writes[at].phase = Phase::Refused;
        } else {
            let mut stored = s.partitions.iter().flat_map(|partition| &partition.log);
            if stored.any(|entry| matches!(entry, Entry::Record(n, _) if *n == record)) {
                s.fault = Some("E: a record is stored twice");
            }
            s.writes[at].phase = Phase::Accepted;
            s.partitions[index as usize].log.push(Entry::Record(record, count));
        }
    }

    fn may_read(&self, s: &GrowthState, index: u32) -> bool {
        let (partition, reader) = (&s.partitions[index as usize], s.readers[self.reader_of(index as usize)]);
        let growths = s.growths(reader.version);
        let is_unknown = s.growths(partition.version).count() > growths.count();
        let is_held = growths.limit(reader.passed, index).is_some_and(|end| offset(partition.next) >= end);
        let is_stopped = (is_unknown && self.has(GrowthRule::DiscardUnknownGrowth))
            || (is_held && self.has(GrowthRule::HoldAtMarks));
        let stable = self.open_from(partition).map_or(partition.durable, |open| open.min(partition.durable));
        partition.next < stable && !is_stopped
    }

    fn read(&self, s: &mut GrowthState, index: u32) {
        let first = if s.is_committed == Some(false) { self.transactional } else { 0 };
        let partition = &mut s.partitions[index as usize];
        let entry = partition.log[partition.next];
        partition.next += 1;
        if let Entry::Record(record, _) = entry
            && record >= first
        {
            partition.handled = partition.next;
            let (expected, may_repeat) = (s.expected.max(first), self.members > 0 && s.restarts > 0);
            if record > expected || (record < expected && !may_repeat) {
                s.fault = Some("O: a record is handled out of order");
            }
            s.expected = record + 1;
        }
    }

    /// What a partition's member reports when it checks the marks.
    fn report(&self, partition: &Partition) -> usize {
        let is_finished = partition.committed == partition.handled && self.has(GrowthRule::ReportProgress);
        if is_finished { partition.next } else { partition.committed }
    }

    /// The count up to which a reader finds the growths passed.
    fn passed(&self, s: &GrowthState, reader: usize) -> u32 {
        if self.members == 0 {
            let growths = s.growths(s.readers[reader].version);
            return growths.passed(None, |index, mark| offset(s.partitions[index as usize].next) >= mark);
        }
        s.latest().passed(None, |index, mark| {
            let partition = &s.partitions[index as usize];
            let is_own = self.reader_of(index as usize) == reader;
            let reported = if is_own { self.report(partition) } else { partition.reported };
            offset(reported.max(partition.committed)) >= mark
        })
    }

    fn publisher_steps(&self, s: &GrowthState, out: &mut Vec<GrowthStep>) {
        let must_end = self.transactional > 0 && s.sent == self.transactional && s.is_committed.is_none();
        if must_end && s.writes.is_empty() {
            out.extend([GrowthStep::End(true), GrowthStep::End(false)]);
        }
        let may_send = !must_end && s.sent < self.records && s.writes.len() < self.window;
        let refused = s.writes.first().map(|write| write.count).filter(|count| {
            s.writes.iter().all(|write| write.count != *count || write.phase == Phase::Refused)
        });
        for &count in &self.counts[..=s.grown] {
            let may_precede = |w: &Write| {
                w.count == count || (w.count < count && !self.has(GrowthRule::ResolveOlderWrites))
            };
            if may_send && s.writes.iter().all(may_precede) {
                out.push(GrowthStep::Send(count));
            }
            if refused.is_some_and(|old| s.versions.iter().any(|v| v.0.next_count(old) == Some(count))) {
                out.push(GrowthStep::RouteAgain(count));
            }
        }
    }

    fn partition_steps(&self, s: &GrowthState, index: u32, out: &mut Vec<GrowthStep>) {
        let partition = &s.partitions[index as usize];
        let is_durable = partition.durable == partition.log.len();
        let lacks_mark = s.latest().pending().is_some_and(|growth| {
            s.growths(partition.version).pending().is_some_and(|known| known.from == growth.from)
                && growth.marks.get(index as usize) == Some(&None)
        });
        let lacks_marker = s.is_committed.is_some() && self.open_from(partition).is_some();
        let steps = [
            (GrowthStep::OwnerLearns(index), partition.version + 1 < s.versions.len()),
            (GrowthStep::Arrive(index), self.arrival(s, index).is_some()),
            (GrowthStep::Sync(index), !is_durable),
            (
                GrowthStep::SyncUnconfirmed(index),
                !is_durable && s.losses < self.losses && s.writes.len() == 1,
            ),
            (
                GrowthStep::StoreMark(index),
                lacks_mark && (is_durable || !self.has(GrowthRule::MarkAfterWrites)),
            ),
            (GrowthStep::AppendMarker(index), lacks_marker && is_durable),
            (GrowthStep::Read(index), self.may_read(s, index)),
        ];
        out.extend(steps.into_iter().filter_map(|(step, is_possible)| is_possible.then_some(step)));
    }

    fn reader_steps(&self, s: &GrowthState, reader: usize, out: &mut Vec<GrowthStep>) {
        let Reader { version, passed } = s.readers[reader];
        let own = || s.partitions.iter().skip(reader).step_by(s.readers.len());
        let is_member = self.members > 0;
        let has_news =
            self.passed(s, reader) != passed || (is_member && own().any(|p| self.report(p) != p.reported));
        let steps = [
            (GrowthStep::ReaderLearns(reader), version + 1 < s.versions.len()),
            (GrowthStep::Commit(reader), is_member && own().any(|p| p.committed != p.handled)),
            (GrowthStep::Check(reader), s.growths(version).count() > 0 && has_news),
            (GrowthStep::Restart(reader), s.restarts < self.restarts),
        ];
        out.extend(steps.into_iter().filter_map(|(step, is_possible)| is_possible.then_some(step)));
    }

    fn for_own(&self, s: &mut GrowthState, reader: usize, change: impl FnMut(&mut Partition)) {
        s.partitions.iter_mut().skip(reader).step_by(self.members.max(1)).for_each(change);
    }
}

impl Model for GrowthModel {
    type State = GrowthState;
    type Action = GrowthStep;

    fn initial(&self) -> GrowthState {
        GrowthState {
            versions: vec![Version::default()],
            partitions: vec![Partition::default(); self.counts[0] as usize],
            readers: vec![Reader::default(); self.members.max(1)],
            ..GrowthState::default()
        }
    }

    fn actions(&self, s: &GrowthState, out: &mut Vec<GrowthStep>) {
        if s.grown + 1 < self.counts.len() {
            out.push(GrowthStep::Grow);
        }
        self.publisher_steps(s, out);
        (0..self.counts[s.grown]).for_each(|index| self.partition_steps(s, index, out));
        (0..s.readers.len()).for_each(|reader| self.reader_steps(s, reader, out));
    }

    fn apply(&self, state: &GrowthState, step: GrowthStep) -> GrowthState {
        let mut s = state.clone();
        match step {
            GrowthStep::Grow => {
                let (from, to) = (self.counts[s.grown], self.counts[s.grown + 1]);
                s.grown += 1;
                s.partitions
                    .resize(to as usize, Partition { version: state.versions.len(), ..Partition::default() });
                s.change_metadata(|growths| growths.grow(from, to));
            }
            GrowthStep::Send(count) => {
                s.writes.push(Write { record: s.sent, original_count: count, count, phase: Phase::Sent });
                s.sent += 1;
            }
            GrowthStep::RouteAgain(count) => {
                for write in s.writes.iter_mut().filter(|write| write.count == state.writes[0].count) {
                    *write = Write { count, phase: Phase::Sent, ..*write };
                }
            }
            GrowthStep::End(is_committed) => s.is_committed = Some(is_committed),
            GrowthStep::OwnerLearns(index) => s.partitions[index as usize].version += 1,
            GrowthStep::Arrive(index) => self.arrive(&mut s, index),
            GrowthStep::Sync(index) => {
                let partition = &mut s.partitions[index as usize];
                partition.durable = partition.log.len();
                s.writes.retain(|write| write.phase != Phase::Accepted || !self.is_routed_to(write, index));
            }
            GrowthStep::SyncUnconfirmed(index) => {
                let partition = &mut s.partitions[index as usize];
                partition.durable = partition.log.len();
                s.losses += 1;
                s.writes[0] = Write { count: s.writes[0].original_count, phase: Phase::Sent, ..s.writes[0] };
            }
            GrowthStep::StoreMark(index) => {
                let partition = &state.partitions[index as usize];
                if let Some(growth) = state.growths(partition.version).pending() {
                    s.change_metadata(|growths| growths.store(growth.from, index, offset(partition.durable)));
                }
            }
            GrowthStep::AppendMarker(index) => {
                let partition = &mut s.partitions[index as usize];
                partition.log.push(Entry::Marker);
                partition.durable += 1;
            }
            GrowthStep::Read(index) => self.read(&mut s, index),
            GrowthStep::ReaderLearns(reader) => s.readers[reader].version = state.versions.len() - 1,
            GrowthStep::Commit(reader) => self.for_own(&mut s, reader, |p| p.committed = p.handled),
            GrowthStep::Check(reader) => {
                s.readers[reader].passed = self.passed(state, reader);
                if self.members > 0 {
                    self.for_own(&mut s, reader, |p| p.reported = self.report(p));
                }
            }
            GrowthStep::Restart(reader) => {
                s.restarts += 1;
                self.for_own(&mut s, reader, |p| {
                    p.next = p.committed;
                    p.handled = p.committed;
                });
                if self.has(GrowthRule::EvaluateAgain) {
                    s.readers[reader].passed = 0;
                }
                if self.members == 0 {
                    s.expected = 0;
                }
            }
        }
        s
    }

    fn fingerprint(&self, s: &GrowthState) -> u128 {
        Print::of(s)
    }

    fn violated(&self, s: &GrowthState) -> Option<String> {
        if let Some(fault) = s.fault {
            return Some(fault.to_owned());
        }
        let mut steps = Vec::new();
        self.actions(s, &mut steps);
        let is_finished = s.writes.is_empty() && s.expected == self.records;
        (steps.is_empty() && !is_finished).then(|| "L: the newest record is not handled last".to_owned())
    }

    fn describe(&self, _: &GrowthState, step: GrowthStep) -> String {
        format!("{step:?}")
    }
}
