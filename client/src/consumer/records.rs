//! The records of a batch: its bytes once, and where each record lies in them.

use std::ops::Range;

use bytes::Bytes;
use tidemill_record::{BatchError, Header, Records};
use tidemill_types::RecordFilter;

use super::ConsumedRecord;

/// Checked records with rising offsets. [`Self::iter`] lends them, which costs next to nothing; `into_iter` gives [`ConsumedRecord`]s that
/// can be kept.
#[derive(Clone, Default)]
pub struct ConsumedRecords {
    data: Bytes,
    headers: Vec<Header>,
    rows: Vec<Row>,
}

/// A [`ConsumedRecord`] that is borrowed from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// Its offset.
    pub offset: i64,
    /// ms since the Unix epoch; -1 for none.
    pub timestamp: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: Option<&'a [u8]>,
    /// Headers in the producer's order.
    pub headers: &'a [Header],
}

#[derive(Clone, Copy, Debug)]
struct Row {
    offset: i64,
    timestamp: i64,
    key: Span,
    value: Span,
    headers: Span,
}

/// An optional range in eight bytes: none ends before it starts.
#[derive(Clone, Copy, Debug)]
struct Span(u32, u32);

/// Most bytes of a batch's records.
pub(super) const MAX_BYTES: usize = u32::MAX as usize;

impl Span {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "within MAX_BYTES")]
    fn new(range: Option<Range<usize>>) -> Self {
        range.map_or(Self(1, 0), |r| Self(r.start as u32, r.end as u32))
    }

    #[inline]
    fn of<T>(self, all: &[T]) -> Option<&[T]> {
        all.get(self.0 as usize..self.1 as usize)
    }
}

impl ConsumedRecords {
    /// Those from offset `from` on of a batch at `base`, as far as they can be read, and why the next one cannot.
    pub(super) fn read(mut opened: Records, base: i64, from: i64) -> (Self, Option<BatchError>) {
        let data = opened.data().clone();
        let count = usize::try_from(opened.header().count).unwrap_or(0).min(data.len());
        let (mut rows, mut headers) = (Vec::with_capacity(count), Vec::new());
        let error = loop {
            let before = headers.len();
            let r = match opened.next_placed(&mut headers) {
                Some(Ok(r)) => r,
                Some(Err(e)) => break Some(e),
                None => break None,
            };
            let offset = base.saturating_add(i64::from(r.offset_delta));
            if offset >= from {
                let (key, value) = (Span::new(r.key), Span::new(r.value));
                let headers = Span::new(Some(before..headers.len()));
                rows.push(Row { offset, timestamp: r.timestamp, key, value, headers });
            }
        };
        (Self { data, headers, rows }, error)
    }

    /// How many.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The one at `index`, from 0.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<RecordRef<'_>> {
        self.rows.get(index).map(|row| self.lend(row))
    }

    /// The one with the highest offset.
    #[must_use]
    pub fn last(&self) -> Option<RecordRef<'_>> {
        self.rows.last().map(|row| self.lend(row))
    }

    /// All, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = RecordRef<'_>> {
        self.rows.iter().map(|row| self.lend(row))
    }

    /// Drops those at and behind `offset`.
    pub fn keep_below(&mut self, offset: i64) {
        self.rows.truncate(self.rows.partition_point(|r| r.offset < offset));
    }

    /// Removes the first `count`, and returns them.
    pub(super) fn take_first(&mut self, count: usize) -> Self {
        let rows: Vec<Row> = self.rows.drain(..count.min(self.rows.len())).collect();
        let headers = self.headers[..rows.last().map_or(0, |row| row.headers.1 as usize)].to_vec();
        Self { data: self.data.clone(), headers, rows }
    }

    /// Drops those that `filter` does not take.
    pub fn keep_matching(&mut self, filter: &RecordFilter) {
        if filter.is_empty() {
            return;
        }
        let Self { data, headers, rows } = self;
        rows.retain(|row| {
            let own = row.headers.of(&headers[..]).unwrap_or_default();
            let own = own.iter().map(|h| (&h.key[..], h.value.as_deref()));
            filter.takes(row.key.of(&data[..]), row.value.of(&data[..]), own)
        });
    }

    #[inline]
    fn lend(&self, row: &Row) -> RecordRef<'_> {
        RecordRef {
            offset: row.offset,
            timestamp: row.timestamp,
            key: row.key.of(&self.data),
            value: row.value.of(&self.data),
            headers: row.headers.of(&self.headers).unwrap_or_default(),
        }
    }
}

impl PartialEq for ConsumedRecords {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for ConsumedRecords {}

impl std::fmt::Debug for ConsumedRecords {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl IntoIterator for ConsumedRecords {
    type Item = ConsumedRecord;
    type IntoIter = std::vec::IntoIter<ConsumedRecord>;

    fn into_iter(self) -> Self::IntoIter {
        let share = |part: Option<&[u8]>| part.map(|p| self.data.slice_ref(p));
        let own = |RecordRef { offset, timestamp, key, value, headers }| ConsumedRecord {
            offset,
            timestamp,
            key: share(key),
            value: share(value),
            headers: headers.to_vec(),
        };
        self.iter().map(own).collect::<Vec<_>>().into_iter()
    }
}

/// Copies them: for tests of what handles batches. Panics above 4 GiB.
impl FromIterator<ConsumedRecord> for ConsumedRecords {
    fn from_iter<I: IntoIterator<Item = ConsumedRecord>>(records: I) -> Self {
        let (mut data, mut all, mut rows) = (Vec::new(), Vec::new(), Vec::new());
        for r in records {
            let [key, value] = [r.key, r.value].map(|part| {
                Span::new(part.map(|bytes| {
                    data.extend_from_slice(&bytes);
                    data.len() - bytes.len()..data.len()
                }))
            });
            let headers = Span::new(Some(all.len()..all.len() + r.headers.len()));
            all.extend(r.headers);
            rows.push(Row { offset: r.offset, timestamp: r.timestamp, key, value, headers });
        }
        assert!(data.len() <= MAX_BYTES, "no batch has {} bytes", data.len());
        Self { data: data.into(), headers: all, rows }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_record::{BatchBuilder, Compression, HeaderRef, Limits, records};

    use super::*;

    #[test]
    fn null_empty_and_headers_stay_with_their_records() {
        let header = |key| HeaderRef { key, value: None };
        for compression in [Compression::None, Compression::Lz4] {
            let mut builder = BatchBuilder::new(Limits::DEFAULT);
            builder.append(1, Some(b"passed"), None, &[header("a")]).unwrap();
            builder.append(2, None, Some(b""), &[header("b"), header("c")]).unwrap();
            builder.append(3, Some(b""), None, &[]).unwrap();
            builder.append(4, Some(b"k"), Some(b"v"), &[header("d")]).unwrap();
            let opened = records(&builder.finish(compression, None).unwrap(), &Limits::DEFAULT).unwrap();
            let want =
                opened.clone().map(Result::unwrap).zip(10..).skip(1).map(|(r, offset)| ConsumedRecord {
                    offset,
                    timestamp: r.timestamp,
                    key: r.key,
                    value: r.value,
                    headers: r.headers,
                });
            let (mut read, error) = ConsumedRecords::read(opened, 10, 11);
            assert_eq!(error, None);
            assert!(read.clone().into_iter().eq(want.clone()), "{read:?}");
            let mut rest = read.clone();
            let first = rest.take_first(1);
            assert!(first.len() == 1 && first.into_iter().chain(rest).eq(want.clone()));
            read.keep_below(13);
            assert_eq!(read, want.take(2).collect());
        }
    }
}
