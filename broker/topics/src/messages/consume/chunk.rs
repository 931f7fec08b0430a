//! Fetched data of one partition, and how responses are cut from it. No I/O happens here.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use tidemill_broker_base::{
    access::RequestContext,
    api::{ConsumedPartition, Header, Record, RedrivenRecord},
    error::RequestError,
    metadata::{Metadata, UsagePath},
    metrics::usage::{Direction, Place, UsageMeter},
};
use tidemill_partition_log::{Gap, StoredBatch};
use tidemill_record::{BatchError, BatchHeader, Compression, Limits, Provenance, Records, check::intact};
use tidemill_types::{ErrorCode, Offset, PartitionId, RecordFilter};

/// What a record or a gap counts for besides its contents. More than its fields take in any encoding of a response.
pub(super) const RECORD_OVERHEAD: usize = 64;
/// The same for a header.
const HEADER_OVERHEAD: usize = 16;
/// The same for a stored batch.
const BATCH_OVERHEAD: usize = 32;

/// Batches of one partition, which are either all opened or all kept as they are stored. Records are decoded only when they go
/// into a response.
pub(super) struct Chunk {
    pub(super) id: PartitionId,
    topic: Arc<str>,
    /// Everything before this offset has been taken.
    pub(super) next: Offset,
    /// Where the partition continues after this chunk.
    end: Offset,
    gap: Option<Gap>,
    batches: VecDeque<(Offset, Records)>,
    /// Instead of `batches`: those that the client decodes, each with the offset after it.
    stored: VecDeque<(StoredBatch, Offset)>,
    /// No record from this offset on is taken.
    limit: Offset,
    /// With a filter: the offsets in `batches` that are still to be delivered.
    selected: Option<VecDeque<Offset>>,
    /// A record that did not fit into the previous response.
    held_back: Option<(Offset, Record)>,
    /// Reported after the records that precede it.
    error: Option<RequestError>,
    /// The records in it that were redriven to its group, in order.
    pub(super) redriven: Vec<RedrivenRecord>,
}

/// What still fits into a response.
pub(super) struct Room {
    pub(super) records: usize,
    pub(super) bytes: usize,
    /// The first record goes into a response whatever its size.
    pub(super) is_empty: bool,
}

/// Why [`Chunk::take`] stopped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    ResponseFull,
    ChunkEmpty,
    Unreadable(RequestError),
}

impl Chunk {
    pub(super) fn new(id: PartitionId, topic: Arc<str>, from: Offset, end: Offset, gap: Option<Gap>) -> Self {
        Self {
            id,
            topic,
            next: from,
            end,
            gap,
            batches: VecDeque::new(),
            stored: VecDeque::new(),
            limit: Offset(i64::MAX),
            selected: None,
            held_back: None,
            error: None,
            redriven: Vec::new(),
        }
    }

    pub(super) fn with_redriven(self, redriven: Vec<RedrivenRecord>) -> Self {
        Self { redriven, ..self }
    }

    /// Keeps batches as they are stored, without markers, up to the first that is damaged.
    pub(super) fn with_stored(mut self, batches: Vec<StoredBatch>) -> Self {
        for batch in batches {
            match intact(&batch.bytes, &Limits { batch: usize::MAX, ..Limits::DEFAULT }) {
                Ok(header) => {
                    let end = Offset(batch.base_offset.0 + i64::from(header.last_offset_delta) + 1);
                    if !header.attributes.is_control() && header.count > 0 && end > self.next {
                        self.stored.push_back((batch, end));
                    }
                }
                Err(e) => {
                    self.end = batch.base_offset.max(self.next);
                    self.error = Some(self.unreadable(batch.base_offset, &e));
                    break;
                }
            }
        }
        self
    }

    /// The size of the batches that [`Self::take_stored`] has left. If it is 0, use [`Self::take`].
    pub(super) fn stored_bytes(&self) -> usize {
        self.stored.iter().map(|(batch, _)| batch.bytes.len()).sum()
    }

    /// The meter for what is delivered from it to a client.
    pub(super) fn meter(&self, metadata: &Metadata, ctx: &RequestContext) -> UsageMeter {
        metadata.usage_meter(ctx, Place::Topic(&self.topic), Direction::Read, UsagePath::Owner(self.id))
    }

