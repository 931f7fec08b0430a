//! What this bookie holds, and adds to itself.

use std::time::Duration;

use tidemill_ledger::core::{AddAnswer, Unknown, repair::Held};
use tidemill_proto::bookie::Code;
use tidemill_storage::{Engine, RangesOutcome, SpaceState, UnknownReason};
use tidemill_types::{Entry, LedgerId};

use crate::{
    service,
    shared::{Core, Serving},
    waits,
};

/// A collection of the ledger that is listed is waited for (R20), for up to a minute.
const COLLECT_TRIES: u32 = 3_000;
/// A full queue is waited for, for up to two minutes: giving up makes another bookie copy the whole ledger again.
const ADD_TRIES: u32 = 1_200;
const ADD_PAUSE: Duration = Duration::from_millis(100);

/// What is held of a ledger.
pub(super) async fn held(engine: &Engine, ledger: LedgerId) -> Held {
    match waits::ranges(engine, ledger, COLLECT_TRIES).await {
        Some(RangesOutcome::Ranges { ranges, complete }) => Held::Ranges { ranges, complete },
        Some(RangesOutcome::NoSuchLedger) => Held::Ranges { ranges: Vec::new(), complete: true },
        // In limbo an unknown ledger is not denied; here it is to be filled up.
        Some(RangesOutcome::Unknown(UnknownReason::Limbo)) => {
            Held::Ranges { ranges: Vec::new(), complete: false }
        }
        Some(RangesOutcome::Unknown(_)) | None => Held::Unknown,
    }
}

/// Recovery adds of the very bytes (R12), packed if they are small; durable when the answer is Ok.
///
/// A lane without room takes none of them: what is kept for fences, deletions and the recovery of open ledgers is not for
/// copies, which can wait. A bookie that used it up for copies could not rewrite its segments after a deletion, and would
/// stay full for ever.
pub(super) async fn add(core: &Core, serving: &Serving, entries: &[Entry]) -> Vec<AddAnswer> {
    if serving.engine.info().lanes.iter().any(|l| l.space != SpaceState::ReadWrite) {
        return vec![AddAnswer::Unknown(Unknown::ReadOnly); entries.len()];
    }
    let mut answers = vec![AddAnswer::Unknown(Unknown::Undecided); entries.len()];
    let mut left: Vec<usize> = (0..entries.len()).collect();
    for _ in 0..ADD_TRIES {
        let copies = left.iter().map(|i| entries[*i].clone()).collect();
        let codes = service::add_copies(core, serving, copies).await;
        let mut again = Vec::new();
        for (i, code) in left.into_iter().zip(codes) {
            answers[i] = match code {
                Code::Ok => AddAnswer::Ok,
                Code::Conflict => AddAnswer::Conflict,
                Code::Overloaded => {
                    again.push(i);
                    AddAnswer::Overloaded { retry_after: ADD_PAUSE }
                }
                Code::ReadOnly => AddAnswer::Unknown(Unknown::ReadOnly),
                _ => AddAnswer::Unknown(Unknown::Undecided),
            };
        }
        left = again;
        if left.is_empty() {
            break;
        }
        tokio::time::sleep(ADD_PAUSE).await;
    }
    answers
}
