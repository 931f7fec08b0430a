//! Compares the records that both sides should have: from the later log start to the local end, or to the promotion.

mod merge;
mod offsets;

use std::ops::Range;

use tidemill_broker_core::api::JobTopic;
use tidemill_proto::v1;
use tidemill_types::{ErrorCode, Offset, TopicName, Version, mirror::MirrorState};

use self::merge::{KEY_BYTES, Merge};
use super::{
    reader::{Reader, Side},
    remote::Remote,
    run::{Result, Run, counted, source_failed, span},
};
use crate::client::Bound;

/// The keys for which memory is reserved at a time.
const KEYS_PER_STEP: usize = 16_384;

pub(super) async fn run(run: &Run<'_>) -> Result<&'static str> {
    run.connect().await?;
    let mut all = Vec::new();
    for topic in &run.job.topics {
        let bounds = run.retry(|| run.job.bounds(topic)).await?;
        let copied = (0..)
            .zip(bounds)
            .map(|(index, b)| b.start..topic.promoted_end(index).unwrap_or(b.end).min(b.end));
        all.push((topic, copied.collect::<Vec<_>>()));
    }
    let total = all.iter().flat_map(|(_, ranges)| ranges).map(|range| span(range.start, range.end)).sum();
    run.begin("comparing records", total).await;
    let mut with_groups = Vec::new();
    for (topic, ranges) in all {
        let name = &topic.record.name;
        let remote = match Remote::open(run, topic).await? {
            Ok(remote) => remote,
            Err((reason, why)) => {
                run.error(reason, Some(name), why).await;
                continue;
            }
        };
        let cursor = run.retry(|| run.job.cursor(topic.partition(0))).await?;
        // A revert that has only begun has not changed the source.
        let is_reverted = cursor.is_some_and(|cursor| cursor.version > Version(0));
        with_groups.extend((!is_reverted).then_some(topic));
        let counts = Box::pin(compare_topic(&remote, &ranges, is_reverted)).await?;
        run.report_topic(topic, counts).await;
    }
    find_uncopied(run).await?;
    Box::pin(offsets::compare(run, &with_groups)).await?;
    Ok(if run.has_errors() { "Different" } else { "Equal" })
}

async fn find_uncopied(run: &Run<'_>) -> Result<()> {
    let listed = run.retry(|| async { run.pool.metadata(None).await.map_err(source_failed) }).await?.topics;
    for topic in listed {
        let name = topic.name.filter(|_| !topic.internal).and_then(|name| TopicName::new(&name).ok());
        if let Some(name) = name.filter(|name| run.job.leaves_out(name)) {
            run.error("TopicNotCopied", Some(&name), "the mirror selects it, and has not copied it").await;
        }
    }
    Ok(())
}

async fn compare_topic(
    remote: &Remote<'_>,
    ranges: &[Range<Offset>],
    is_reverted: bool,
) -> Result<v1::MirrorToolTopic> {
    let (topic, mut counts) = (remote.topic, v1::MirrorToolTopic::default());
    if let MirrorState::Stopped { reason, detail } = &topic.copy.state {
        remote.error(reason.name(), format!("the copy has stopped: {detail}")).await;
    }
    let copied = topic.promoted().map_or(ranges.len(), |promoted| promoted.ends.len());
    if (remote.partitions as usize) < copied {
        let why = format!("the source has {} of {copied} partitions", remote.partitions);
        remote.error("PartitionsMissing", why).await;
    }
    for index in 0..remote.partitions {
        // The local bounds were read first, so the source's cannot be older.
        let here = ranges.get(index as usize).cloned().unwrap_or(Offset(0)..Offset(0));
        let source =
            remote.offset(index, Bound::LogStart).await?..remote.offset(index, Bound::HighWatermark).await?;
        if let Some((reason, why)) = check_bounds(topic, &here, &source, is_reverted) {
            remote.error(reason, format!("partition {index} {why}")).await;
        }
        if topic.promoted().is_none() {
            counts.lag = counts.lag.saturating_add(span(here.end.max(source.start), source.end));
        }
        let mut merge = Merge::new(topic.record.config.cleanup.policy.compacts(), remote.compacts());
        let different = counts.different;
        merge.counts = counts;
        let common = here.start.max(source.start)..here.end.min(source.end);
        match compare_records(remote, index, common, is_reverted, &mut merge).await {
            Err(error) if error.code() == ErrorCode::Corrupt => {
                remote.error("Unreadable", error.to_string()).await;
            }
            result => result?,
        }
        if let Some((offset, what)) = merge.first {
            let count = merge.counts.different - different;
            let why = format!("partition {index}, offset {offset}: {what} (1 of {count})");
            remote.error("RecordsDiffer", why).await;
        }
        counts = merge.counts;
    }
    if counts.unverified > 0 {
        let why = "tombstones may have expired, or the keys exceed the broker's memory";
        let count = counted(counts.unverified, "record");
        remote.warn("Unverified", format!("one side lacks {count}; {why}")).await;
    }
    if is_reverted {
        remote.warn("Reverted", "only its records before the promotion are compared").await;
    }
    Ok(counts)
}

fn check_bounds(
    topic: &JobTopic,
    here: &Range<Offset>,
    source: &Range<Offset>,
    is_reverted: bool,
) -> Option<(&'static str, String)> {
    let ends = format!("ends at offset {} at the source, and its copy at {}", source.end, here.end);
    if source.end < here.end {
        Some(("Diverged", ends))
    } else if topic.promoted().is_some() {
        (source.end > here.end && !is_reverted).then_some(("SourceWritten", ends))
    } else {
        // Until its promotion, a topic deletes only what the source has deleted.
        let starts = format!("starts at offset {} at the source, and at {} here", source.start, here.start);
        (here.start > source.start && !topic.record.config.cleanup.policy.compacts())
            .then_some(("RecordsDiffer", starts))
    }
}

async fn compare_records(
    remote: &Remote<'_>,
    index: u32,
    common: Range<Offset>,
    is_reverted: bool,
    merge: &mut Merge,
) -> Result<()> {
    let Remote { run, topic, .. } = *remote;
    let [mut here, mut source] =
        [Side::Here, Side::Source].map(|side| Reader::new(remote, index, side, common.end));
    let (mut from, mut memory, mut may_grow) = (common.start, run.job.charge(), true);
    loop {
        if may_grow && merge.is_full() {
            may_grow = memory.try_resize_spare((merge.capacity + KEYS_PER_STEP) * KEY_BYTES);
            merge.capacity = memory.bytes() / KEY_BYTES;
        }
        let (side, item) = match (here.at(from).await?, source.at(from).await?) {
            (None, None) => break,
            (Some(a), Some(b)) if a.offset == b.offset => {
                merge.both(a.offset, &a.record, &b.record);
                from = Offset(a.offset.0 + 1);
                continue;
            }
            (Some(a), Some(b)) if a.offset < b.offset => (Side::Here, a.clone()),
            (Some(a), None) => (Side::Here, a.clone()),
            (_, Some(b)) => (Side::Source, b.clone()),
        };
        // Retention can overtake the comparison.
        if item.offset >= here.log_start().max(source.log_start()) {
            merge.only(side, item.offset, &item.record);
        }
        from = Offset(item.offset.0 + 1);
    }
    drop((here, source));
    for side in [Side::Here, Side::Source] {
        // While the tail is read, its records can be replaced in turn.
        let (mut from, mut rounds) = (common.end, 0..3);
        while merge.needs_tail(side) && rounds.next().is_some() {
            let end = match side {
                Side::Here => {
                    run.retry(|| run.job.bounds(topic)).await?.get(index as usize).map_or(from, |b| b.end)
                }
                Side::Source => remote.offset(index, Bound::HighWatermark).await?,
            };
            let mut tail = Reader::new(remote, index, side, end);
            while merge.needs_tail(side)
                && let Some(item) = tail.at(from).await?
            {
                merge.later(side, &item.record);
                from = Offset(item.offset.0 + 1);
            }
        }
        merge.close(side, run.may_have_dropped_tombstones(topic) && (side == Side::Here || is_reverted));
    }
    Ok(())
}