    /// Ends the chunk before `limit`, which must be after [`Self::next`].
    pub(super) fn stop_at(&mut self, limit: Offset) {
        if self.end >= limit {
            // A batch that cannot be read begins at the end.
            (self.end, self.error) = (limit, None);
        }
        self.limit = self.limit.min(limit);
        self.held_back.take_if(|(offset, _)| *offset >= limit);
        self.gap = self.gap.map(|gap| Gap { to: gap.to.min(limit), ..gap });
        self.stored.retain(|(batch, _)| batch.base_offset < limit);
    }

    /// Opens batches while their decompressed size fits into `allowance`, and ends the chunk before the first that does not.
    /// Returns false if it did so.
    pub(super) fn open(&mut self, batches: &[StoredBatch], allowance: &mut usize) -> bool {
        for batch in batches {
            let limits = Limits { batch: usize::MAX, inflated: *allowance, ..Limits::DEFAULT };
            let opened = if is_compressed(batch) { &limits } else { &Limits::DEFAULT };
            match tidemill_record::records(&batch.bytes, opened) {
                Ok(records) => {
                    if is_compressed(batch) {
                        *allowance = allowance.saturating_sub(records.inflated_bytes());
                    }
                    if !records.header().attributes.is_control() {
                        self.batches.push_back((batch.base_offset, records));
                    }
                }
                Err(e) => {
                    self.end = batch.base_offset.max(self.next);
                    // Under a reduced allowance, the record count and the size can fail for a valid batch.
                    if *allowance < Limits::DEFAULT.inflated && is_compressed(batch) {
                        return false;
                    }
                    self.error = Some(self.unreadable(batch.base_offset, &e));
                    break;
                }
            }
        }
        true
    }

    /// Leaves out the opened records that `filter` does not take. It decodes all of them, so it can take long.
    pub(super) fn select(&mut self, filter: &RecordFilter) {
        let (mut selected, from) = (VecDeque::new(), self.next);
        self.batches.retain(|(base, records)| {
            let before = selected.len();
            for record in records.clone() {
                // Keep the batch, so that `take` reports the error.
                let Ok(r) = record else { return true };
                let offset = Offset(base.0 + i64::from(r.offset_delta));
                let headers = r.headers.iter().map(|h| (&h.key[..], h.value.as_deref()));
                if offset >= from && filter.takes(r.key.as_deref(), r.value.as_deref(), headers) {
                    selected.push_back(offset);
                }
            }
            selected.len() > before
        });
        self.selected = Some(selected);
    }

    /// Takes records while they fit. Returns them with their size for flow control.
    pub(super) fn take(&mut self, room: &mut Room) -> (ConsumedPartition, usize, Stop) {
        let mut part = ConsumedPartition {
            topic: self.topic.clone(),
            partition: self.id.index,
            gap: None,
            records: Vec::new(),
        };
        let mut bytes = 0;
        if let Some(gap) = self.gap {
            if !room.admit(RECORD_OVERHEAD + self.topic.len()) {
                return (part, bytes, Stop::ResponseFull);
            }
            part.gap = self.gap.take();
            self.next = self.next.max(gap.to);
            bytes += RECORD_OVERHEAD;
        }
        while let Some((offset, record)) = self.held_back.take().or_else(|| self.decode()) {
            let size = counted_size(&record);
            // Every record of a response repeats the topic's name.
            if !room.admit(size + self.topic.len()) {
                self.held_back = Some((offset, record));
                return (part, bytes, Stop::ResponseFull);
            }
            bytes += size;
            self.next = Offset(offset.0 + 1);
            part.records.push((offset, record));
        }
        (part, bytes, self.finish())
    }

    /// Takes the gap, and stored batches while they fit, each with the offset after it.
    pub(super) fn take_stored(&mut self, room: &mut Room) -> (Option<Gap>, Vec<(StoredBatch, Offset)>, Stop) {
        let (gap, mut batches) = (self.gap.take(), Vec::new());
        self.next = gap.map_or(self.next, |gap| gap.to.max(self.next));
        while let Some((batch, end)) = self.stored.pop_front() {
            if !room.admit(BATCH_OVERHEAD + batch.bytes.len()) {
                self.stored.push_front((batch, end));
                return (gap, batches, Stop::ResponseFull);
            }
            self.next = end.min(self.limit);
            batches.push((batch, self.next));
        }
        (gap, batches, self.finish())
    }

    /// Every record has been taken.
    fn finish(&mut self) -> Stop {
        if let Some(error) = &self.error {
            return Stop::Unreadable(error.clone());
        }
        self.next = self.next.max(self.end);
        Stop::ChunkEmpty
    }

