//! Checks that repairs end: once the faults stop, the auditor and the worker repair everything that can be repaired.

use tidemill_types::{BookieState, EntryId};

use super::{
    RepairScope,
    state::{Act, World, members},
    steps,
};
use crate::model::ledger::{number, uuid};

/// Several times what the repairs of any scope take.
const MAX_STEPS: usize = 100;

/// Runs the protocol without faults, and describes the replica that is never repaired.
pub(super) fn violated(scope: &RepairScope, w: &World) -> Option<String> {
    if !scope.must_end {
        return None;
    }
    let (mut w, mut actions) = (w.clone(), Vec::new());
    for _ in 0..MAX_STEPS {
        unrepaired(scope, &w)?;
        actions.clear();
        steps::actions(scope, &w, &mut actions);
        let Some(next) = actions.iter().copied().find(|act| is_work(*act)) else { break };
        w = steps::apply(scope, &w, next);
    }
    unrepaired(scope, &w)
        .map(|(bookie, entry)| format!("L: entry {entry} of bookie {bookie} is never repaired"))
}

fn is_work(act: Act) -> bool {
    matches!(
        act,
        Act::Start
            | Act::Look
            | Act::Answer(_)
            | Act::Judge
            | Act::Mark
            | Act::Work
            | Act::Serve(_)
            | Act::Delete(_)
    )
}

/// A member and an entry that it could be filled with, or for which a spare could replace it.
fn unrepaired(scope: &RepairScope, w: &World) -> Option<(u8, u8)> {
    (0..scope.entries).find_map(|entry| {
        let ensemble = members(&w.record, entry);
        let has_spare =
            (0u8..).zip(&w.disks).any(|(b, d)| d.state == BookieState::Rw && !ensemble.contains(&uuid(b)));
        let needs_repair = |bookie: &u8| {
            let disk = &w.disks[usize::from(*bookie)];
            let lacks = disk.get(EntryId(i64::from(entry))).is_none();
            match disk.state {
                BookieState::Rw | BookieState::Limbo => lacks,
                BookieState::Ro => lacks && has_spare,
                BookieState::Draining | BookieState::Lost | BookieState::Retired => has_spare,
            }
        };
        ensemble.iter().map(|b| number(*b)).find(needs_repair).map(|bookie| (bookie, entry))
    })
}
