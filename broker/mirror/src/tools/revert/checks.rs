//! Finds out what a revert would do to each topic, and what prevents it. It changes nothing.

use std::ops::Range;

use tidemill_broker_core::api::JobTopic;
use tidemill_kafka_wire::messages::MetadataRequest;
use tidemill_types::{
    Offset,
    mirror::{self, MIRROR_STATE, READ_ONLY},
    user::NamePattern,
};

use super::{
    append::{locate, unpackable},
    batch::oversize,
    cursor::Cuts,
    partition::{Partition, batch_limit},
    timestamps,
};
use crate::{
    client::{Bound, metadata_request},
    tools::{
        reader::{Reader, Side},
        remote::Remote,
        run::{Result, Run, counted, source_failed, span},
    },
};

/// The bit of Kafka's `WRITE` in a set of authorized operations.
const MAY_WRITE: i32 = 1 << 4;

/// A topic that is to be reverted.
pub(super) struct Plan<'a> {
    pub(super) remote: Remote<'a>,
    /// For each partition, the local offsets that are still to be appended.
    pub(super) left: Vec<Range<Offset>>,
    /// The records that earlier runs have appended, and after the scan also those that are left.
    pub(super) records: u64,
}

/// Whether a run has finished the topic, and nothing was written here since.
pub(super) async fn is_reverted(run: &Run<'_>, topic: &JobTopic, bounds: &[Range<Offset>]) -> Result<bool> {
    for (index, bounds) in (0..).zip(bounds) {
        let cursor = run.retry(|| run.job.cursor(topic.partition(index))).await?;
        if !cursor.is_some_and(|cursor| cursor.is_finished && cursor.end == Some(bounds.end)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns `None` for a topic that is left out, and reports why.
pub(super) async fn plan<'a>(run: &'a Run<'a>, topic: &'a JobTopic) -> Result<Option<Plan<'a>>> {
    let name = Some(&topic.record.name);
    let Some(promoted) = topic.promoted() else {
        let is_named = run.job.patterns.contains(&NamePattern::parse(topic.record.name.as_str()));
        if is_named || topic.copy.state.has_left_source() {
            run.error("NotPromoted", name, format!("it is {}", topic.copy.state.name())).await;
        } else {
            run.warn("NotPromoted", name, "it is left as it is").await;
        }
        return Ok(None);
    };
    let bounds = run.retry(|| run.job.bounds(topic)).await?;
    let is_read_only = mirror::is_set_read_only(&topic.record.config);
    if is_read_only && is_reverted(run, topic, &bounds).await? {
        run.warn("AlreadyReverted", name, "it is left as it is").await;
        return Ok(None);
    }
    let is_unwritten = (0..).zip(&bounds).all(|(index, b)| Some(b.end) == topic.promoted_end(index));
    run.connect().await?;
    let remote = match Remote::open(run, topic).await? {
        Ok(remote) => remote,
        Err((reason, why)) if is_unwritten => {
            run.warn(reason, name, format!("{why}; it has no new records, and is left as it is")).await;
            return Ok(None);
        }
        Err((reason, why)) => {
            run.error(reason, name, format!("{why}; name only the other topics")).await;
            return Ok(None);
        }
    };
    let is_short = promoted.ends.iter().zip(&bounds).any(|(promoted, bounds)| bounds.end < promoted.end);
    if is_short || (promoted.digest.is_none() && topic.copy.source_topic.is_some()) {
        let why = "a restore has lost records from before the promotion, or the offsets at which it ended";
        run.error("Diverged", name, why).await;
    }
    if let Some(owner) = topic.owner.as_ref().filter(|_| !is_read_only) {
        run.error("TopicClaimed", name, format!("{owner} manages it; set spec.readOnly there first")).await;
    }
    check_source(&remote).await;
    if (0..).zip(&bounds).any(|(index, b)| !b.is_empty() && Some(b.end) > topic.promoted_end(index)) {
        check_may_write(&remote).await?;
    }
    warn_of_changes(&remote).await;
    find_positions(remote, &bounds).await.map(Some)
}

async fn check_source(remote: &Remote<'_>) {
    let record = &remote.topic.record;
    if remote.partitions < record.partitions {
        let counts =
            format!("it has {} partitions here and {} at the source", record.partitions, remote.partitions);
        remote.error("PartitionsMissing", format!("{counts}; add them there")).await;
    }
    if remote.setting(MIRROR_STATE).is_some() {
        remote.error("SourceReadOnly", "it is a mirror topic at the source; promote it there instead").await;
    } else if remote.setting(READ_ONLY) == Some("true") {
        remote.error("SourceReadOnly", "it has read.only=true at the source; remove that").await;
    }
}

async fn check_may_write(remote: &Remote<'_>) -> Result<()> {
    let run = remote.run;
    let request = MetadataRequest {
        include_topic_operations: true,
        ..metadata_request(Some(vec![remote.name().to_owned()]))
    };
    let described = run.retry(|| async { run.pool.call_any(&request).await.map_err(source_failed) }).await?;
    // A source that does not report operations sends 0 or a negative number.
    if described.topics.iter().any(|t| t.operations > 0 && t.operations & MAY_WRITE == 0) {
        let why = "the source's user may not write to it; allow that, or use --source";
        remote.error("NotAuthorized", why).await;
    }
    Ok(())
}

async fn warn_of_changes(remote: &Remote<'_>) {
    let Remote { run, topic, .. } = *remote;
    if remote.setting("message.timestamp.type") == Some("LogAppendTime") {
        remote.warn("TimestampsChange", "the source gives the appended records new timestamps").await;
    }
    if run.may_have_dropped_tombstones(topic) {
        let why = "its promotion is older than delete.retention.ms, so keys that were deleted here may remain at the source";
        remote.warn("TombstonesMissed", why).await;
    }
    for queue in &topic.queues {
        let why = format!(
            "the acknowledgements of queue {queue} are not carried over, so its messages repeat at the source"
        );
        remote.warn("QueueNotReverted", why).await;
    }
}

async fn find_positions<'a>(remote: Remote<'a>, bounds: &[Range<Offset>]) -> Result<Plan<'a>> {
    let Remote { run, topic, .. } = remote;
    let cuts = Cuts::new();
    let (mut left, mut appended, mut deleted) = (Vec::new(), 0, 0);
    for index in 0..remote.partitions {
        let Some(bounds) = bounds.get(index as usize) else {
            if remote.offset(index, Bound::HighWatermark).await? > Offset(0) {
                let why = format!("the source has records in its new partition {index}");
                remote.error("SourceWritten", why).await;
            }
            continue;
        };
        let partition = Partition::new(&remote, index, bounds.end);
        match run.retry(|| locate(&partition, &cuts)).await? {
            Ok(cursor) => {
                appended += span(topic.promoted_end(index).unwrap_or_default(), cursor.source);
                deleted += span(cursor.local, bounds.start);
                left.push(cursor.local..bounds.end);
            }
            Err(why) => remote.error("SourceWritten", format!("partition {index} {why}")).await,
        }
    }
    if deleted > 0 {
        let why = format!(
            "the revert leaves out what was deleted here since the promotion: {}",
            counted(deleted, "offset")
        );
        remote.warn("RecordsDeleted", why).await;
    }
    Ok(Plan { remote, left, records: appended })
}