    /// The opened record at [`Self::next`], if that offset has one.
    pub(super) fn first_record(&self) -> Result<Option<(tidemill_record::Record, Provenance)>, RequestError> {
        for (base, records) in &self.batches {
            let mut records = records.clone();
            while let (provenance, Some(record)) = (records.next_provenance(), records.next()) {
                let record = record.map_err(|e| self.unreadable(*base, &e))?;
                if base.0 + i64::from(record.offset_delta) == self.next.0 {
                    return Ok(Some((record, provenance)));
                }
            }
        }
        self.error.clone().filter(|_| self.end <= self.next).map_or(Ok(None), Err)
    }

    fn decode(&mut self) -> Option<(Offset, Record)> {
        loop {
            let (base, records) = self.batches.front_mut()?;
            let base = *base;
            match records.next() {
                None => drop(self.batches.pop_front()),
                Some(Err(e)) => {
                    self.error = Some(self.unreadable(base, &e));
                    self.batches.clear();
                }
                Some(Ok(r)) => {
                    let offset = Offset(base.0 + i64::from(r.offset_delta));
                    if offset >= self.limit {
                        self.batches.clear();
                        return None;
                    }
                    let is_wanted = match &mut self.selected {
                        None => offset >= self.next,
                        Some(selected) => selected.front() == Some(&offset) && selected.pop_front().is_some(),
                    };
                    if is_wanted {
                        let header = |h: tidemill_record::Header| Header {
                            key: h.key_str().into_owned(),
                            value: h.value,
                        };
                        let headers = r.headers.into_iter().map(header).collect();
                        return Some((
                            offset,
                            Record { key: r.key, value: r.value, headers, timestamp_ms: r.timestamp },
                        ));
                    }
                }
            }
        }
    }

    fn unreadable(&self, base: Offset, e: &BatchError) -> RequestError {
        let at = format!("{}/{} at offset {}", self.topic, self.id.index, base.0);
        let message = format!("cannot decode the batch in {at}: {e}; continue at an offset after it");
        RequestError::new(ErrorCode::InvalidBatch, message).with("batch_error", e.code())
    }
}

impl Room {
    fn admit(&mut self, bytes: usize) -> bool {
        if !self.is_empty && (self.records == 0 || bytes > self.bytes) {
            return false;
        }
        self.records = self.records.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.is_empty = false;
        true
    }
}

/// `None` if the batch is malformed.
pub(super) fn codec_of(batch: &StoredBatch) -> Option<Compression> {
    BatchHeader::parse(&batch.bytes).and_then(|h| h.attributes.compression()).ok()
}

pub(super) fn is_compressed(batch: &StoredBatch) -> bool {
    codec_of(batch).is_some_and(|codec| codec != Compression::None)
}

/// What a decoded record counts for in flow control.
pub(super) fn counted_size(r: &Record) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = r.headers.iter().map(|h| HEADER_OVERHEAD + h.key.len() + len(&h.value)).sum();
    RECORD_OVERHEAD + len(&r.key) + len(&r.value) + headers
}

#[cfg(test)]
mod tests {
    use tidemill_record::BatchBuilder;
    use tidemill_types::TopicId;

    use super::*;

    /// Three records of 1 000 bytes.
    fn batch(base: i64, compression: Compression) -> StoredBatch {
        let mut b = BatchBuilder::new(Limits::DEFAULT);
        for _ in 0..3 {
            b.append(5, None, Some(&[7; 1_000]), &[]).unwrap();
        }
        StoredBatch {
            base_offset: Offset(base),
            append_time_ms: 0,
            bytes: b.finish(compression, None).unwrap(),
        }
    }

    fn chunk(from: i64) -> Chunk {
        Chunk::new(PartitionId { topic: TopicId(1), index: 0 }, "t".into(), Offset(from), Offset(6), None)
    }

    fn take(chunk: &mut Chunk, records: usize, bytes: usize) -> (Vec<i64>, Stop) {
        let (part, _, stop) = chunk.take(&mut Room { records, bytes, is_empty: true });
        (part.records.iter().map(|(offset, _)| offset.0).collect(), stop)
    }

    #[test]
    fn responses_continue_inside_a_batch() {
        let mut c = chunk(1);
        assert!(c.open(&[batch(0, Compression::None), batch(3, Compression::Zstd)], &mut 10_000));
        assert_eq!(take(&mut c, 9, 1), (vec![1], Stop::ResponseFull));
        assert_eq!(take(&mut c, 9, 2_500), (vec![2, 3], Stop::ResponseFull));
        assert_eq!(take(&mut c, 1, 9_000), (vec![4], Stop::ResponseFull));
        assert_eq!(take(&mut c, 9, 9_000), (vec![5], Stop::ChunkEmpty));
    }

