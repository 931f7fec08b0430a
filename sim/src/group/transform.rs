//! A transform whose client resumes or is replaced, with the real group coordinator. The brokers of its earlier streams live on, and
//! any transaction can take longer than its stream waits. The transaction model shows that a transaction is atomic, so it is here.
//!
//! | invariant | |
//! | --- | --- |
//! | E | no input has its output committed twice |
//! | L | the inputs before the committed offset have their outputs |

use std::ops::Range;

use tidemill_group::{Commit, Committed, Coordinator, Enrolment, Leave, ResumeKey};
use tidemill_transaction::{Continuation, Finished};

use super::{
    resumption::{P, coordinator, join, member},
    world::{NOW, group},
};
use crate::{explore::Model, hash::Print};

/// What is explored. Each number is how often something can happen in all.
#[derive(Clone, Debug)]
pub struct TransformModel {
    /// Calls of the transformation.
    pub calls: u8,
    /// Streams that resume the member.
    pub resumptions: u8,
    /// Members that take the partition over.
    pub replacements: u8,
    /// Transactions.
    pub transactions: u8,
    /// Whether a stream waits while a transaction has staged an offset.
    pub offsets_are_stable: bool,
    /// The group coordinator's rules.
    pub group_rules: tidemill_group::Rules,
    /// The rules of transactions.
    pub rules: tidemill_transaction::Rules,
}

/// A step. A number names a stream or a transaction.
#[derive(Clone, Copy, Debug)]
pub enum TransformStep {
    /// The client finishes an input, and its stream gets the output.
    Call,
    /// The client resumes on a new stream. With `true`, it has finished an input whose output the previous stream never got.
    Resume(bool),
    /// The member is removed, and another joins.
    Replace,
    /// The client's stream starts the partition at the committed offset.
    Start,
    /// A stream reads the committed offset, and begins a transaction if it has anything to commit.
    Begin(usize),
    /// A transaction's offset reaches the group's coordinator.
    Stage(usize),
    /// A transaction is committed, or else aborted.
    Decide(usize, bool),
    /// A transaction's marker reaches the group's coordinator.
    Mark(usize),
    /// A stream stops waiting for its transaction, with or without its outcome.
    Finish(usize, bool),
}

#[derive(Clone, Debug)]
struct Stream {
    /// The member's key, from which its id is made.
    key: u64,
    epoch: u64,
    finished: Option<Finished>,
    /// The transaction that it waits for.
    running: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Begun,
    /// Its stream has seen the offset staged, and has asked for the commit.
    Committing,
    /// Its stream will never ask for the commit.
    Abandoned,
    Decided(bool),
    Marked(bool),
}

#[derive(Clone, Debug)]
struct Transaction {
    stream: usize,
    outputs: Vec<Range<i64>>,
    offset: i64,
    phase: Phase,
}

/// A state of the model.
#[derive(Clone, Debug)]
pub struct TransformState {
    coordinator: Coordinator,
    left: TransformModel,
    /// The client's stream is the last.
    streams: Vec<Stream>,
    transactions: Vec<Transaction>,
}

fn producer_id(transaction: usize) -> i64 {
    i64::try_from(transaction).unwrap_or(i64::MAX)
}

impl TransformState {
    fn committed(&self) -> Option<i64> {
        self.coordinator.group(&group())?.offsets.get(&P).map(|committed| committed.offset)
    }

    fn can_read_offset(&self) -> bool {
        !self.left.offsets_are_stable || !self.coordinator.is_unstable(&group(), Some(P))
    }

    fn open(&mut self, key: ResumeKey, finished: Option<Finished>) {
        let request = join(member(key.get()), self.streams.len() as u64 + 1, Some(key));
        if let Ok(assignment) = self.coordinator.join(request, NOW).answer {
            self.streams.push(Stream { key: key.get(), epoch: assignment.epoch, finished, running: None });
        }
    }

    fn begin(&mut self, n: usize) {
        let committed = self.committed();
        let stream = &mut self.streams[n];
        let Some(finished) = &stream.finished else { return };
        let offset = finished.offsets.end;
        match finished.continuation(committed, self.left.rules) {
            Continuation::Committed => stream.confirm(offset),
            Continuation::Restart => stream.finished = None,
            Continuation::WriteFrom(first) => {
                self.left.transactions -= 1;
                let outputs = finished.steps[first..].to_vec();
                stream.running = Some(self.transactions.len());
                self.transactions.push(Transaction { stream: n, outputs, offset, phase: Phase::Begun });
            }
        }
    }

    fn stage(&mut self, n: usize) {
        let Transaction { stream, offset, .. } = self.transactions[n];
        let Stream { key, epoch, running, .. } = self.streams[stream];
        let offsets = vec![(P, Committed { offset, ..Committed::default() })];
        let commit = Commit { group: group(), member: Some((member(key), epoch)), number: 0, offsets };
        let producer_id = producer_id(n);
        let is_staged = self.coordinator.guard_staging(&commit, producer_id).is_ok_and(|guard| {
            let enrolment =
                Enrolment { producer_id, producer_epoch: 0, number: 1, guard, member_optional: false };
            self.coordinator.stage(commit, enrolment, NOW).answer == Ok(true)
        });
        let goes_on = is_staged && running == Some(n);
        self.transactions[n].phase = if goes_on { Phase::Committing } else { Phase::Abandoned };
    }
}

