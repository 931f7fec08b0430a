//! Rebuilds the chain of one partition.

use std::{collections::BTreeSet, ops::Range};

use tidemill_types::{
    EntryId, LedgerId, LedgerRecord, LedgerState, Offset, PartitionId, TopicRecord, Version,
    rebuild::{RebuiltElement, RebuiltPartition},
    tier::TierSegment,
};

use super::{
    WriteBack,
    pieces::{self, Piece},
    planner::Context,
    replicas,
    sources::{Source, newest},
};
use crate::OFFSETS_GIVEN_UP;

/// More offsets than a partition uses in a millisecond.
const OFFSETS_PER_MS: i64 = 1_000;

const TOO_FEW_BOOKIES: &str = "too many bookies are missing, in limbo or damaged to know where it ended";
const LAST_LEDGER_GONE: &str = "its newest known ledger is incomplete or gone";
const STRAY: &str = "an orphan that does not name its partition may hold them";
const HOLE: &str = "no bookie or object has them in order, so they were either lost or being deleted";

/// Offsets without records.
pub(super) struct Gap {
    pub(super) offsets: Range<Offset>,
    pub(super) reason: &'static str,
    /// Whether it is larger than what the partition can have written (B6).
    pub(super) is_open: bool,
}

/// What ledgers of an unknown partition mean for the end of a chain that they may continue.
#[derive(Default)]
struct StrayContinuation {
    /// Where they end. The offsets before it are not used again. `None` if none of them can continue the chain.
    end: Option<Offset>,
    /// Whether one may begin before the last entry of the chain's last ledger. That ledger is then cut at its LAC (B4).
    may_overlap_last: bool,
}

/// A partition's new chain.
pub(super) struct Chain<'a> {
    context: &'a Context<'a>,
    topic: &'a TopicRecord,
    id: PartitionId,
    pub(super) ledgers: &'a [Source<'a>],
    pub(super) pieces: Vec<Piece<'a>>,
    /// In order of offset.
    pub(super) gaps: Vec<Gap>,
    pub(super) log_start: Offset,
    /// Everything before this offset that is not in the chain was deleted or rewritten.
    pub(super) settled: Offset,
    /// Whether a ledger that is absent was deleted.
    pub(super) sees_all: bool,
}

impl<'a> Chain<'a> {
    pub(super) fn build(context: &'a Context<'a>, topic: &'a TopicRecord, id: PartitionId) -> Self {
        let ledgers = context.sources.ledgers.get(&id).map_or(&[][..], Vec::as_slice);
        let starts = ledgers.iter().filter_map(|ledger| ledger.header).map(|header| header.log_start);
        let log_start =
            starts.chain(context.state.partition(id).map(|p| p.log_start)).max().unwrap_or_default();
        let (pieces, gaps) = (Vec::new(), Vec::new());
        let mut chain = Self {
            context,
            topic,
            id,
            ledgers,
            pieces,
            gaps,
            log_start,
            settled: log_start,
            sees_all: false,
        };
        chain.fill();
        chain
    }