    #[test]
    fn decompression_stops_at_the_allowance_and_skips_nothing() {
        let mut c = chunk(0);
        assert!(!c.open(&[batch(0, Compression::Gzip), batch(3, Compression::Gzip)], &mut 4_000));
        assert_eq!(take(&mut c, 9, 9_000), (vec![0, 1, 2], Stop::ChunkEmpty));
        assert_eq!(c.next, Offset(3));
    }

    #[test]
    fn an_unreadable_batch_is_reported_after_the_records_before_it() {
        let mut bad = batch(3, Compression::Gzip);
        let mut bytes = bad.bytes.to_vec();
        bytes[tidemill_record::HEADER_BYTES] ^= 0xff;
        bad.bytes = bytes.into();
        let (mut c, mut allowance) = (chunk(0), Limits::DEFAULT.inflated);
        assert!(c.open(&[batch(0, Compression::None), bad], &mut allowance));
        let (offsets, stop) = take(&mut c, 9, 9_000);
        assert_eq!((offsets, c.next), (vec![0, 1, 2], Offset(3)));
        assert!(matches!(stop, Stop::Unreadable(e) if e.to_string().contains("t/0 at offset 3")));
    }

    #[test]
    fn stored_batches_are_taken_whole_up_to_a_damaged_one() {
        let (good, mut bad) = (batch(0, Compression::Gzip), batch(3, Compression::None));
        let mut bytes = bad.bytes.to_vec();
        bytes[100] ^= 1;
        bad.bytes = bytes.into();
        let mut c = chunk(1).with_stored(vec![good.clone(), bad]);
        let (_, batches, stop) = c.take_stored(&mut Room { records: 9, bytes: 9, is_empty: false });
        assert_eq!((batches, stop, c.next), (vec![], Stop::ResponseFull, Offset(1)));
        let (_, batches, stop) = c.take_stored(&mut Room { records: 9, bytes: 9, is_empty: true });
        assert_eq!((batches, c.next), (vec![(good, Offset(3))], Offset(3)));
        assert!(matches!(stop, Stop::Unreadable(e) if e.to_string().contains("t/0 at offset 3")));
    }

    #[test]
    fn a_limit_ends_a_chunk_inside_a_batch() {
        let batches = vec![batch(0, Compression::None), batch(3, Compression::None)];
        let mut opened = chunk(0);
        assert!(opened.open(&batches, &mut 0));
        opened.stop_at(Offset(2));
        assert_eq!((take(&mut opened, 9, 9_000), opened.next), ((vec![0, 1], Stop::ChunkEmpty), Offset(2)));
        let mut stored = chunk(0).with_stored(batches.clone());
        stored.stop_at(Offset(2));
        let (_, taken, _) = stored.take_stored(&mut Room { records: 9, bytes: 9_000, is_empty: true });
        assert_eq!((taken, stored.next), (vec![(batches[0].clone(), Offset(2))], Offset(2)));
    }

    #[test]
    fn a_filter_skips_records_and_the_chunk_still_reaches_its_end() {
        let keyed = |base, keys: [&str; 3]| {
            let mut b = BatchBuilder::new(Limits::DEFAULT);
            for key in keys {
                b.append(5, Some(key.as_bytes()), None, &[]).unwrap();
            }
            StoredBatch { bytes: b.finish(Compression::Lz4, None).unwrap(), ..batch(base, Compression::None) }
        };
        let batches = [keyed(0, ["a.eu", "b.us", "c.eu"]), keyed(3, ["d.us", "e.eu", "f.us"])];
        let filtered = |pattern: &str| {
            let (mut c, mut filter) = (chunk(1), RecordFilter::default());
            filter.add_keys(pattern).unwrap();
            assert!(c.open(&batches, &mut 10_000));
            c.select(&filter);
            c
        };
        let mut c = filtered("*.eu");
        assert_eq!((take(&mut c, 1, 9_000), c.next), ((vec![2], Stop::ResponseFull), Offset(3)));
        assert_eq!((take(&mut c, 1, 9_000), c.next), ((vec![4], Stop::ChunkEmpty), Offset(6)));
        let mut c = filtered("*.asia");
        assert_eq!((take(&mut c, 1, 9_000), c.next), ((vec![], Stop::ChunkEmpty), Offset(6)));
    }
}
