//! What the responses to fetches mean for a partition.

use std::{ops::Range, time::Duration};

use tidemill_broker_core::api::StoppedBatch;
use tidemill_kafka_wire::{Code, messages::FetchedPartition};
use tidemill_partition_log::{MirrorPosition, MirroredAppend};
use tidemill_types::{Offset, mirror::StopReason};
use tokio::time::Instant;

use super::{Follower, Moment, Write};
use crate::copy::{
    backlog::elapsed,
    batches::{self, Selected, Unsupported},
    identity::Fingerprint,
};

impl Follower {
    /// The response to a fetch from the log's end.
    pub(in crate::copy) fn on_fetch(
        &mut self,
        position: &MirrorPosition,
        fetched: &FetchedPartition,
        at: Moment,
    ) -> Option<Write> {
        let end = position.next_offset;
        match fetched.error {
            Code::NONE => {}
            Code::OFFSET_OUT_OF_RANGE => self.is_out_of_range = true,
            Code::CORRUPT_MESSAGE => {
                return self.on_unsupported(end..Offset(end.0 + 1), "the source reports it as corrupt");
            }
            code => self.reject(code, at.now),
        }
        if fetched.error != Code::NONE {
            return None;
        }
        if fetched.high_watermark < 0 {
            self.lose_route("the source returns no high watermark", at.now);
            return None;
        }
        if let Some(compared) = &mut self.compared {
            compared.last_fetch = Some(at.now);
        }
        self.lag.sample(Offset(fetched.high_watermark), at.now);
        self.waiting.hear(Offset(fetched.high_watermark));
        self.source_start = Offset(fetched.log_start);
        if end.0 < fetched.lost_until && fetched.lost_until <= fetched.high_watermark {
            return Some(Write::Lost(Offset(fetched.lost_until)));
        }
        let selected = match batches::select_readable(end, fetched, self.local.is_compacted) {
            Ok(selected) => selected,
            Err(Unsupported { offset, next, why }) => {
                let skip = self.on_unsupported(Offset(offset)..next, &why);
                return skip.filter(|_| !self.waits_for_note(position, next, at));
            }
        };
        if let Some(ms) = selected.as_ref().and_then(|found| found.first_timestamp_ms)
            && ms <= at.wall_ms
        {
            self.waiting.starts_at(ms);
        }
        if let Some(why) = selected.as_ref().and_then(|found| self.missed_tombstones(position, found, at)) {
            self.stop(StopReason::TombstonesMissed, &why);
            return None;
        }
        let is_current = selected.as_ref().map_or(end, |found| found.next).0 >= readable_end(fetched);
        if is_current {
            self.waiting.catch_up();
        }
        let Some(Selected { batches, next, epoch, .. }) = selected else {
            if is_current || fetched.records.0.is_empty() {
                self.succeed();
            } else {
                self.fail(&format!("the source returns no usable batch at offset {end}"), at.now);
            }
            return None;
        };
        if self.waits_for_note(position, next, at) {
            return None;
        }
        let append = MirroredAppend { expected_offset: end, batches, next_offset: next, source_epoch: epoch };
        let withheld = batches::withheld(end..next, fetched);
        Some(if withheld.is_empty() { Write::Append(append) } else { Write::Incomplete(append, withheld) })
    }

    /// The batch at these offsets cannot be stored. It stops the topic, unless an administrator has asked to skip it.
    pub(in crate::copy) fn on_unsupported(&mut self, offsets: Range<Offset>, why: &str) -> Option<Write> {
        if offsets.start < self.local.lost_end {
            return Some(Write::Lost(offsets.end));
        }
        let batch = StoppedBatch { partition: self.index, offset: offsets.start };
        self.verdict.get_or_insert_with(|| (StopReason::UnsupportedBatch, batch.detail(why)));
        None
    }

    /// The response to a fetch of the record `last`. `is_crowded` says that other partitions may have used up its bytes.
    pub(in crate::copy) fn on_comparison(
        &mut self,
        (last, latest): (Fingerprint, u64),
        fetched: &FetchedPartition,
        is_crowded: bool,
        now: Instant,
    ) {
        let offset = last.offset;
        match fetched.error {
            Code::NONE if readable_end(fetched) <= offset.0 => {
                self.lose_route(
                    &format!("the source has not committed offset {offset}, which is already copied"),
                    now,
                );
            }
            Code::NONE if is_crowded && fetched.records.0.is_empty() => {}
            Code::NONE if last.is_contradicted_by(fetched) => {
                let why =
                    format!("the source has another record at offset {offset} than the one that was copied");
                self.stop(StopReason::SourceRecreated, &why);
            }
            // The next fetch finds out whether these errors concern the log's end too.
            Code::NONE | Code::OFFSET_OUT_OF_RANGE | Code::CORRUPT_MESSAGE => self.set_compared(latest),
            code => self.reject(code, now),
        }
    }

    /// How long the source has had the record at `offset`, and its `delete.retention.ms`, if that is shorter. It may then have
    /// removed a tombstone there for a key that the local log has.
    fn overdue(&self, position: &MirrorPosition, offset: Offset, at: Moment) -> Option<(Duration, Duration)> {
        let retention = self.cleanup?.tombstone_retention?;
        if self.waiting.is_first_copy() || position.next_offset <= position.log_start {
            return None;
        }
        self.waiting.waited(&self.lag, offset, at).filter(|waited| *waited > retention).zip(Some(retention))
    }

    /// Why the topic must stop, if a gap in `found` may be a removed tombstone.
    fn missed_tombstones(&self, position: &MirrorPosition, found: &Selected, at: Moment) -> Option<String> {
        let gap = found.first_gap?;
        let (_, retention) = self.overdue(position, gap, at)?;
        // After a quiet time, nothing that is missing can be older than the record that follows the local end.
        let oldest = found.first_timestamp_ms.and_then(|ms| elapsed(ms, at.wall_ms));
        oldest.is_none_or(|age| age > retention).then(|| {
format!(
"the records from offset {gap} on have waited for longer than the source's delete.retention.ms ({}), so deleted keys could survive",
retention.as_millis()
)
})
    }

    /// Whether a write up to `next` must wait. It restarts a new owner's clock, so the quorum must first know that the rest is overdue.
    fn waits_for_note(&mut self, position: &MirrorPosition, next: Offset, at: Moment) -> bool {
        let waits = self
            .overdue(position, next, at)
            .is_some_and(|(waited, retention)| self.waiting.lacks_note(waited, retention));
        if waits {
            self.fail("the quorum has not stored how long the partition has lagged", at.now);
        }
        waits
    }
}

/// The offset up to which a reader of committed records can get.
fn readable_end(fetched: &FetchedPartition) -> i64 {
    if fetched.last_stable_offset < 0 { fetched.high_watermark } else { fetched.last_stable_offset }
}