    fn fill(&mut self) {
        let (context, last) = (self.context, newest(self.ledgers));
        let (lookup, rules) = (context.lookup, context.rules);
        let mut doubt = last.and_then(|last| self.doubt_about(last));
        if !self.is_sure(last.map_or(&[][..], std::slice::from_ref)) {
            doubt = Some(TOO_FEW_BOOKIES);
        }
        let stray = self.stray_after(last);

        let mut all = pieces::outputs(self.ledgers, lookup, rules);
        all.extend(
            context.sources.manifests.get(&self.id).into_iter().flatten().copied().map(Piece::manifest),
        );
        for source in self.ledgers.iter().filter(|source| source.pass().is_none()) {
            let is_last = last.is_some_and(|last| last.id == source.id);
            let is_stated = source.link.is_some() || source.segment.is_some() || rules.ends_from_headers;
            all.extend(match source.end.filter(|_| is_stated) {
                // Without a header, nothing says which pass wrote an output, or whether it was finished.
                _ if !source.is_linked() => None,
                Some(end) => Piece::closed(source, end, lookup),
                // B4
                None if (is_last && doubt.is_none() && !stray.may_overlap_last) || !rules.cuts_at_lac => {
                    Piece::up_to(source, EntryId(i64::MAX), lookup)
                }
                None => Piece::up_to(source, replicas::lac(source.replicas), lookup),
            });
        }
        self.pieces = pieces::choose(all, self.log_start, rules);

        let found_end = self.pieces.last().map_or(self.log_start, |piece| piece.end);
        let known_end = self.known_end().max(found_end);
        if found_end < known_end {
            doubt.get_or_insert(LAST_LEDGER_GONE);
        }
        // Internal topics are never offloaded.
        let sees_objects = context.sees_bucket || self.topic.name.is_internal();
        self.sees_all = doubt.is_none() && self.is_sure(self.ledgers) && sees_objects;
        self.close_holes();
        let mut end = known_end.max(stray.end.unwrap_or_default());
        if doubt.is_some() && rules.skips_offsets {
            // B6. It grows with time, so a second rebuild also skips what was written after the first.
            let age_ms = context.state.wall_ms().saturating_sub(self.topic.created_ms).max(0);
            end.0 =
                end.0.saturating_add(age_ms.saturating_mul(OFFSETS_PER_MS)).saturating_add(OFFSETS_GIVEN_UP);
        }
        if found_end < end {
            self.gaps.push(Gap {
                offsets: found_end..end,
                reason: doubt.unwrap_or(STRAY),
                is_open: doubt.is_some(),
            });
        }
    }

    /// Whether fewer bookies than any ack quorum may have entries of these ledgers, or of unknown ones, that were not seen.
    fn is_sure(&self, ledgers: &[Source<'_>]) -> bool {
        let bookies = &self.context.bookies;
        let own = self.topic.config.replication.ack_quorum;
        let ack_quorum = usize::from(ledgers.iter().filter_map(Source::ack_quorum).fold(own, u8::min));
        let damaged = |ledger: &Source<'_>| {
            ledger.replicas.iter().filter(|r| r.is_damaged && !bookies.in_limbo.contains(&r.bookie)).count()
        };
        bookies.absent + bookies.in_limbo.len() + ledgers.iter().map(damaged).max().unwrap_or(0) < ack_quorum
    }

