//! Moves a replica of a closed ledger away from a node or zone that holds an ack quorum.
//!
//! A move is an ordinary repair: the old replica stays in the ensemble until the new one is complete. Each move lowers the
//! [`Excess`] of every fragment that it changes, so moves come to an end.

use std::cmp::Reverse;

use tidemill_placement::Excess;
use tidemill_types::{BookieId, BookieState, LedgerRecord, LedgerState};

use super::job::{Job, fragments};
use crate::{BookieInfo, BookieTable};

/// The result of a move: the node excess, the replicas outside the topic's pools, and the zone excess. Less is better.
type Score = (usize, usize, usize);

/// A ledger that may lack entries is filled first.
fn is_movable(record: &LedgerRecord) -> bool {
    record.state == LedgerState::Closed
        && !record.unchecked
        && record.fragments.iter().all(|f| f.under.is_empty())
}

/// The score after `target` has replaced `from`, if that spreads the ensemble better.
fn score(
    record: &LedgerRecord,
    table: &BookieTable,
    ensemble: &[BookieId],
    from: BookieId,
    target: &BookieInfo,
) -> Option<Score> {
    if ensemble.contains(&target.id) {
        return None;
    }
    let moved: Vec<_> = ensemble.iter().map(|b| if *b == from { target.id } else { *b }).collect();
    let preferred = table.preferred(record.partition.topic);
    let outside = |ensemble: &[BookieId]| ensemble.iter().filter(|b| !preferred.contains(b)).count();
    let [old, new]: [Excess; 2] = [ensemble, &moved].map(|e| table.excess(e, record.ack_quorum));
    // As for a new ledger, nodes come before pools, and pools before zones.
    let is_better = new.nodes < old.nodes
        || (new < old && !target.zone.is_empty() && outside(&moved) <= outside(ensemble));
    is_better.then(|| (new.nodes, outside(&moved), new.zones))
}

/// The best member for `target` to replace, in the first fragment that gains from it.
fn best_move(record: &LedgerRecord, table: &BookieTable, target: &BookieInfo) -> Option<(Score, BookieId)> {
    record.fragments.iter().find_map(|f| {
        let moves = f
            .ensemble
            .iter()
            .filter_map(|from| Some((score(record, table, &f.ensemble, *from, target)?, *from)));
        // Equal members take turns by ledger. Free space would change while the repair runs.
        moves.min_by_key(|(score, from)| (*score, from.0.as_u64_pair().1.wrapping_mul(record.id.0)))
    })
}

/// The move that a repair with this target makes, if any.
pub(super) fn move_to(record: &LedgerRecord, table: &BookieTable, target: BookieId) -> Option<Job> {
    let target = table.get(target).filter(|b| b.state == BookieState::Rw && is_movable(record))?;
    let (_, from) = best_move(record, table, target)?;
    let fragments = fragments(record, |ensemble| score(record, table, ensemble, from, target).is_some());
    (!fragments.is_empty()).then_some(Job::Replace { from, fragments })
}

/// The bookie that should get a replica to spread the ledger better. `None` if there is none, or if none of the best ones `has_room`:
/// a worse one would cause a second move.
#[must_use]
pub fn move_target<'a>(
    record: &LedgerRecord,
    table: &'a BookieTable,
    has_room: impl Fn(BookieId) -> bool,
) -> Option<&'a BookieInfo> {
    let targets = table.iter().filter(|b| b.state == BookieState::Rw && b.live && is_movable(record));
    let scored = targets.filter_map(|b| Some((best_move(record, table, b)?.0, b)));
    let (_, best) = scored.min_by_key(|(score, b)| (*score, !has_room(b.id), Reverse(b.free_bytes)))?;
    has_room(best.id).then_some(best)
}

/// Whether the replica on `source` can move to `target` within its zone, without a worse rank in any fragment.
#[must_use]
pub fn can_move(record: &LedgerRecord, table: &BookieTable, source: BookieId, target: BookieId) -> bool {
    let (Some(from), Some(to)) = (table.get(source), table.get(target)) else { return false };
    let ensembles = || record.fragments.iter().map(|f| &f.ensemble);
    is_movable(record)
        && from.zone == to.zone
        && ensembles().any(|ensemble| ensemble.contains(&source))
        && !ensembles().any(|ensemble| ensemble.contains(&target))
        && ensembles().filter(|ensemble| ensemble.contains(&source)).all(|ensemble| {
            let staying = table.locations(ensemble, &[source]);
            table.rank(record, &staying, to) <= table.rank(record, &staying, from)
        })
}
