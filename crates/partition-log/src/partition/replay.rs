//! Rebuilds the end position and the producer state from stored entries (2.1 rules 3 and 6).

use std::sync::Arc;

use tidemill_record::batches;
use tidemill_types::{Entry, EntryId, LedgerRecord, Offset, Version, entry::HEADER_LEN};

use super::{owner::Stop, pending::LogPosition};
use crate::{
    envelope::{Compaction, Envelope, Kind},
    producers::{Producers, Sequenced, SnapshotReader},
    source::{LedgerSource, ReadHandle},
};

/// The range of the size of one read. A bookie serves a read of the smallest size ahead of bulk reads.
const MIN_READ_BYTES: usize = 48 << 10;
const MAX_READ_BYTES: usize = 1 << 20;

fn unreadable(what: &str, e: impl std::fmt::Display) -> Stop {
    Stop::Retry(format!("cannot read {what}: {e}"))
}

pub(super) fn decode(entry: &Entry) -> Result<Envelope, Stop> {
    Envelope::decode(&entry.envelope()).map_err(|e| unreadable("an entry envelope", e))
}

/// The last entry of a closed chain. `known` is an entry that recovery has just read, which may save the read.
pub(super) async fn last_entry(
    source: &dyn LedgerSource,
    ledgers: &[LedgerRecord],
    known: Option<Entry>,
) -> Result<Option<Entry>, Stop> {
    let newest = ledgers.iter().rev().map(|l| source.open(l.clone())).find(|reader| !reader.is_empty());
    let Some(reader) = newest else { return Ok(None) };
    let at = (reader.ledger(), reader.last_entry());
    match known.filter(|e| (e.header().ledger, e.header().entry) == at) {
        Some(entry) => Ok(Some(entry)),
        None => last_of(&*reader).await.map(Some),
    }
}

pub(super) fn position_after(entry: &Entry) -> Result<LogPosition, Stop> {
    let e = decode(entry)?;
    Ok(LogPosition {
        next_offset: e.next_offset(),
        append_time_ms: e.append_time_ms,
        max_timestamp_ms: e.max_timestamp_so_far_ms,
    })
}

/// The producer state at the end of these closed ledgers. `None` if it is unknown: of the ledgers that one compaction wrote, only
/// the last has a snapshot.
pub(super) async fn producers_at_end(
    source: &dyn LedgerSource,
    ledgers: &[LedgerRecord],
) -> Result<Option<Producers>, Stop> {
    for ledger in ledgers.iter().rev() {
        let reader = source.open(ledger.clone());
        if let Some(first) = find_snapshot(&*reader).await? {
            return Replay::new(reader, ledger.version, first, MAX_READ_BYTES).run(&mut None).await.map(Some);
        }
        if !reader.is_empty() && ledger.records.is_some_and(|n| n > 0) {
            return Ok(None);
        }
    }
    Ok(Some(Producers::default()))
}

/// Whether the last of these ledgers is closed and holds a producer snapshot but no records.
pub(super) async fn ends_with_snapshot(
    source: &dyn LedgerSource,
    ledgers: &[LedgerRecord],
) -> Result<bool, Stop> {
    let Some(last) = ledgers.last().filter(|l| l.records == Some(0)) else { return Ok(false) };
    Ok(find_snapshot(&*source.open(last.clone())).await?.is_some())
}

/// The first entry of the newest complete snapshot in a ledger.
pub(super) async fn find_snapshot(reader: &dyn ReadHandle) -> Result<Option<EntryId>, Stop> {
    if reader.is_empty() { Ok(None) } else { newest_snapshot(&last_of(reader).await?) }
}

async fn last_of(reader: &dyn ReadHandle) -> Result<Entry, Stop> {
    reader.read(reader.last_entry()).await.map_err(|e| unreadable("the last entry", e))
}

/// The first entry of the newest complete snapshot in the ledger that ends with `last`.
pub(super) fn newest_snapshot(last: &Entry) -> Result<Option<EntryId>, Stop> {
    let envelope = decode(last)?;
    if envelope.kind == Kind::State {
        let (index, of) =
            SnapshotReader::place(&last.body()).map_err(|e| unreadable("a producer snapshot", e))?;
        if index + 1 == of {
            return Ok(Some(EntryId(last.header().entry.0 - i64::from(index))));
        }
    }
    Ok((envelope.state_entry != EntryId::NONE).then_some(envelope.state_entry))
}

/// [`newest_snapshot`] for a caller that owns no partition.
pub(crate) fn replay_start(last: &Entry) -> Result<Option<EntryId>, String> {
    newest_snapshot(last).map_err(|(Stop::Retry(why) | Stop::Drop(why))| why)
}

/// Rebuilds the producer state from a snapshot and the batches after it.
pub(super) struct Replay {
    reader: Arc<dyn ReadHandle>,
    /// The version of the ledger's record. A forced close changes it, and may replace entries.
    version: Version,
    next: EntryId,
    /// The pieces of the snapshot, until it is complete.
    snapshot: Option<SnapshotReader>,
    producers: Producers,
    read_bytes: usize,
}