impl Stream {
    fn confirm(&mut self, offset: i64) {
        if let Some(finished) = &mut self.finished {
            finished.offsets.start = offset;
            finished.is_first = false;
            finished.steps.retain(|step| step.end > offset);
        }
    }
}

impl Transaction {
    fn is_committed(&self) -> bool {
        matches!(self.phase, Phase::Decided(true) | Phase::Marked(true))
    }
}

impl Model for TransformModel {
    type State = TransformState;
    type Action = TransformStep;

    fn initial(&self) -> TransformState {
        let coordinator = coordinator(self.group_rules, None);
        let mut state =
            TransformState { coordinator, left: self.clone(), streams: Vec::new(), transactions: Vec::new() };
        state.open(ResumeKey::New(1), None);
        state
    }

    fn actions(&self, state: &TransformState, out: &mut Vec<TransformStep>) {
        use TransformStep as Step;
        let left = &state.left;
        let has_slot = state.streams.last().is_some_and(|stream| stream.finished.is_some());
        out.extend((has_slot && left.calls > 0).then_some(Step::Call));
        out.extend((left.resumptions > 0).then_some(Step::Resume(false)));
        out.extend((left.resumptions > 0 && has_slot && left.calls > 0).then_some(Step::Resume(true)));
        out.extend((left.replacements > 0).then_some(Step::Replace));
        out.extend((!has_slot && state.can_read_offset()).then_some(Step::Start));
        for (n, stream) in state.streams.iter().enumerate() {
            if let Some(running) = stream.running {
                out.push(Step::Finish(n, false));
                out.extend(state.transactions[running].is_committed().then_some(Step::Finish(n, true)));
            } else if stream.finished.is_some() && left.transactions > 0 && state.can_read_offset() {
                out.push(Step::Begin(n));
            }
        }
        for (n, transaction) in state.transactions.iter().enumerate() {
            match transaction.phase {
                Phase::Begun => out.push(Step::Stage(n)),
                Phase::Committing => out.extend([Step::Decide(n, true), Step::Decide(n, false)]),
                Phase::Abandoned => out.push(Step::Decide(n, false)),
                Phase::Decided(_) => out.push(Step::Mark(n)),
                Phase::Marked(_) => {}
            }
        }
    }

    fn apply(&self, state: &TransformState, step: TransformStep) -> TransformState {
        let (mut state, current) = (state.clone(), state.streams.len() - 1);
        let Stream { key, epoch, .. } = state.streams[current];
        let at =
            |offset: i64, is_first: bool| Finished { offsets: offset..offset, is_first, steps: Vec::new() };
        match step {
            TransformStep::Call => {
                state.left.calls -= 1;
                if let Some(Finished { offsets, steps, .. }) = &mut state.streams[current].finished {
                    steps.push(offsets.end..offsets.end + 1);
                    offsets.end += 1;
                }
            }
            TransformStep::Resume(has_lost_output) => {
                state.left.resumptions -= 1;
                state.left.calls -= u8::from(has_lost_output);
                let processed = state.streams[current].finished.as_ref().map(|finished| finished.offsets.end);
                let claimed = processed.map(|offset| at(offset + i64::from(has_lost_output), false));
                state.open(ResumeKey::Known(key), claimed);
            }
            TransformStep::Replace => {
                state.left.replacements -= 1;
                let leave =
                    Leave { group: group(), member: member(key), epoch, comes_back: false, hold: None };
                state.coordinator.leave(&leave, NOW);
                state.open(ResumeKey::New(key + 1), None);
            }
            TransformStep::Start => {
                state.streams[current].finished = Some(at(state.committed().unwrap_or(0), true));
            }
            TransformStep::Begin(n) => state.begin(n),
            TransformStep::Stage(n) => state.stage(n),
            TransformStep::Decide(n, commit) => state.transactions[n].phase = Phase::Decided(commit),
            TransformStep::Mark(n) => {
                let commit = state.transactions[n].is_committed();
                state.coordinator.end_transaction(&group(), producer_id(n), 1, commit, NOW);
                state.transactions[n].phase = Phase::Marked(commit);
            }
            TransformStep::Finish(n, is_confirmed) => {
                if let Some(running) = state.streams[n].running.take().filter(|_| is_confirmed) {
                    state.streams[n].confirm(state.transactions[running].offset);
                }
            }
        }
        state
    }

    fn fingerprint(&self, state: &TransformState) -> u128 {
        let TransformState { coordinator, left, streams, transactions } = state;
        Print::of(&format!("{:?}{left:?}{streams:?}{transactions:?}", coordinator.group(&group())))
    }

    fn violated(&self, state: &TransformState) -> Option<String> {
        let committed = state.transactions.iter().filter(|transaction| transaction.is_committed());
        let mut outputs: Vec<i64> = committed.flat_map(|t| t.outputs.iter().cloned().flatten()).collect();
        outputs.sort_unstable();
        if let Some([input, _]) = outputs.array_windows().find(|[a, b]| a == b) {
            return Some(format!("E: input {input} has two outputs"));
        }
        let lost = (0..state.committed().unwrap_or(0)).find(|input| !outputs.contains(input));
        lost.map(|input| format!("L: input {input} is committed without its output"))
    }

    fn describe(&self, _: &TransformState, step: TransformStep) -> String {
        format!("{step:?}")
    }
}
