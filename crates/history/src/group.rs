//! What a group of consumers did.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::View;

/// What a member did, or what somebody saw of the group, in the order of real time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupStep {
    /// A member begins to read a partition here.
    Began {
        /// The member.
        member: u32,
        /// The partition.
        partition: u32,
        /// The next record that it gets.
        at: i64,
    },
    /// A member has dealt with a record: from now on it may be committed.
    Processed {
        /// The member.
        member: u32,
        /// The partition.
        partition: u32,
        /// The record.
        offset: i64,
    },
    /// A member gives the partition up because the coordinator asked it to: until now it had it rightly.
    GaveUp {
        /// The member.
        member: u32,
        /// The partition.
        partition: u32,
    },
    /// A member has the partition no more, and perhaps has not had it rightly for a while.
    Lost {
        /// The member.
        member: u32,
        /// The partition.
        partition: u32,
    },
    /// This is the committed offset, says an answer that came now. Whoever asks waits for the answer before the next question.
    Committed {
        /// The partition.
        partition: u32,
        /// The next record to be read.
        offset: i64,
    },
}

/// What can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupFault {
    /// The group is behind this record, and no member has dealt with it.
    Missed,
    /// A member went past this record.
    Skipped {
        /// The member.
        member: u32,
    },
    /// A member that had the partition rightly got this record a second time, or after a later one.
    Repeated {
        /// The member.
        member: u32,
    },
    /// A member that had the partition rightly started here although more was committed: more than at-least-once allows.
    Again {
        /// The member.
        member: u32,
        /// What was committed.
        committed: i64,
    },
    /// The committed offset moved back from here.
    WentBack {
        /// To this.
        to: i64,
    },
    /// Committed although this record was not dealt with.
    Ahead {
        /// What was committed.
        committed: i64,
    },
}

impl fmt::Display for GroupFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missed => write!(f, "no member of the group processed it"),
            Self::Skipped { member } => write!(f, "member {member} skipped it"),
            Self::Repeated { member } => write!(f, "member {member} received it again"),
            Self::Again { member, committed } => {
                write!(f, "member {member} started here although {committed} was committed")
            }
            Self::WentBack { to } => write!(f, "the committed offset moved back from here to {to}"),
            Self::Ahead { committed } => write!(f, "not yet processed when {committed} was committed"),
        }
    }
}

/// A contradiction, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupViolation {
    /// The partition.
    pub partition: u32,
    /// The offset.
    pub offset: i64,
    /// What is wrong.
    pub fault: GroupFault,
}

/// What the history of a group comes to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupReport {
    /// Records that were dealt with, repetitions counted.
    pub processed: u64,
    /// Of these such as were dealt with before.
    pub repeated: u64,
    /// How often a member began to read a partition.
    pub begun: u64,
    /// In the order in which they show.
    pub violations: Vec<GroupViolation>,
}

/// A partition in the hands of a member.
struct Tenure {
    /// The next record that it has to get.
    next: i64,
    /// What speaks against it if it has the partition rightly.
    suspicions: Vec<GroupViolation>,
}

#[derive(Default)]
struct Part {
    processed: BTreeSet<i64>,
    committed: i64,
    /// Everything below that is there was dealt with.
    whole: i64,
    tenures: BTreeMap<u32, Tenure>,
}

/// Checks what a group did with the partitions whose records the `last` read of everything found. Of offsets below [`View::start`] nothing is
/// asked.
#[must_use]
pub fn check_group(steps: &[GroupStep], last: &BTreeMap<u32, View>) -> GroupReport {
    let there: BTreeMap<u32, BTreeSet<i64>> =
        last.iter().map(|(p, view)| (*p, view.seen.iter().map(|s| s.offset).collect())).collect();
    let none = BTreeSet::new();
    let mut parts: BTreeMap<u32, Part> = BTreeMap::new();
    let mut report = GroupReport::default();
    for step in steps {
        let partition = step.partition();
        let there = there.get(&partition).unwrap_or(&none);
        let part = parts.entry(partition).or_default();
        let out = &mut report.violations;
        match *step {
            GroupStep::Began { member, at, .. } => {
                report.begun += 1;
                let earlier = part.tenures.remove(&member);
                let again = earlier.as_ref().is_some_and(|t| at < t.next);
                let mut suspicions = earlier.map(|t| t.suspicions).unwrap_or_default();
                let mut suspect = |fault| suspicions.push(GroupViolation { partition, offset: at, fault });
                if again {
                    suspect(GroupFault::Repeated { member });
                }
                if at < part.committed {
                    suspect(GroupFault::Again { member, committed: part.committed });
                }
                part.tenures.insert(member, Tenure { next: at, suspicions });
            }
            GroupStep::Processed { member, offset, .. } => {
                report.processed += 1;
                report.repeated += u64::from(!part.processed.insert(offset));
                let Some(tenure) = part.tenures.get_mut(&member) else { continue };
                if offset < tenure.next {
                    let fault = GroupFault::Repeated { member };
                    tenure.suspicions.push(GroupViolation { partition, offset, fault });
                    continue;
                }
                let fault = GroupFault::Skipped { member };
                let passed = there.range(tenure.next..offset);
                out.extend(passed.map(|o| GroupViolation { partition, offset: *o, fault }));
                tenure.next = offset + 1;
            }
            GroupStep::GaveUp { member, .. } => {
                out.extend(part.tenures.remove(&member).into_iter().flat_map(|t| t.suspicions));
            }
            GroupStep::Lost { member, .. } => drop(part.tenures.remove(&member)),
            GroupStep::Committed { offset, .. } => {
                if offset < part.committed {
                    let fault = GroupFault::WentBack { to: offset };
                    out.push(GroupViolation { partition, offset: part.committed, fault });
                }
                part.committed = offset;
                let missing = there.range(part.whole..offset.max(part.whole));
                let fault = GroupFault::Ahead { committed: offset };
                out.extend(missing.filter(|o| !part.processed.contains(o)).map(|o| GroupViolation {
                    partition,
                    offset: *o,
                    fault,
                }));
                part.whole = part.whole.max(offset);
            }
        }
    }
    for (partition, there) in &there {
        let part = parts.entry(*partition).or_default();
        let missed = there.range(..part.committed).filter(|o| !part.processed.contains(o));
        report.violations.extend(missed.map(|o| GroupViolation {
            partition: *partition,
            offset: *o,
            fault: GroupFault::Missed,
        }));
    }
    report
}