impl Replay {
    fn new(reader: Arc<dyn ReadHandle>, version: Version, first: EntryId, read_bytes: usize) -> Box<Self> {
        let (snapshot, producers) = (Some(SnapshotReader::default()), Producers::default());
        Box::new(Self { reader, version, next: first, snapshot, producers, read_bytes })
    }

    /// Starts at the newest complete snapshot of a chain, if it has one. `last` is the chain's last entry.
    pub(super) async fn newest(
        source: &dyn LedgerSource,
        ledgers: &[LedgerRecord],
        mut last: Option<Entry>,
    ) -> Result<Option<Box<Self>>, Stop> {
        for ledger in ledgers.iter().rev() {
            let reader = source.open(ledger.clone());
            if reader.is_empty() {
                continue;
            }
            let last = match last.take() {
                Some(entry) => entry,
                None => last_of(&*reader).await?,
            };
            // A ledger without a complete snapshot ended before its first data entry, so the previous one has the state.
            if let Some(first) = newest_snapshot(&last)? {
                return Ok(Some(Self::new(reader, ledger.version, first, expected_read(first, &last))));
            }
        }
        Ok(None)
    }

    /// Continues where an earlier attempt stopped, if that read the same entries.
    pub(super) fn continuing(self: Box<Self>, earlier: Option<Box<Self>>) -> Box<Self> {
        let source = |replay: &Self| (replay.reader.ledger(), replay.version);
        earlier.filter(|earlier| source(earlier) == source(&self)).unwrap_or(self)
    }

    /// The size of its reads.
    pub(super) fn read_bytes(&self) -> usize {
        self.read_bytes
    }

    /// If a read fails, the replay is left in `interrupted`, and will continue with smaller reads.
    pub(super) async fn run(
        mut self: Box<Self>,
        interrupted: &mut Option<Box<Self>>,
    ) -> Result<Producers, Stop> {
        let last = self.reader.last_entry();
        while self.next <= last {
            let read = self.reader.read_range(self.next, last, self.read_bytes).await;
            match read {
                Ok(entries) => entries.iter().try_for_each(|entry| self.apply(&entry.to_entry()))?,
                Err(error) => {
                    self.read_bytes = MIN_READ_BYTES.max(self.read_bytes / 2);
                    *interrupted = Some(self);
                    return Err(unreadable("the entries after the producer snapshot", error));
                }
            }
        }
        Ok(self.producers)
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Stop> {
        self.next = entry.header().entry.next();
        let envelope = decode(entry)?;
        match (envelope.kind, self.snapshot.take()) {
            // Part of the snapshot is lost, so all producers start over.
            (Kind::Lost, Some(_)) => {}
            (Kind::State, Some(mut pieces)) => {
                if pieces.add(&entry.body()).map_err(|e| unreadable("a producer snapshot", e))? {
                    self.producers = pieces.finish();
                } else {
                    self.snapshot = Some(pieces);
                }
            }
            (_, Some(_)) => return Err(Stop::Retry("a producer snapshot is incomplete".to_owned())),
            // Mirrored batches have another cluster's producer ids, which this cluster allocates too.
            (Kind::Data | Kind::Lost, None) if envelope.mirrored.is_some() => {
                self.producers.source_epoch = envelope.mirrored.and_then(|mirrored| mirrored.source_epoch);
            }
            (Kind::Data, None) => replay_entry(&mut self.producers, &envelope, entry)?,
            // Pieces of a later, incomplete snapshot, and entries without producer state.
            (Kind::State | Kind::Barrier | Kind::Index | Kind::Lost, None) => {}
        }
        Ok(())
    }
}

/// A read size for the entries from `first` to `last`, estimated from the mean size of their ledger's entries.
fn expected_read(first: EntryId, last: &Entry) -> usize {
    let header = last.header();
    let mean = header.cumulative_length / (header.entry.0.unsigned_abs() + 1) + HEADER_LEN as u64;
    let bytes = mean.saturating_mul(header.entry.0.abs_diff(first.0) + 1);
    usize::try_from(bytes).unwrap_or(usize::MAX).clamp(MIN_READ_BYTES, MAX_READ_BYTES)
}

fn replay_entry(producers: &mut Producers, envelope: &Envelope, entry: &Entry) -> Result<(), Stop> {
    if envelope.compaction != Compaction::None {
        // The snapshot already covers compacted batches.
        return Ok(());
    }
    producers.source_epoch = None;
    let mut offset = envelope.base_offset.0;
    for batch in batches(entry.body()) {
        let batch = batch.map_err(|e| unreadable("a stored batch", e))?;
        let header = batch.header;
        if header.attributes.is_transactional() {
            let pushed = producers.push_transactional(&batch, Offset(offset), envelope.append_time_ms);
            pushed.map_err(|e| unreadable("a transaction marker", e))?;
            producers.transactions_from(Offset(offset)).advance(Offset(offset + 1));
        }
        if let Some(s) = Sequenced::of(&header) {
            producers.replay(&s, Offset(offset), envelope.append_time_ms);
        }
        offset += i64::from(header.last_offset_delta) + 1;
    }
    if offset == envelope.next_offset().0 {
        Ok(())
    } else {
        Err(Stop::Retry(format!(
            "entry {} has a different record count than its envelope",
            entry.header().entry
        )))
    }
}