    /// Why the partition may have gone on after `last`, even if no bookie is missing.
    fn doubt_about(&self, last: &Source<'_>) -> Option<&'static str> {
        let held = replicas::contiguous(last.replicas);
        let is_whole = last.segment.is_some() || last.end.is_some_and(|end| end.last_entry <= held);
        if is_whole {
            return None;
        }
        // Its bookies may have been lost and replaced before the quorum was.
        let live = &self.context.bookies.live;
        let has_lost_quorum = last.record.is_some_and(|record| {
            let ensemble = record.last_fragment().map_or(&[][..], |fragment| fragment.ensemble.as_slice());
            let gone = ensemble.iter().filter(|bookie| live.binary_search(bookie).is_err()).count();
            !ensemble.is_empty() && gone >= usize::from(record.ack_quorum)
        });
        if has_lost_quorum {
            return Some(TOO_FEW_BOOKIES);
        }
        (held < replicas::lac(last.replicas)).then_some(LAST_LEDGER_GONE)
    }

    /// How ledgers of an unknown partition may continue this one after `last`.
    fn stray_after(&self, last: Option<&'a Source<'a>>) -> StrayContinuation {
        let (strays, lookup) = (&self.context.sources.strays, self.context.lookup);
        if strays.headerless.is_none() && strays.damaged.is_none() {
            return StrayContinuation::default();
        }
        let is_newer = |id: LedgerId| last.is_none_or(|last| last.id < id);
        let end_at = |entry| Some(Piece::up_to(last?, entry, lookup)?.end);
        let stated = last.and_then(|last| last.end).map(|end| end.next_offset);
        let confirmed = stated.or_else(|| end_at(replicas::lac(last?.replicas)));
        let earliest = confirmed.or(last.and_then(Source::base)).unwrap_or(self.log_start);
        let latest = stated.or_else(|| end_at(EntryId(i64::MAX))).unwrap_or(earliest).max(earliest);
        let mut starts = strays.starts.range(earliest..=latest).filter(|(_, id)| is_newer(**id));
        let start = starts.next().map(|(offset, _)| *offset);
        // Its successors may have been deleted with it.
        let is_gone = last.is_some_and(|last| last.first.is_none() && last.segment.is_none());
        let headerless = strays.headerless.filter(|(id, _)| start.is_some() || (is_gone && is_newer(*id)));
        let damaged = strays.damaged.filter(|(id, end)| is_newer(*id) && *end > earliest);
        let end = headerless.into_iter().chain(damaged).map(|(_, end)| end.max(latest)).max();
        StrayContinuation {
            end,
            may_overlap_last: start.is_some_and(|start| start < latest) || damaged.is_some(),
        }
    }

    /// The offset that the partition is known to have reached.
    fn known_end(&self) -> Offset {
        let of = |ledger: &Source<'_>| {
            let start = ledger.pass().map(|pass| pass.to).or(ledger.base().filter(|_| ledger.is_linked()));
            start.max(ledger.end.map(|end| end.next_offset))
        };
        self.ledgers.iter().filter_map(of).max().unwrap_or_default()
    }

