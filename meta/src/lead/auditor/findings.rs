//! What looks and recoveries brought.

use std::time::Duration;

use tidemill_ledger::{BookieTable, core::repair::Verdict};
use tidemill_types::{BookieId, FragmentSeq, LedgerId, LedgerRecord, LedgerState, meta::Command};

use super::{
    compare::Compared,
    pass::{Memory, lost, members, start},
    sizes::Size,
};

/// A comparison that could not be made is tried again after.
const COMPARE_AGAIN: Duration = Duration::from_secs(600);

/// An answer.
#[derive(Debug)]
pub(super) enum Finding {
    /// The members of a ledger were asked.
    Looked {
        /// The record that they were asked about.
        record: Box<LedgerRecord>,
        /// What [`members`] gave when they were asked.
        as_of: (u64, usize),
        /// What follows.
        verdict: Verdict,
    },
    /// All replicas of a ledger were compared.
    Compared {
        /// The record that was compared.
        record: Box<LedgerRecord>,
        /// What was seen.
        compared: Compared,
    },
    /// A bookie was asked for the sizes of its ledgers.
    Listed {
        /// The bookie.
        bookie: BookieId,
        /// `None` if it did not respond.
        sizes: Option<Vec<Size>>,
    },
    /// A recovery ended.
    Recovered {
        /// The ledger.
        ledger: LedgerId,
        /// Whether it is closed.
        done: Result<(), String>,
    },
}

impl Memory {
    /// What is to be proposed. `table` is the one of the last pass.
    pub(super) fn found(&mut self, finding: Finding, table: &BookieTable, now: Duration) -> Option<Command> {
        match finding {
            Finding::Looked { record, as_of, verdict } => {
                // Somebody came back meanwhile, and was not asked.
                let whole = verdict != Verdict::Complete || as_of == members(&record, table);
                self.looked(&record, if whole { verdict } else { Verdict::Unknown }, table, now)
            }
            Finding::Compared { record, compared } => self.compared(&record, &compared, table, now),
            Finding::Listed { bookie, sizes } => {
                self.sizes.listed(bookie, sizes);
                None
            }
            Finding::Recovered { ledger, done } => {
                let seq = self.recovering.remove(&ledger).unwrap_or(FragmentSeq(0));
                match done {
                    Ok(()) => self.unpause(ledger),
                    Err(why) => {
                        tracing::warn!(%ledger, why, "cannot close a ledger whose owner did not roll it");
                        self.pause(ledger, seq, None, now);
                    }
                }
                None
            }
        }
    }

    fn compared(
        &mut self,
        record: &LedgerRecord,
        compared: &Compared,
        table: &BookieTable,
        now: Duration,
    ) -> Option<Command> {
        self.comparing.remove(&record.id);
        let is_complete = match compared {
            Compared::Same { .. } => true,
            Compared::Differs(all) => all.iter().all(|divergence| divergence.unread.is_empty()),
            Compared::Lacks { .. } | Compared::Unknown => false,
        };
        let every = self.settings.compare_every;
        self.compare_at.insert(record.id, now + if is_complete { every } else { COMPARE_AGAIN.min(every) });
        self.divergent.entry(record.id).and_modify(|version| *version = record.version);
        match *compared {
            Compared::Unknown => None,
            Compared::Same { .. } => {
                if self.divergent.remove(&record.id).is_some() {
                    tracing::info!(ledger = %record.id, "the replicas of a ledger are identical again");
                }
                None
            }
            Compared::Differs(ref all) => {
                self.divergent.insert(record.id, record.version);
                for divergence in all {
                    tracing::error!(ledger = %record.id, entry = %divergence.entry, "replicas differ and need manual intervention: {divergence}");
                }
                None
            }
            Compared::Lacks { bookie, limbo_count } => {
                tracing::warn!(ledger = %record.id, %bookie, "a bookie is missing entries of a closed ledger");
                // The comparison stops at the first incomplete replica, and there may be more.
                self.incomplete.insert(record.id);
                self.repair_incomplete(record, bookie, limbo_count, table, now)
            }
        }
    }

    /// Fills the replica on `bookie`, unless a pass will replace it.
    fn repair_incomplete(
        &mut self,
        record: &LedgerRecord,
        bookie: BookieId,
        limbo_count: u32,
        table: &BookieTable,
        now: Duration,
    ) -> Option<Command> {
        if self.replacements.request(record, table, bookie) {
            return None;
        }
        self.pause(record.id, record.fragment_seq, Some(bookie), now);
        table.get(bookie).is_some_and(|b| b.live).then(|| start(record, bookie, limbo_count))
    }

    fn looked(
        &mut self,
        record: &LedgerRecord,
        verdict: Verdict,
        table: &BookieTable,
        now: Duration,
    ) -> Option<Command> {
        self.looking.remove(&record.id);
        match verdict {
            Verdict::Complete => {
                self.incomplete.remove(&record.id);
                let noted = record.unchecked || record.fragments.iter().any(|f| !f.under.is_empty());
                // Nobody asked a lost member, and it may come back: until another one has its place, what is noted is all that tells what it lacks.
                if noted && record.state == LedgerState::Closed && lost(record, table) == 0 {
                    // Not complete before that is written: the command may get lost, and then the members are asked again.
                    self.pause(record.id, record.fragment_seq, None, now);
                    return Some(Command::MarkChecked { ledger: record.id, version: record.version });
                }
                self.unpause(record.id);
                self.complete.insert(record.id, (record.version, members(record, table)));
                None
            }
            Verdict::Lacks { bookie, limbo_count } => {
                self.repair_incomplete(record, bookie, limbo_count, table, now)
            }
            Verdict::Unknown => {
                self.pause(record.id, record.fragment_seq, None, now);
                None
            }
        }
    }
}
