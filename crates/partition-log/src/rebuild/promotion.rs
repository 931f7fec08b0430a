//! B13: whether a mirror topic of the backup was promoted after it.

use tidemill_types::{
    EntryId, TopicConfig,
    mirror::{MIRROR_STATE, MirrorState},
};

use super::{Head, chain::Chain, pieces::Piece, planner::Context, topics::Topic};
use crate::envelope::{Compaction, Kind, TopicStamp, cleanup_digest};

/// What a header that is newer than the backup says about a mirror topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stamped {
    /// It is still a mirror topic, or no header is newer.
    Unchanged,
    /// It has the same settings, and is no longer a mirror topic.
    Promoted,
    /// Its settings have changed, so the digest does not show its state.
    Unknown,
}

impl Stamped {
    /// Compares the digest with those that the backup's `config` has in each state of a mirror topic.
    pub(super) fn of(config: &TopicConfig, stamp: &TopicStamp) -> Self {
        let matches = |state: Option<&str>| {
            let mut config = config.clone();
            config.settings.set(MIRROR_STATE, state.map(str::to_owned));
            cleanup_digest(&config) == stamp.cleanup_digest
        };
        if matches(None) {
            Self::Promoted
        } else if ["mirroring", "stopped", "promoting"].into_iter().any(|state| matches(Some(state))) {
            Self::Unchanged
        } else {
            Self::Unknown
        }
    }
}

/// Who wrote the last records of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    Mirror,
    Client,
    /// Compaction has rewritten them, or only a manifest tells of them.
    Unknown,
}

/// Whether the entry shows who wrote the partition.
pub(super) fn shows_writer(head: &Head) -> bool {
    head.envelope.kind == Kind::Data || head.envelope.mirrored.is_some()
}

/// The last entry of a piece that shows its writer.
fn last_records<'a>(context: &Context<'a>, piece: &Piece<'_>) -> Option<&'a Head> {
    let (id, lookup) = (piece.source?.id, context.lookup);
    let Some(end) = piece.local else {
        let mut found = lookup.evidence.objects.iter().flat_map(|objects| &objects.found);
        let object = found.find(|object| object.segment.ledger == id && object.segment.manifest.is_none());
        return object?.last_records.as_ref();
    };
    // Entries that have not been read end the search, and the plan is repeated with them. Each round asks for twice as many.
    let (mut last, mut count) = (end.last_entry.0, 1_i64);
    while last >= 0 {
        let first = (last - count + 1).max(0);
        let heads: Vec<_> = (first..=last).rev().map(|entry| lookup.head(id, EntryId(entry))).collect();
        if let Some(found) = heads.into_iter().find(|head| head.is_none_or(shows_writer)) {
            return found;
        }
        (last, count) = (first - 1, count.saturating_mul(2));
    }
    None
}

/// `None` if nothing was written after the backup. Clients wrote the records before `failback_ms` before the topic failed back.
fn last_writer(context: &Context<'_>, chain: &Chain<'_>, failback_ms: Option<i64>) -> Option<Writer> {
    for piece in chain.pieces.iter().rev().filter(|piece| piece.base < piece.end) {
        let Some(source) = piece.source else { return Some(Writer::Unknown) };
        if source.link.is_some() && source.record.is_some_and(|record| record.last_entry.is_some()) {
            return None;
        }
        let Some(Head { envelope, .. }) = last_records(context, piece) else { continue };
        return if envelope.mirrored.is_some() {
            Some(Writer::Mirror)
        } else if envelope.compaction == Compaction::None {
            let is_new = source.link.is_none() || failback_ms.is_none_or(|ms| envelope.append_time_ms > ms);
            is_new.then_some(Writer::Client)
        } else {
            Some(Writer::Unknown)
        };
    }
    None
}

/// A promotion starts no ledger, so the entries count as well as the headers. If neither decides, the topic is taken for
/// promoted, because that deletes nothing.
pub(super) fn was_promoted(context: &Context<'_>, topic: &Topic, chains: &[Chain<'_>]) -> bool {
    let Some(copy) = context.state.mirror_topic(topic.record.id) else { return false };
    if matches!(copy.state, MirrorState::Promoted(_)) {
        return false;
    }
    if topic.stamped == Stamped::Promoted {
        return true;
    }
    // Every failback stores the source's digest.
    let failback_ms = context.backup_ms.filter(|_| copy.source_digest.is_some());
    let writers: Vec<Writer> =
        chains.iter().filter_map(|chain| last_writer(context, chain, failback_ms)).collect();
    let is_undecided = writers.contains(&Writer::Unknown) && !writers.contains(&Writer::Mirror);
    writers.contains(&Writer::Client) || (topic.stamped == Stamped::Unknown && is_undecided)
}