    /// Turns the offsets before and between the pieces into gaps, or moves the log start past them.
    fn close_holes(&mut self) {
        let strays = &self.context.sources.strays;
        let start = self.pieces.first().map_or(self.log_start, |piece| piece.base);
        let is_deleted = self.sees_all && strays.starts.range(..start).next().is_none();
        if is_deleted && self.topic.name.is_internal() {
            // A coordinator cannot replay across a hole, and deleted those ledgers only after a snapshot.
            let was_gap = |piece: &Piece<'_>| {
                piece
                    .source
                    .and_then(|source| source.header?.predecessor)
                    .is_some_and(|end| end.next_offset < piece.base)
            };
            let hole =
                self.pieces.windows(2).rposition(|pair| pair[0].end < pair[1].base && !was_gap(&pair[1]));
            if let Some(before) = hole {
                self.pieces.drain(..=before);
                self.settled = self.pieces[0].base;
            }
        }
        if is_deleted {
            self.log_start =
                self.log_start.max(self.pieces.first().map_or(self.log_start, |piece| piece.base));
            let passes = self.pieces.iter().filter_map(|piece| piece.source?.compaction());
            self.settled = passes.fold(self.settled, |settled, pass| settled.max(pass.to));
        }
        let mut at = self.log_start;
        for piece in &self.pieces {
            if at < piece.base {
                self.gaps.push(Gap { offsets: at..piece.base, reason: HOLE, is_open: false });
            }
            at = piece.end;
        }
    }

    /// B14: whether it has every record that a consumer can have read, and that was not deleted.
    pub(super) fn is_intact(&self) -> bool {
        self.sees_all && self.gaps.is_empty()
    }

    /// The IDs of its ledgers.
    pub(super) fn members(&self) -> BTreeSet<LedgerId> {
        self.pieces.iter().filter_map(|piece| Some(piece.source?.id)).collect()
    }

    /// B5, for the ledgers that nobody is known to have closed.
    pub(super) fn write_backs(&self) -> Vec<WriteBack> {
        let of = |piece: &Piece<'_>| {
            let (source, end) = (piece.source.filter(|source| source.end.is_none())?, piece.local?);
            let wanted = source.ack_quorum().unwrap_or(self.topic.config.replication.ack_quorum);
            let others = &self.context.bookies.live;
            Some(replicas::write_backs(source.id, source.replicas, end.last_entry, wanted.into(), others))
        };
        self.pieces.iter().filter_map(of).flatten().collect()
    }

    pub(super) fn to_partition(&self) -> RebuiltPartition {
        let mut chain = Vec::with_capacity(self.pieces.len() + self.gaps.len());
        let (mut gaps, mut previous) = (self.gaps.iter().peekable(), None);
        for piece in &self.pieces {
            chain
                .extend(gaps.next_if(|gap| gap.offsets.end <= piece.base).map(|gap| self.gap(gap, previous)));
            chain.extend(self.element(piece));
            previous = Some(piece);
        }
        chain.extend(gaps.map(|gap| self.gap(gap, previous)));
        let epoch = self.ledgers.iter().map(|ledger| ledger.epoch).max().unwrap_or_default();
        RebuiltPartition { id: self.id, epoch, log_start: self.log_start, chain }
    }

    /// Times never decrease along a chain, so a gap takes those of the entry before it.
    fn gap(&self, gap: &Gap, previous: Option<&Piece<'_>>) -> RebuiltElement {
        let of_segment = |piece: &Piece<'_>| piece.segment.map(|s| (s.last_append_ms, s.max_timestamp_ms));
        let of_bookies = |piece: &Piece<'_>| {
            let end = piece.local?;
            let envelope = &self.context.lookup.head(end.ledger, end.last_entry)?.envelope;
            Some((envelope.append_time_ms, envelope.max_timestamp_so_far_ms))
        };
        let of_next = || {
            let next = self.pieces.first()?;
            let first = next.source.and_then(|source| source.first).map(|head| head.envelope.append_time_ms);
            Some((first.or(next.segment.map(|segment| segment.last_append_ms))?, -1))
        };
        let before = previous.and_then(|piece| of_segment(piece).or_else(|| of_bookies(piece)));
        let (last_append_ms, max_timestamp_ms) =
            before.or_else(of_next).unwrap_or((self.context.state.wall_ms(), -1));
        RebuiltElement::Gap {
            base_offset: gap.offsets.start,
            end: gap.offsets.end,
            last_append_ms,
            max_timestamp_ms,
        }
    }

    fn element(&self, piece: &Piece<'_>) -> Option<RebuiltElement> {
        let Some(source) = piece.source else { return piece.segment.map(RebuiltElement::Manifest) };
        let tier_only = |segment: TierSegment| segment.ledger_record(self.id, source.epoch);
        let mut record = match piece.local {
            Some(end) => {
                let replication = self.topic.config.replication;
                let (fragments, unchecked) =
                    replicas::fragments(source.replicas, end.last_entry, replication.copies.into());
                let smallest = fragments.iter().filter_map(|f| u8::try_from(f.ensemble.len()).ok()).min();
                let first_ms = source.first.map_or(0, |head| head.envelope.append_time_ms);
                LedgerRecord {
                    id: source.id,
                    version: Version(1),
                    partition: self.id,
                    epoch: source.epoch,
                    ack_quorum: source
                        .ack_quorum()
                        .unwrap_or(replication.ack_quorum)
                        .min(smallest.unwrap_or(u8::MAX)),
                    state: LedgerState::Closed,
                    last_entry: Some(end.last_entry),
                    length: Some(end.length),
                    records: Some(piece.end.0.abs_diff(piece.base.0)),
                    fragments,
                    fragment_seq: source.record.map(|record| record.fragment_seq).unwrap_or_default(),
                    unchecked,
                    repair: None,
                    created_ms: first_ms.max(self.topic.created_ms),
                }
            }
            None => tier_only(piece.segment?),
        };
        if let Some(old) = source.record {
            (record.version, record.created_ms) = (Version(old.version.0 + 1), old.created_ms);
        }
        Some(RebuiltElement::Ledger { base_offset: piece.base, record, segment: piece.segment })
    }
}
