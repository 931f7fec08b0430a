//! Tells whether a topic without an ID is still the one that was copied, by comparing the last copied record with the source's.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use bytes::Bytes;
use tidemill_kafka_client::readable::LIMITS;
use tidemill_kafka_wire::messages::FetchedPartition;
use tidemill_partition_log::{FetchError, MirrorPosition, PartitionLog};
use tidemill_record::records;
use tidemill_types::Offset;
use tokio::time::Instant;

use super::{batches, lag::SILENCE};

/// How far before the log's end each read for a record begins. Markers and aborted transactions leave offsets without one.
const DISTANCES: [i64; 6] = [1, 2, 16, 256, 4_096, 65_536];
const READ_BYTES: usize = 64 << 10;

/// A record, reduced to what compaction at either side leaves unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    pub(super) offset: Offset,
    hash: u64,
}

/// Those of a batch's records, up to the first that cannot be read.
fn fingerprints(base: Offset, batch: &Bytes) -> impl Iterator<Item = Fingerprint> {
    records(batch, &LIMITS).into_iter().flatten().map_while(Result::ok).map(move |record| {
        let mut hasher = DefaultHasher::new();
        (record.timestamp, &record.key, &record.value).hash(&mut hasher);
        Fingerprint { offset: Offset(base.0 + i64::from(record.offset_delta)), hash: hasher.finish() }
    })
}

impl Fingerprint {
    /// That of a record at or near the log's durable end, if there is one.
    pub(super) async fn near_end(
        log: &Arc<PartitionLog>,
        position: &MirrorPosition,
    ) -> Result<Option<Self>, FetchError> {
        let mut searched = position.durable_end;
        for distance in DISTANCES {
            if searched <= position.log_start {
                break;
            }
            searched = Offset(position.durable_end.0 - distance).max(position.log_start);
            if let Some(batch) = log.read(searched, READ_BYTES).await?.batches.last() {
                return Ok(fingerprints(batch.base_offset, &batch.bytes).last());
            }
        }
        Ok(None)
    }

    /// Whether a fetch from this offset shows something else there. A record that compaction has removed proves nothing.
    pub(super) fn is_contradicted_by(self, fetched: &FetchedPartition) -> bool {
        let Ok(Some(selected)) = batches::select(self.offset, fetched) else { return false };
        let first = selected.batches.first();
        let theirs = first.and_then(|batch| {
            fingerprints(batch.header.base_offset, &batch.bytes).find(|record| record.offset == self.offset)
        });
        theirs.map_or(selected.first_gap != Some(self.offset), |theirs| theirs != self)
    }
}

/// A comparison that has found no difference. It holds while fetches follow each other without a pause or a new connection,
/// because one of them fails when the topic is deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Compared {
    /// The number of the latest connection at that time.
    pub(super) connection: u64,
    pub(super) last_fetch: Option<Instant>,
}

impl Compared {
    pub(super) fn holds(self, connection: u64, now: Instant) -> bool {
        connection <= self.connection && self.last_fetch.is_none_or(|at| now - at <= SILENCE)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_record::control::MarkerKind;

    use super::*;
    use crate::copy::batches::tests::{data, marker, response};

    #[test]
    fn another_record_or_a_marker_contradicts_the_copy_and_a_gap_does_not() {
        let same = response(9, vec![data(4, None)]);
        let copied = batches::select(Offset(4), &same).unwrap().unwrap().batches.remove(0);
        let last = fingerprints(Offset(4), &copied.bytes).last().unwrap();
        assert!(!last.is_contradicted_by(&same));
        assert!(!last.is_contradicted_by(&response(9, vec![data(7, None)])));
        assert!(last.is_contradicted_by(&response(9, vec![marker(5, 1, MarkerKind::Commit), data(7, None)])));
        assert!(Fingerprint { hash: !last.hash, ..last }.is_contradicted_by(&same));
    }

    #[test]
    fn a_pause_or_a_new_connection_needs_another_comparison() {
        let now = Instant::now();
        let compared = Compared { connection: 3, last_fetch: Some(now) };
        assert!(compared.holds(3, now + SILENCE));
        assert!(!compared.holds(4, now) && !compared.holds(3, now + 2 * SILENCE));
    }
}
