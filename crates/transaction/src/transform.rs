//! Decides what a transform may still write, given the group's committed offset (T12).
//!
//! A transaction commits the outputs of some inputs together with the offset after them. So the inputs before the committed offset
//! have their outputs, and the others have none. That holds whatever became of an earlier attempt, stream or member, provided that
//! the offset is read after those are fenced, and while no transaction has staged another one.

use std::ops::Range;

use crate::Rules;

/// The inputs of one partition that a member has finished, and does not know to be committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Finished {
    /// The member has the outputs of exactly these offsets.
    pub offsets: Range<i64>,
    /// The group may have no offset yet, because the assignment has just started at `offsets.start`.
    pub is_first: bool,
    /// The ranges within `offsets` whose outputs can only be written together, in order.
    pub steps: Vec<Range<i64>>,
}

/// What becomes of [`Finished`] inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Continuation {
    /// All of them are committed.
    Committed,
    /// Write the steps from this index on, and commit the end of the offsets.
    WriteFrom(usize),
    /// They do not continue the committed offset. Drop them, and read the partition again from there.
    Restart,
}

impl Finished {
    /// `committed` MUST be the group's stable offset, read after the member's last attempt has ended.
    #[must_use]
    pub fn continuation(&self, committed: Option<i64>, rules: Rules) -> Continuation {
        if !rules.outputs_continue_the_commit {
            return Continuation::WriteFrom(0);
        }
        let Some(committed) = committed else {
            return if self.is_first { Continuation::WriteFrom(0) } else { Continuation::Restart };
        };
        if committed == self.offsets.end {
            return Continuation::Committed;
        }
        let written = self.steps.partition_point(|step| step.end <= committed);
        let splits_a_step = self.steps.get(written).is_some_and(|step| step.start < committed);
        if self.offsets.contains(&committed) && !splits_a_step {
            Continuation::WriteFrom(written)
        } else {
            Continuation::Restart
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Continuation::*, *};

    #[test]
    fn t12_outputs_are_written_only_from_the_committed_offset() {
        let mut finished = Finished { offsets: 2..8, is_first: false, steps: vec![2..4, 5..7] };
        let after = |committed| finished.continuation(Some(committed), Rules::default());
        let expected = [
            Restart,
            WriteFrom(0),
            Restart,
            WriteFrom(1),
            WriteFrom(1),
            Restart,
            WriteFrom(2),
            Committed,
            Restart,
        ];
        assert_eq!((1..=9).map(after).collect::<Vec<_>>(), expected);
        assert_eq!(finished.continuation(None, Rules::default()), Restart);
        finished.is_first = true;
        assert_eq!(finished.continuation(None, Rules::default()), WriteFrom(0));
    }
}
