//! Finds out which stable batches are aborted. Recent aborts are in memory. For older batches, the producer's next marker
//! decides, so the reader looks ahead in the log. That keeps a partition's state bounded however many transactions abort.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_transaction::{AbortedRanges, Visibility};
use tidemill_types::Offset;

use super::{Reader, end_of, isolation::transactional_header};
use crate::{FetchError, GapKind, StoredBatch, partition::entries::corrupt, producers::decode_marker};

/// Bytes of one read ahead.
const SCAN_BYTES: usize = 1 << 20;
/// Scans that are remembered per partition.
const MAX_SCANS: usize = 4;
/// Markers that one scan remembers.
const MAX_MARKERS: usize = 16_384;

/// Whether each marker is a commit, by producer id and offset.
#[derive(Default)]
struct Markers(BTreeMap<(i64, Offset), bool>);

impl Markers {
    fn add(&mut self, batches: &[StoredBatch]) -> Result<(), FetchError> {
        for batch in
            batches.iter().filter(|b| transactional_header(b).is_some_and(|h| h.attributes.is_control()))
        {
            let marker = decode_marker(&batch.bytes).map_err(corrupt)?;
            self.0.insert((marker.producer.id, batch.base_offset), marker.commit);
        }
        Ok(())
    }

    /// Whether the producer's first marker after `offset` is a commit.
    fn next(&self, producer_id: i64, offset: Offset) -> Option<bool> {
        self.0
            .range((producer_id, offset)..=(producer_id, Offset(i64::MAX)))
            .next()
            .map(|(_, commit)| *commit)
    }
}

/// All markers between two offsets. The next fetch reuses it, so that a long transaction is scanned only once.
#[derive(Default)]
pub(super) struct Scan {
    from: Offset,
    to: Offset,
    markers: Markers,
}

/// Returns a scan to the cache even if the fetch is cancelled, so that a retry continues where it stopped.
struct Borrowed<'a> {
    scan: Scan,
    reader: &'a Reader<'a>,
}

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        let mut cache = self.reader.cache_or_new();
        let scans = &mut cache.scans;
        if scans.len() == MAX_SCANS {
            scans.remove(0);
        }
        scans.push(std::mem::take(&mut self.scan));
    }
}

impl Reader<'_> {
    /// The base offsets of the aborted ones among `batches`: all that the log has in a range of stable offsets.
    pub(in crate::partition) async fn find_aborted(
        &self,
        batches: &[StoredBatch],
    ) -> Result<BTreeSet<Offset>, FetchError> {
        let mut aborted = BTreeSet::new();
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Ok(aborted) };
        let end = end_of(last);
        let (ranges, high_watermark) = self.appender.with_transactions(|t, high_watermark| {
            (t.map_or_else(AbortedRanges::unknown, |t| t.aborted(first.base_offset, end)), high_watermark)
        });
        let mut unknown = Vec::new();
        for batch in batches {
            let Some(header) = transactional_header(batch).filter(|h| !h.attributes.is_control()) else {
                continue;
            };
            match ranges.visibility(header.producer_id, batch.base_offset) {
                Visibility::Committed => {}
                Visibility::Aborted => aborted.extend([batch.base_offset]),
                Visibility::SearchUntil(until) => {
                    unknown.push((header.producer_id, batch.base_offset, until));
                }
            }
        }
        if unknown.is_empty() {
            return Ok(aborted);
        }
        let mut own = Markers::default();
        own.add(batches)?;
        let mut ahead = self.borrow_scan(end);
        let scan = &mut ahead.scan;
        loop {
            unknown.retain(|&(producer_id, offset, until)| {
                let commit = own.next(producer_id, offset).or_else(|| scan.markers.next(producer_id, offset));
                aborted.extend((commit == Some(false)).then_some(offset));
                commit.is_none() && scan.to <= until && scan.to < high_watermark
            });
            if unknown.is_empty() {
                return Ok(aborted);
            }
            if scan.markers.0.len() > MAX_MARKERS {
                // None of them decides a batch that is still unknown.
                *scan = Scan { from: scan.to, to: scan.to, markers: Markers::default() };
            }
            let read = self.read(scan.to, SCAN_BYTES).await?;
            if read.gap.is_some_and(|gap| gap.kind == GapKind::Trimmed) {
                return Err(FetchError::Unavailable("the records were deleted during the read".to_owned()));
            }
            scan.markers.add(&read.batches)?;
            scan.to = read.next_offset;
        }
    }

    /// A scan that starts at `from`.
    fn borrow_scan(&self, from: Offset) -> Borrowed<'_> {
        let cached = self.cache.lock().as_mut().and_then(|cache| {
            let at = cache.scans.iter().rposition(|scan| (scan.from..=scan.to).contains(&from))?;
            Some(cache.scans.remove(at))
        });
        let mut scan = cached.unwrap_or(Scan { from, to: from, markers: Markers::default() });
        scan.markers.0.retain(|(_, offset), _| *offset >= from);
        scan.from = from;
        Borrowed { scan, reader: self }
    }
}
