//! Reads one partition in either direction. The log can only be read forwards, and any offset may be without a record.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::json;
use tidemill_broker_core::{
    Deadline, RequestError,
    api::{FetchedPartition, Record},
};
use tidemill_types::Offset;

use super::decode::Row;

/// The limits of one read, in bytes. A single larger record is still read.
pub(super) const MIN_READ: usize = 4 << 10;
pub(super) const MAX_READ: usize = 1 << 20;
/// Shorter than a request's timeout, so that one slow partition does not fail the others.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);
/// The assumed size of a partition's records until some have been read, in bytes.
const USUAL_RECORD: usize = 1 << 10;
/// What a record or a header counts as besides its bytes, so that empty ones are bounded too.
const OVERHEAD: usize = 64;

/// The committed records of a topic.
pub(super) trait Log: Sync {
    fn read(
        &self,
        partition: u32,
        from: Offset,
        max_bytes: u32,
    ) -> BoxFuture<'_, Result<FetchedPartition, RequestError>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Older,
    Newer,
}

/// What all partitions of a request have in common.
pub(super) struct Query<'a> {
    pub(super) log: &'a dyn Log,
    pub(super) direction: Direction,
    /// The key that a record must have, unless this is empty.
    pub(super) key: &'a str,
    /// What its key, its value or a header must contain.
    pub(super) text: &'a str,
    /// The largest read, from [`MIN_READ`] to [`MAX_READ`].
    pub(super) read_bytes: usize,
}

impl Query<'_> {
    pub(super) fn is_search(&self) -> bool {
        !self.key.is_empty() || !self.text.is_empty()
    }

    fn matches(&self, record: &Record) -> bool {
        let contains = |part: &Option<Bytes>| {
            part.as_ref().is_some_and(|part| part.utf8_chunks().any(|c| c.valid().contains(self.text)))
        };
        (self.key.is_empty() || record.key.as_deref() == Some(self.key.as_bytes()))
            && (self.text.is_empty()
                || contains(&record.value)
                || contains(&record.key)
                || record.headers.iter().any(|h| h.key.contains(self.text) || contains(&h.value)))
    }
}

/// A matching record, cut to what a list shows.
pub(super) struct Found {
    offset: Offset,
    pub(super) time_ms: i64,
    pub(super) row: Row,
}

/// The part of a partition that is left to read. A position is between two records: position 5 is just before offset 5.
pub(super) struct Lane {
    pub(super) partition: u32,
    direction: Direction,
    /// Where the next read continues.
    frontier: Offset,
    /// Where reading ends.
    limit: Offset,
    /// Records that were read but not taken, in the order of the direction.
    pub(super) found: VecDeque<Found>,
    /// How many offsets the next backward read covers, if the last one found too few records.
    width: Option<i64>,
    /// The average size of the records in the last read.
    record_bytes: usize,
    /// How many records were examined.
    pub(super) scanned: usize,
    /// An open transaction hides the end of the partition.
    pub(super) has_open_transaction: bool,
    /// Why it cannot be read further in this request.
    pub(super) error: Option<RequestError>,
}

impl Lane {
    pub(super) fn new(partition: u32, direction: Direction, start: Offset, limit: Offset) -> Self {
        Self {
            partition,
            direction,
            frontier: start,
            limit: if direction == Direction::Older { limit.min(start) } else { limit.max(start) },
            found: VecDeque::new(),
            width: None,
            record_bytes: USUAL_RECORD,
            scanned: 0,
            has_open_transaction: false,
            error: None,
        }
    }

    /// Where the next request continues.
    pub(super) fn position(&self) -> Offset {
        self.found.front().map_or(self.frontier, |found| self.position_of(found.offset))
    }

    /// The position from which `offset` is read next.
    fn position_of(&self, offset: Offset) -> Offset {
        if self.direction == Direction::Older { Offset(offset.0 + 1) } else { offset }
    }

    /// The offsets between the position and the limit.
    pub(super) fn remaining(&self) -> u64 {
        self.position().0.abs_diff(self.limit.0)
    }

    /// Whether its next record is unknown, and a step may find it.
    pub(super) fn needs_step(&self) -> bool {
        self.found.is_empty() && self.frontier != self.limit && self.error.is_none()
    }