impl GroupStep {
    fn partition(&self) -> u32 {
        match *self {
            Self::Began { partition, .. }
            | Self::Processed { partition, .. }
            | Self::GaveUp { partition, .. }
            | Self::Lost { partition, .. }
            | Self::Committed { partition, .. } => partition,
        }
    }
}

#[cfg(test)]
mod tests {
    use GroupStep::{Began, Committed, GaveUp, Lost, Processed};

    use super::*;
    use crate::{Body, Seen};

    fn began(member: u32, at: i64) -> GroupStep {
        Began { member, partition: 0, at }
    }

    fn processed(member: u32, offsets: std::ops::Range<i64>) -> Vec<GroupStep> {
        offsets.map(|offset| Processed { member, partition: 0, offset }).collect()
    }

    fn committed(offset: i64) -> GroupStep {
        Committed { partition: 0, offset }
    }

    fn gave_up(member: u32) -> GroupStep {
        GaveUp { member, partition: 0 }
    }

    /// Ten records, without the one at offset 4.
    fn found(steps: &[Vec<GroupStep>]) -> Vec<(i64, GroupFault)> {
        let seen = (0..10).filter(|o| *o != 4).map(|offset| Seen { offset, body: Body::Foreign, digest: 0 });
        let last = [(0, View { seen: seen.collect(), end: 10, ..View::default() })].into();
        check_group(&steps.concat(), &last).violations.into_iter().map(|v| (v.offset, v.fault)).collect()
    }

    #[test]
    fn one_after_the_other() {
        let steps = vec![
            vec![began(1, 0)],
            processed(1, 0..4),
            vec![committed(4), gave_up(1), began(2, 4)],
            processed(2, 5..10),
            vec![committed(10), gave_up(2)],
        ];
        assert_eq!(found(&steps), []);
    }

    #[test]
    fn a_repetition_of_what_was_not_committed_is_allowed() {
        let steps = vec![
            vec![began(1, 0)],
            processed(1, 0..4),
            vec![committed(2), Lost { member: 1, partition: 0 }, began(2, 2)],
            processed(2, 2..4),
            processed(2, 5..10),
            vec![gave_up(2), committed(10)],
        ];
        assert_eq!(found(&steps), []);
    }

    #[test]
    fn a_start_below_what_was_committed() {
        let steps = |end| {
            let all = [processed(2, 2..4), processed(2, 5..10)].concat();
            vec![
                vec![began(1, 0)],
                processed(1, 0..4),
                vec![committed(3), gave_up(1), began(2, 2)],
                all,
                vec![end, committed(10)],
            ]
        };
        assert_eq!(found(&steps(gave_up(2))), [(2, GroupFault::Again { member: 2, committed: 3 })]);
        // It had been put out of the group meanwhile, without knowing it.
        assert_eq!(found(&steps(Lost { member: 2, partition: 0 })), []);
    }

    #[test]
    fn a_record_that_a_member_went_past() {
        let steps = vec![vec![began(1, 0)], processed(1, 0..2), processed(1, 3..4), vec![committed(4)]];
        let want = [
            (2, GroupFault::Skipped { member: 1 }),
            (2, GroupFault::Ahead { committed: 4 }),
            (2, GroupFault::Missed),
        ];
        assert_eq!(found(&steps), want);
    }

    #[test]
    fn a_record_that_comes_twice_in_one_hand() {
        let steps =
            vec![vec![began(1, 0)], processed(1, 0..3), processed(1, 2..3), vec![committed(3), gave_up(1)]];
        assert_eq!(found(&steps), [(2, GroupFault::Repeated { member: 1 })]);
    }

    #[test]
    fn a_commit_that_goes_back() {
        let steps =
            vec![vec![began(1, 0)], processed(1, 0..4), vec![committed(4), committed(1), committed(4)]];
        assert_eq!(found(&steps), [(4, GroupFault::WentBack { to: 1 })]);
    }

    #[test]
    fn a_group_that_began_behind_the_first_records() {
        let steps = vec![vec![began(1, 3)], processed(1, 3..4), vec![committed(4)]];
        let ahead = (0..3).map(|o| (o, GroupFault::Ahead { committed: 4 }));
        assert_eq!(found(&steps), ahead.chain((0..3).map(|o| (o, GroupFault::Missed))).collect::<Vec<_>>());
    }
}