/// Counts the records that are left, and reports those that the source would refuse.
pub(super) async fn scan(plan: &Plan<'_>) -> Result<u64> {
    let (remote, run) = (&plan.remote, plan.remote.run);
    let (limit, needs_keys) = (batch_limit(remote), remote.compacts());
    let (mut count, mut largest, mut keyless, mut has_odd_names) = (0, None, None, false);
    let (mut oldest, mut newest) = (None, None);
    for (index, left) in (0..).zip(&plan.left) {
        let (mut reader, mut from) = (Reader::new(remote, index, Side::Here, left.end), left.start);
        while let Some(item) = reader.at(from).await? {
            largest = largest
                .max(oversize(item, limit).map_err(unpackable)?.map(|size| (size, index, item.offset)));
            keyless = keyless.or((needs_keys && item.record.key.is_none()).then_some((index, item.offset)));
            if timestamps::is_checked(item.record.timestamp) {
                let dated = Some((item.record.timestamp, index, item.offset));
                (oldest, newest) = (oldest.or(dated).min(dated), newest.max(dated));
            }
            has_odd_names |= item.record.headers.iter().any(|header| str::from_utf8(&header.key).is_err());
            (count, from) = (count + 1, Offset(item.offset.0 + 1));
        }
    }
    if let Some((size, index, offset)) = largest {
        let what = format!(
            "offset {offset} of partition {index} needs {size} bytes, and the source accepts {limit}"
        );
        remote.error("RecordTooLarge", format!("{what}; raise max.message.bytes there")).await;
    }
    if let Some((index, offset)) = keyless {
        let what =
            format!("offset {offset} of partition {index} has no key, and the source compacts the topic");
        remote.error("KeyMissing", format!("{what}; change cleanup.policy there")).await;
    }
    for (timestamp, index, offset) in oldest.into_iter().chain(newest.filter(|_| newest != oldest)) {
        if let Some(why) = timestamps::refusal(|key| remote.setting(key), timestamp, run.job.now_ms()) {
            remote.error("TimestampOutOfRange", format!("offset {offset} of partition {index} {why}")).await;
        }
    }
    if has_odd_names {
        remote.warn("HeadersChange", "bytes in header names that are not UTF-8 become U+FFFD").await;
    }
    Ok(count)
}
