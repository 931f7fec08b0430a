//! The parts of a partition's history that can be read, and the choice among those that overlap.
//!
//! Every piece holds what the log really had at its offsets, or an equivalent rewrite of that. So any pieces that do not overlap
//! form a valid chain, as long as B8 holds.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use tidemill_types::{EntryId, LedgerId, Offset, tier::TierSegment};

use super::{Rules, evidence::Lookup, replicas, sources::Source};
use crate::envelope::{Kind, LedgerEnd};

/// A ledger up to some entry, or a manifest.
#[derive(Clone, Copy)]
pub(super) struct Piece<'a> {
    pub(super) base: Offset,
    pub(super) end: Offset,
    /// `None` for a manifest that the backup lacks.
    pub(super) source: Option<&'a Source<'a>>,
    /// Where it ends on the bookies, if they have all of it.
    pub(super) local: Option<LedgerEnd>,
    pub(super) segment: Option<TierSegment>,
}

impl<'a> Piece<'a> {
    pub(super) fn manifest(segment: TierSegment) -> Self {
        Self {
            base: segment.base_offset,
            end: segment.end(),
            source: None,
            local: None,
            segment: Some(segment),
        }
    }

    /// A ledger up to `last`, if the bookies have that much.
    pub(super) fn up_to(source: &'a Source<'a>, last: EntryId, lookup: &Lookup<'_>) -> Option<Self> {
        let last_entry = last.min(replicas::contiguous(source.replicas));
        let (base, head) = (source.base()?, lookup.head(source.id, last_entry)?);
        let end = head.envelope.next_offset();
        let local = LedgerEnd { ledger: source.id, last_entry, length: head.length, next_offset: end };
        (base <= end).then_some(Self { base, end, source: Some(source), local: Some(local), segment: None })
    }

    /// B3: a ledger up to where it was closed, or as far as it can be read.
    pub(super) fn closed(source: &'a Source<'a>, end: LedgerEnd, lookup: &Lookup<'_>) -> Option<Self> {
        let is_local =
            end.last_entry >= EntryId::FIRST && end.last_entry <= replicas::contiguous(source.replicas);
        let segment = source.segment.filter(|segment| segment.end() == end.next_offset);
        if !is_local && segment.is_none() {
            return Self::up_to(source, end.last_entry, lookup);
        }
        let (base, local) = (source.base()?, is_local.then_some(end));
        (base <= end.next_offset).then_some(Self {
            base,
            end: end.next_offset,
            source: Some(source),
            local,
            segment,
        })
    }

    /// Its pass, or 0. A merged ledger counts like those that it replaced, so anything may precede it.
    fn pass(&self) -> LedgerId {
        self.source.and_then(Source::compaction).map_or(LedgerId(0), |pass| pass.first)
    }

    /// B8: whether it is new enough to come before the output of `pass`.
    fn may_precede(&self, pass: LedgerId, rules: Rules) -> bool {
        let listed = self.segment.and_then(|segment| segment.manifest).map(|summary| summary.max_ledger);
        listed.unwrap_or(self.pass()) >= pass || !rules.no_older_prefix
    }
}

/// B7: the outputs of the passes that were finished and are newer than the backup's chain.
pub(super) fn outputs<'a>(ledgers: &'a [Source<'a>], lookup: &Lookup<'_>, rules: Rules) -> Vec<Piece<'a>> {
    let newest_in_backup = newest_linked_output(ledgers);
    let (mut pieces, mut finished) = (Vec::new(), BTreeSet::new());
    for source in ledgers {
        let Some(pass) = source.pass().filter(|pass| pass.first > newest_in_backup) else { continue };
        let piece = match source.end {
            Some(end) => Piece::closed(source, end, lookup),
            None => Piece::up_to(source, EntryId(i64::MAX), lookup),
        };
        let Some(piece) = piece else { continue };
        let is_index = |end: LedgerEnd| {
            lookup.head(source.id, end.last_entry).is_some_and(|h| h.envelope.kind == Kind::Index)
        };
        // Only a ledger in the chain is uploaded.
        if piece.segment.is_some() || (piece.end == pass.to && piece.local.is_some_and(is_index)) {
            finished.insert(Some(pass.first));
        }
        pieces.push(piece);
    }
    pieces.retain(|piece| {
        finished.contains(&piece.source.and_then(Source::pass).map(|pass| pass.first))
            || !rules.finished_passes_only
    });
    pieces
}

/// The newest output in the backup's chain, or 0. Even without a header, one is recognised by an older ledger after it.
fn newest_linked_output(ledgers: &[Source<'_>]) -> LedgerId {
    let (mut newest, mut last_of_older) = (LedgerId(0), None);
    for source in ledgers.iter().filter(|source| source.record.is_some_and(|record| !record.is_manifest())) {
        let Some((position, _)) = source.link else { continue };
        if source.header.is_some_and(|header| header.pass.is_some()) || last_of_older > Some(position) {
            newest = source.id;
        }
        last_of_older = last_of_older.max(Some(position));
    }
    newest
}

/// Decides which of the pieces that end at the same offset is in the chain. The greatest wins, and earlier fields count first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Preference {
    /// The lowest offset from which it can be reached without a hole, so that the most records survive.
    reaches_back_to: Reverse<Offset>,
    /// A ledger without records is kept for its header and its producer state.
    is_empty: bool,
    /// The output of a newer pass replaces what that pass has read.
    pass: LedgerId,
    /// A longer piece, such as a manifest, replaces those that it covers.
    starts_at: Reverse<Offset>,
    /// Of pieces with the same offsets, the one that was linked last.
    position: usize,
}

/// The pieces that go furthest back without a hole, in order of offset. After a hole, the choice starts again before it.
pub(super) fn choose(mut pieces: Vec<Piece<'_>>, log_start: Offset, rules: Rules) -> Vec<Piece<'_>> {
    pieces.sort_by_key(|piece| (piece.base, piece.end, piece.source.map(Source::rank)));
    let mut by_end: BTreeMap<Offset, Vec<usize>> = BTreeMap::new();
    // For each piece, the lowest offset from which it can be reached without a hole.
    let mut reach: Vec<Offset> = Vec::with_capacity(pieces.len());
    let best = |ending: &[usize], reach: &[Offset], before: usize, pass: LedgerId| {
        let usable = ending.iter().copied().filter(|&i| i < before && pieces[i].may_precede(pass, rules));
        usable.max_by_key(|&i| {
            let piece = &pieces[i];
            Preference {
                reaches_back_to: Reverse(reach[i]),
                is_empty: piece.base == piece.end,
                pass: piece.pass(),
                starts_at: Reverse(piece.base),
                position: i,
            }
        })
    };
    for (i, piece) in pieces.iter().enumerate() {
        let previous = by_end.get(&piece.base).and_then(|ending| best(ending, &reach, i, piece.pass()));
        reach.push(previous.map_or(piece.base.max(log_start), |previous| reach[previous]));
        by_end.entry(piece.end).or_default().push(i);
    }
    let mut chosen: Vec<Piece<'_>> = Vec::new();
    let (mut at, mut before, mut pass) = (Offset(i64::MAX), pieces.len(), LedgerId(0));
    while let Some(i) = by_end.range(..=at).rev().find_map(|(_, ending)| best(ending, &reach, before, pass)) {
        let piece = pieces[i];
        // The last ledger stays even if all of its records are deleted.
        if piece.end < log_start || (piece.end == log_start && !chosen.is_empty()) {
            break;
        }
        (at, before, pass) = (piece.base, i, pass.max(piece.pass()));
        chosen.push(piece);
    }
    chosen.reverse();
    chosen
}