    /// Leaves the records that were not taken to the next request.
    pub(super) fn put_back(&mut self) {
        self.frontier = self.position();
        self.found.clear();
    }

    /// Advances by at least one offset or sets `error`, and finds at most `want` records. Returns the bytes that it read.
    pub(super) async fn step(&mut self, query: &Query<'_>, want: usize) -> usize {
        let mut bytes = 0;
        let result = Deadline::within(STEP_TIMEOUT).bound(self.advance(query, want, &mut bytes)).await;
        self.error = result.unwrap_or_else(|_| Err(RequestError::deadline())).err();
        bytes
    }

    async fn advance(
        &mut self,
        query: &Query<'_>,
        want: usize,
        bytes: &mut usize,
    ) -> Result<(), RequestError> {
        let fitting = (query.read_bytes / 2 / self.record_bytes).max(1);
        let wanted = if query.is_search() { fitting } else { want.min(fitting) };
        let mut width = self.width.take().unwrap_or(i64::try_from(wanted).unwrap_or(1));
        if self.direction == Direction::Newer {
            let read = self.read(query, self.frontier, width, bytes).await?;
            let (from, to) = (self.frontier, read.next_offset.min(self.limit));
            let records: Vec<_> = read.records.iter().filter(|(o, _)| (from..to).contains(o)).collect();
            self.examine(query, &records, want, to);
            return Ok(());
        }
        // Only a read that reaches the frontier shows which record is the last one before it.
        loop {
            let (from, to) = (Offset(self.frontier.0.saturating_sub(width)).max(self.limit), self.frontier);
            let read = self.read(query, from, width, bytes).await?;
            if read.next_offset < to {
                width = (to.0 - read.next_offset.0 + 1) / 2;
                continue;
            }
            let records: Vec<_> = read.records.iter().rev().filter(|(o, _)| (from..to).contains(o)).collect();
            self.width = (records.len() * 2 <= wanted).then_some(width.saturating_mul(2));
            self.examine(query, &records, want, from);
            return Ok(());
        }
    }

    /// One read that is large enough for about `width` records, and that ends after `from`.
    async fn read(
        &mut self,
        query: &Query<'_>,
        from: Offset,
        width: i64,
        bytes: &mut usize,
    ) -> Result<FetchedPartition, RequestError> {
        let expected = usize::try_from(width).unwrap_or(usize::MAX).saturating_mul(2 * self.record_bytes);
        let max_bytes = u32::try_from(expected.clamp(MIN_READ, query.read_bytes)).unwrap_or(u32::MAX);
        let read = query.log.read(self.partition, from, max_bytes).await?;
        if read.next_offset <= from {
            return Err(RequestError::not_ready(&format!("offset {from} cannot be read yet")));
        }
        let total: usize = read.records.iter().map(|(_, record)| size(record)).sum();
        *bytes += total.max(MIN_READ);
        self.record_bytes = total.checked_div(read.records.len()).unwrap_or(self.record_bytes);
        self.has_open_transaction = read.last_stable_offset < read.high_watermark;
        Ok(read)
    }

    /// Keeps the first `want` matches of `records`, which are all that there are between the frontier and `end`.
    fn examine(&mut self, query: &Query<'_>, records: &[&(Offset, Record)], want: usize, end: Offset) {
        for (offset, record) in records.iter().copied() {
            if self.found.len() >= want {
                self.frontier = self.position_of(*offset);
                return;
            }
            self.scanned += 1;
            if query.matches(record) {
                let mut row = Row::new(record.key.as_deref(), record.value.as_deref(), &record.headers);
                (row.json["partition"], row.json["offset"], row.json["timeMs"]) =
                    (json!(self.partition), json!(offset.0), json!(record.timestamp_ms));
                self.found.push_back(Found { offset: *offset, time_ms: record.timestamp_ms, row });
            }
        }
        self.frontier = end;
    }
}

fn size(record: &Record) -> usize {
    let len = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|h| OVERHEAD + h.key.len() + len(&h.value)).sum();
    OVERHEAD + len(&record.key) + len(&record.value) + headers
}
