//! The outputs of a stream that transforms (`docs/protocol/transactions.md#transforms`).
//!
//! ```text
//! update ──> admit ──> Step, kept by its slot ──> Committer: one transaction for the steps and offsets of all slots
//!              └─> Refusal: the slot keeps the progress before that input, and restarts there
//! ```
//!
//! No transaction is open while a handler runs, because an update has only finished outputs.

mod admit;
mod commit;

use std::{collections::VecDeque, ops::Range, sync::Arc, time::Duration};

use tidemill_broker_base::{
    api::{CommittedOutputs, GivenUpInput, Record, RefusedOutput},
    memory::Charge,
};
use tidemill_types::Offset;

pub(super) use self::{
    admit::{Admitted, Input, Refusal, admit},
    commit::{Committer, Progress},
};
use crate::messages::publish::AcceptedOutputs;

/// The timeout of a transform's transactions. With a coordinator's failover, a killed broker then delays readers by under 15 seconds.
pub(in crate::messages) const TRANSFORM_TIMEOUT: Duration = Duration::from_secs(10);

/// The accepted outputs of one update. They are committed together.
#[derive(Default)]
pub(super) struct Step {
    /// The inputs that the update has passed.
    pub(super) inputs: Range<Offset>,
    lists: Vec<AcceptedOutputs>,
    letters: Vec<Record>,
    /// About the memory that it takes.
    pub(super) bytes: usize,
    charges: Vec<Arc<Charge>>,
}

impl Step {
    pub(super) fn count_into(&self, counts: &mut CommittedOutputs) {
        counts.outputs += self.lists.iter().map(|list| list.count as u64).sum::<u64>();
        counts.dead_letters += self.letters.len() as u64;
    }
}

impl std::fmt::Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the outputs of {:?}", self.inputs)
    }
}

/// What a slot knows about the group's committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Base {
    /// It is the slot's `committed`, unless a commit has ended with an unknown outcome.
    #[default]
    Confirmed,
    /// The assignment has just started, so the group may have none.
    Started,
    /// The client says that an earlier stream got all outputs before `committed`, which that stream may not have committed.
    Claimed,
}

/// What a slot has if its stream transforms.
#[derive(Debug, Default)]
pub(super) struct SlotOutputs {
    pub(super) base: Base,
    /// In order. All lie between the slot's `committed` and its `processed`.
    pub(super) steps: VecDeque<Arc<Step>>,
    /// The latest refusal, until the slot passes its input.
    pub(super) refused: Option<RefusedOutput>,
    /// Whether the slot's next announcement has that refusal.
    pub(super) announces_refusal: bool,
    /// The letter that the client must return for the record that is set aside.
    pub(super) letter: Option<GivenUpInput>,
}
