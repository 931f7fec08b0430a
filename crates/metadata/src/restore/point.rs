//! Recovery points: the partitions up to given ends, as objects, and back again.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_types::recovery::{PartitionEnd, RecoveryPoint, SavedPartition};
use tidemill_types::restore::GroupOffsets;
use tidemill_types::tier::{TierRecord, TierSegment};
use tidemill_types::{ChainElement, LedgerId, Offset, PartitionId, PartitionRecord, TopicRecord};

use crate::cow::CowMap;
use crate::{SnapshotError, State};

/// Why the partitions of a recovery point cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSaved {
    /// Records before the ends are not in the bucket yet.
    #[error("{offsets} offsets of {partitions} partitions are not uploaded yet, starting with {first}")]
    Uploading {
        /// The first of the partitions, as `TOPIC/INDEX`.
        first: String,
        /// Their number.
        partitions: usize,
        /// The offsets that they have yet to upload.
        offsets: u64,
    },
    /// The ledger with this partition's last record was replaced, so the ends are of no more use.
    #[error("the ledgers of {0} were rewritten before they were saved")]
    Rewritten(String),
}

/// The body of a recovery point's object.
///
/// # Errors
/// None in practice.
pub fn encode_point(point: &RecoveryPoint) -> Result<Vec<u8>, SnapshotError> {
    postcard::to_vec(point).map_err(|e| SnapshotError::Record(e.to_string()))
}

/// The inverse of [`encode_point`].
///
/// # Errors
/// The bytes are not a recovery point.
pub fn decode_point(bytes: &[u8]) -> Result<RecoveryPoint, SnapshotError> {
    postcard::from_bytes(bytes).map_err(|e| SnapshotError::Record(e.to_string()))
}

/// Reads the committed offsets of a catalog.
///
/// # Errors
/// The bytes are not a list of offsets.
pub fn decode_offsets(bytes: &[u8]) -> Result<Vec<GroupOffsets>, SnapshotError> {
    postcard::from_bytes(bytes).map_err(|e| SnapshotError::Record(e.to_string()))
}

impl State {
    /// The objects that hold each partition up to its end in `ends`, which were taken before this state. A partition without an
    /// end was created since, and is empty. An excluded topic has what was uploaded.
    ///
    /// # Errors
    /// [`NotSaved`].
    pub fn save_partitions(
        &self,
        ends: &BTreeMap<PartitionId, PartitionEnd>,
        is_excluded: impl Fn(&TopicRecord) -> bool,
    ) -> Result<Vec<SavedPartition>, NotSaved> {
        let (mut all, mut waiting, mut offsets) = (Vec::new(), Vec::new(), 0);
        for p in self.partitions() {
            let Some(topic) = self.topic(p.id.topic).filter(|t| !t.name.is_internal() && !t.deleting) else {
                continue;
            };
            let name = || format!("{}/{}", topic.name, p.id.index);
            let mut saved = SavedPartition {
                partition: p.id,
                topic: topic.name.clone(),
                excluded: is_excluded(topic),
                log_start: p.log_start,
                deleted: 0,
                segments: self.uploaded_prefix(p),
            };
            let uploaded = saved.segments.last().map_or(p.log_start, TierSegment::end);
            match ends.get(&p.id) {
                _ if saved.excluded => {}
                None => (saved.log_start, saved.segments) = (Offset(0), Vec::new()),
                Some(end) => {
                    saved.deleted =
                        p.log_start.min(end.end).0.saturating_sub(end.log_start.0).max(0).unsigned_abs();
                    if end.end <= p.log_start {
                        saved.segments.clear();
                    } else if !p.chain.iter().any(|e| Some(e.ledger) == end.ledger) {
                        return Err(NotSaved::Rewritten(name()));
                    } else if uploaded < end.end {
                        waiting.push(name());
                        offsets += end.end.0.abs_diff(uploaded.0);
                    } else {
                        cut(&mut saved.segments, end).ok_or_else(|| NotSaved::Rewritten(name()))?;
                    }
                }
            }
            all.push(saved);
        }
        match waiting.first() {
            Some(first) => {
                Err(NotSaved::Uploading { first: first.clone(), partitions: waiting.len(), offsets })
            }
            None => Ok(all),
        }
    }

    /// The segments at the front of a chain, unless they end before the log start.
    fn uploaded_prefix(&self, p: &PartitionRecord) -> Vec<TierSegment> {
        let tier = self.tier_record(p.id);
        let with_records =
            p.chain.iter().filter(|e| self.ledger(e.ledger).is_some_and(|l| l.records != Some(0)));
        let segments: Vec<TierSegment> =
            with_records.map_while(|e| tier.segment(e.ledger).copied()).collect();
        if segments.last().is_some_and(|s| s.end() >= p.log_start) { segments } else { Vec::new() }
    }

    /// The offset after the records of a partition that are in the bucket.
    #[must_use]
    pub fn uploaded_end(&self, partition: PartitionId) -> Option<Offset> {
        self.uploaded_prefix(self.partition(partition)?).last().map(TierSegment::end)
    }

    /// Gives every partition its saved chain, or an empty one.
    pub(super) fn rewind(&mut self, saved: &[SavedPartition]) {
        let saved: BTreeMap<PartitionId, &SavedPartition> = saved.iter().map(|s| (s.partition, s)).collect();
        let partitions: Vec<PartitionRecord> = self.partitions().cloned().collect();
        self.tiers = CowMap::default();
        for mut p in partitions {
            for ledger in self.ledgers_created_for(p.id) {
                self.drop_ledger(ledger);
            }
            let (log_start, segments) =
                saved.get(&p.id).map_or((Offset(0), Vec::new()), |s| (s.log_start, s.segments.clone()));
            for segment in &segments {
                self.put_ledger(segment.ledger_record(p.id, p.epoch));
                // The catalog is older than the recovery point if newer ones were deleted.
                let LedgerId(id) = segment.ledger;
                self.counters.next_ledger = self.counters.next_ledger.max(id.saturating_add(1));
            }
            p.chain = segments
                .iter()
                .map(|s| ChainElement { ledger: s.ledger, base_offset: s.base_offset })
                .collect();
            p.log_start = log_start;
            self.put_tier(TierRecord { partition: p.id, upload: None, segments });
            self.partitions.insert(p.id, Arc::new(p));
        }
        self.garbage = CowMap::default();
    }
}

/// Removes everything after `end`. `None` if the segments are not those that `end` was taken from.
fn cut(segments: &mut Vec<TierSegment>, end: &PartitionEnd) -> Option<()> {
    segments.retain(|s| s.base_offset < end.end);
    let last = segments.last_mut().filter(|s| Some(s.ledger) == end.ledger)?;
    if last.end() > end.end {
        last.last_entry = end.last_entry?;
        last.records = end.end.0.abs_diff(last.base_offset.0);
        last.last_append_ms = end.last_append_ms;
        last.max_timestamp_ms = end.max_timestamp_ms;
    }
    Some(())
}
