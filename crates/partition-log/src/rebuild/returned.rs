//! What may have returned from an erasure. Only the quorum recorded deletions and truncations, so the bookies can show no more
//! than the last time at which there had been none.

use tidemill_metadata::State;
use tidemill_types::{
    GroupMode, TopicRecord,
    rebuild::{Returned, ReturnedKind},
};

use super::{Evidence, chain::Chain, pieces::Piece};

/// When its last entry was appended, if that is known without another read.
fn last_append_ms(piece: &Piece<'_>, evidence: &Evidence) -> Option<i64> {
    let on_bookies = || {
        let end = piece.local?;
        Some(evidence.heads.get(&(end.ledger, end.last_entry))?.as_ref()?.envelope.append_time_ms)
    };
    piece
        .segment
        .filter(|segment| !segment.is_gap())
        .map(|segment| segment.last_append_ms)
        .or_else(on_bookies)
}

/// When the newest ledger was opened whose header has the partition's log start.
fn last_header_ms(chain: &Chain<'_>) -> Option<i64> {
    let stamped = chain.ledgers.iter().filter(|ledger| ledger.header.is_some() && ledger.is_linked());
    stamped.filter_map(|ledger| ledger.first).map(|head| head.envelope.append_time_ms).max()
}

/// The entry of a topic that the rebuild keeps.
pub(super) fn of_topic(
    topic: &TopicRecord,
    kind: ReturnedKind,
    chains: &[Chain<'_>],
    backup_ms: Option<i64>,
    evidence: &Evidence,
) -> Returned {
    let known_ms = topic.created_ms.max(backup_ms.unwrap_or(0));
    let or_known = |ms: Option<i64>| ms.map_or(known_ms, |ms| ms.max(known_ms));
    // A deleted topic takes no writes.
    let written = chains.iter().filter_map(|chain| last_append_ms(chain.pieces.last()?, evidence)).max();
    let has_records =
        |chain: &&Chain<'_>| chain.pieces.iter().any(|piece| piece.base.max(chain.log_start) < piece.end);
    let truncated = chains.iter().filter(has_records).map(|chain| or_known(last_header_ms(chain))).min();
    Returned {
        kind,
        name: topic.name.as_str().to_owned(),
        deleted_after_ms: or_known(written),
        truncated_after_ms: truncated.filter(|_| kind == ReturnedKind::Topic),
    }
}

/// The entries of the backup's queues. A later queue has only its topic, which is listed.
pub(super) fn of_queues(state: &State, backup_ms: Option<i64>) -> Vec<Returned> {
    let known_ms = backup_ms.unwrap_or(0);
    let queues = state.groups().filter(|group| group.config.mode != GroupMode::Stream);
    queues
        .map(|queue| Returned {
            kind: ReturnedKind::Queue,
            name: queue.name.as_str().to_owned(),
            deleted_after_ms: known_ms,
            truncated_after_ms: Some(known_ms),
        })
        .collect()
}
