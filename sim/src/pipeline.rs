//! A coordinator with several entries in flight: the production pipeline on a log that refuses appends, and whose next owner
//! keeps any prefix of what was not acknowledged.
//!
//! The coordinator's state is the list of the writes that it has applied, and every response reveals all of it.

use tidemill_partition_log::pipeline::{Pipeline, Released, Weight};

use crate::{explore::Model, hash::Print};

type Writes = Vec<u8>;

/// A mistake in the use of the pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// K1: a read is answered as soon as its ownership check succeeds.
    ReadOvertakes,
    /// K1: a read is answered although an earlier entry has failed.
    ReadSurvivesFailure,
    /// K2: the next entry is submitted before the refusal of an append is noticed.
    LateRefusal,
    /// K3: the state is loaded again while entries are in flight.
    EarlyReload,
}

/// The scope of an exploration.
#[derive(Clone, Debug)]
pub struct PipelineModel {
    /// Reads and writes.
    pub operations: u8,
    /// Appends that are refused, and takeovers.
    pub faults: u8,
    /// The writes that may be in flight.
    pub window: usize,
    /// The mistake, if any.
    pub mutation: Option<Mutation>,
}

impl Default for PipelineModel {
    fn default() -> Self {
        Self { operations: 4, faults: 2, window: 3, mutation: None }
    }
}

/// One step.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The coordinator applies a write. With `false`, the log refuses it.
    Write(bool),
    /// It applies an operation without records.
    Read,
    /// The oldest append is acknowledged.
    Acknowledge,
    /// The coordinator learns this result, by its index among those that wait.
    Learn(usize),
    /// Another owner keeps this many of the unacknowledged appends.
    TakeOver(usize),
    /// A coordinator replays the log.
    Reload,
}

/// The coordinator and its log.
#[derive(Clone, Hash)]
pub struct World {
    state: Writes,
    /// Each entry has the state that its response reveals.
    pipeline: Pipeline<Writes, ()>,
    /// The state after each durable write. An append is valid only after the state that it was applied to.
    log: Vec<Writes>,
    /// The unacknowledged appends, each with its entry unless that belongs to an earlier load.
    appends: Vec<(Option<u64>, Writes)>,
    results: Vec<(u64, Result<(), ()>)>,
    is_fenced: bool,
    operations: u8,
    faults: u8,
    has_answered_early: bool,
}

impl World {
    fn durable(&self) -> Writes {
        self.log.last().cloned().unwrap_or_default()
    }

    fn respond(&mut self, seen: &Writes) {
        self.has_answered_early |= !self.durable().starts_with(seen);
    }
}

impl PipelineModel {
    fn pipeline(&self) -> Pipeline<Writes, ()> {
        Pipeline::new(Weight { writes: self.window, bytes: usize::MAX, responses: usize::MAX })
    }

    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn write(&self, w: &mut World, is_accepted: bool) {
        w.state.push(w.operations);
        w.operations += 1;
        let number = w.pipeline.push(w.state.clone(), Weight { writes: 1, ..Weight::default() });
        w.faults += u8::from(!is_accepted);
        if is_accepted && !w.is_fenced {
            w.appends.push((Some(number), w.state.clone()));
        } else if self.has(Mutation::LateRefusal) {
            w.results.push((number, Err(())));
        } else {
            w.pipeline.complete(number, Err(()));
        }
    }
}

impl Model for PipelineModel {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        World {
            state: Vec::new(),
            pipeline: self.pipeline(),
            log: Vec::new(),
            appends: Vec::new(),
            results: Vec::new(),
            is_fenced: false,
            operations: 0,
            faults: 0,
            has_answered_early: false,
        }
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        let can_fail = w.faults < self.faults && !w.is_fenced;
        if w.operations < self.operations && w.pipeline.has_room() {
            out.extend([Step::Write(true), Step::Read]);
            out.extend(can_fail.then_some(Step::Write(false)));
        }
        out.extend((!w.appends.is_empty()).then_some(Step::Acknowledge));
        out.extend((0..w.results.len()).map(Step::Learn));
        out.extend((0..=w.appends.len()).filter(|_| can_fail).map(Step::TakeOver));
        let is_drained = w.pipeline.is_empty() || self.has(Mutation::EarlyReload);
        out.extend((w.is_fenced || (w.pipeline.has_failed() && is_drained)).then_some(Step::Reload));
    }

    fn apply(&self, state: &World, step: Step) -> World {
        let mut w = state.clone();
        match step {
            Step::Write(is_accepted) => self.write(&mut w, is_accepted),
            Step::Read => {
                w.operations += 1;
                let number = w.pipeline.push(w.state.clone(), Weight::default());
                w.results.push((number, if w.is_fenced { Err(()) } else { Ok(()) }));
                if self.has(Mutation::ReadOvertakes) && !w.is_fenced {
                    w.respond(&state.state);
                }
            }
            Step::Acknowledge => {
                let (number, written) = w.appends.remove(0);
                w.log.push(written);
                w.results.extend(number.map(|number| (number, Ok(()))));
            }
            Step::Learn(index) => {
                let (number, result) = w.results.remove(index);
                w.pipeline.complete(number, result);
            }
            Step::TakeOver(kept) => {
                (w.is_fenced, w.faults) = (true, w.faults + 1);
                w.log.extend(w.appends.iter().take(kept).map(|(_, written)| written.clone()));
                w.results.extend(w.appends.drain(..).filter_map(|(number, _)| Some((number?, Err(())))));
            }
            Step::Reload => {
                (w.state, w.pipeline, w.is_fenced) = (w.durable(), self.pipeline(), false);
                w.results.clear();
                w.appends.iter_mut().for_each(|(number, _)| *number = None);
            }
        }
        w.results.sort_unstable();
        while let Some(released) = w.pipeline.release() {
            match released {
                Released::Durable(seen) => w.respond(&seen),
                Released::Orphaned(seen) if self.has(Mutation::ReadSurvivesFailure) => w.respond(&seen),
                Released::Orphaned(_) | Released::Failed(..) => {}
            }
        }
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        Print::of(w)
    }

    fn violated(&self, w: &World) -> Option<String> {
        let has_gap = w.log.iter().enumerate().any(|(index, written)| written.len() > index + 1);
        let why = if w.has_answered_early {
            "K1: a response reveals a write that is not durable"
        } else if has_gap {
            "K2: the log has a write without an earlier one"
        } else if !w.is_fenced && !w.state.starts_with(&w.durable()) {
            "K3: the log has a write that the coordinator's state lacks"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
