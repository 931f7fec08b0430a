//! The engine's figures, read at each scrape.

use std::{fmt, sync::Weak};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Unit,
};
use tidemill_storage::Histogram;

use crate::shared::Core;

/// Reads a bookie's engine as long as the bookie is there.
#[derive(Debug)]
pub(crate) struct EngineCollector(pub(crate) Weak<Core>);

impl Collector for EngineCollector {
    fn encode(&self, mut e: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(core) = self.0.upgrade() else { return Ok(()) };
        for (name, help, value) in core.watchdog.gauges() {
            let m = e.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)).encode(m)?;
        }
        let Some(engine) = core.engine() else { return Ok(()) };
        let (stats, info) = (engine.stats(), engine.info());
        for (name, help, value) in [
            ("groups", "Commit groups synced to disk, including closing groups", stats.groups),
            ("closing_groups", "Closing groups written by idle disks", stats.closing_groups),
            ("entries", "Entries synced", stats.entries),
            ("payload_bytes", "Bytes of entries synced", stats.payload_bytes),
            (
                "written_bytes",
                "Bytes written to segments by writes, including headers, padding and indexes",
                stats.bytes_written,
            ),
            ("rewritten_bytes", "Bytes written by rewriting segments", stats.rewritten_bytes),
            ("refused_fenced", "Writes rejected because the ledger is fenced", stats.refused_fenced),
            (
                "refused_read_only",
                "Writes rejected because a disk is full or the bookie is read-only",
                stats.refused_read_only,
            ),
            (
                "first_touches",
                "Writes that had to be checked with the metadata quorum first",
                stats.first_touches,
            ),
            (
                "conflicts",
                "Writes whose bytes differ from the stored entry with the same id; alert on any",
                stats.conflicts,
            ),
            ("replaced", "Corrupt entries that were replaced", stats.replaced),
            ("corrupt_reads", "Reads that found corrupt data; alert on any", stats.corrupt_reads),
            ("fences_waited", "Fence requests that waited for an accepted write", stats.fences_waited),
            (
                "fences_of_unknown",
                "Fence requests for ledgers that this bookie does not store",
                stats.fences_of_unknown,
            ),
            ("failed_writes", "Segments abandoned after a failed write", stats.failed_writes),
            ("sealed_segments", "Segments sealed", stats.sealed_segments),
            ("removed_segments", "Segments removed", stats.removed_segments),
            ("reused_segments", "Segments written into the file of a removed one", stats.reused_segments),
            (
                "sorted_segments",
                "Segments rewritten in ledger order to speed up reads",
                stats.sorted_segments,
            ),
            ("packed_entries", "Entries rewritten or copied into packed blocks", stats.packed_entries),
            ("scrubbed_bytes", "Bytes verified by the scrubber", stats.scrubbed_bytes),
            ("scrubbed_segments", "Segments verified by the scrubber", stats.scrubbed_segments),
            (
                "scrub_damaged_segments",
                "Segments in which the scrubber found a corrupt header, index or footer",
                stats.scrub_damaged_segments,
            ),
            ("scrub_failed_reads", "Segments that the scrubber could not read", stats.scrub_failed_reads),
        ] {
            let m = e.encode_descriptor(name, help, None, MetricType::Counter)?;
            ConstCounter::new(value).encode(m)?;
        }
        let sum = |f: fn(&tidemill_storage::LaneInfo) -> u64| info.lanes.iter().map(f).sum::<u64>();
        for (name, help, value) in [
            ("damaged_entries", "Stored entries known to be corrupt; alert on any", stats.damaged_entries),
            (
                "damaged_segments",
                "Segments whose corrupt metadata is not repaired yet; alert on any",
                stats.damaged_segments,
            ),
            ("queue_bytes", "Bytes of writes queued for a disk", stats.queue_bytes),
            ("ledgers", "Ledgers stored", info.ledgers as u64),
            ("segments", "Segments on all disks", sum(|l| l.segments as u64)),
            (
                "unsorted_segments",
                "Sealed segments that wait to be sorted by ledger",
                engine.unsorted_segments(),
            ),
            (
                "erasure_time_seconds",
                "The erasure time, or 0 without one",
                core.config.erasure_time_ms / 1_000,
            ),
            (
                "dead_bytes_age_seconds",
                "With an erasure time, the time since the oldest ledger that is still in a segment was deleted",
                engine.dead_bytes_age().as_secs(),
            ),
            ("segment_bytes", "Bytes of all segments", sum(|l| l.segment_bytes)),
            (
                "live_bytes",
                "Bytes in segments that belong to ledgers that still exist",
                sum(|l| l.live_bytes),
            ),
            ("free_bytes", "Free bytes on the data directories' file systems", sum(|l| l.free_bytes)),
            ("total_bytes", "Total bytes of the data directories' file systems", sum(|l| l.total_bytes)),
            (
                "reserve_bytes",
                "Bytes reserved for fencing, deletion and ledger recovery on full disks",
                sum(|l| l.reserve_bytes),
            ),
            (
                "writable_bytes",
                "Bytes that can be written before a full disk makes the bookie read-only",
                crate::space::writable_bytes(&info),
            ),
            (
                "has_headroom",
                "1 while the bookie has room for commits, acknowledgements and other writes that free space",
                u64::from(crate::space::has_headroom(&info)),
            ),
            ("limbo", "1 while the bookie recovers from possible data loss (limbo)", u64::from(info.limbo)),
            ("read_only", "1 while the bookie is read-only", u64::from(crate::space::is_read_only(&info))),
        ] {
            let m = e.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)).encode(m)?;
        }
        let (sum, count, buckets) = seconds(&stats.sync);
        let mut m = e.encode_descriptor(
            "fsync",
            "Time to sync one commit group to disk",
            Some(&Unit::Seconds),
            MetricType::Histogram,
        )?;
        m.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
    }
}

/// A histogram of µs as one of seconds: sum, count, `(upper bound, count)`.
#[expect(clippy::cast_precision_loss, reason = "times of a disk in seconds")]
fn seconds(h: &Histogram) -> (f64, u64, Vec<(f64, u64)>) {
    let last = h.buckets.len() - 1;
    let bound = |i: usize| if i == last { f64::INFINITY } else { Histogram::bound_us(i) as f64 / 1e6 };
    let buckets = h.buckets.iter().enumerate().map(|(i, &n)| (bound(i), n)).collect();
    (h.sum_us as f64 / 1e6, h.count, buckets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn micros_become_seconds_and_the_last_bucket_has_no_end() {
        let mut h = Histogram { count: 3, sum_us: 2_000_000, ..Histogram::default() };
        (h.buckets[0], h.buckets[19]) = (2, 1);
        let (sum, count, buckets) = seconds(&h);
        assert!((sum - 2.0).abs() < 1e-9 && count == 3);
        assert_eq!((buckets[0], buckets[19]), ((16e-6, 2), (f64::INFINITY, 1)));
    }
}
