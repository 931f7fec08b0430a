//! A partition that this broker copies: its log, its [`Follower`], and the work between the two.

use std::{ops::Range, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tidemill_broker_core::{
    RequestError,
    api::{CopyProgress, MirroredPartition},
};
use tidemill_partition_log::{Durable, MirrorError, MirrorPosition, PartitionLog};
use tidemill_types::{Offset, TopicName, mirror::StopReason};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::{
    Context,
    backlog::{Note, Sharing},
    follower::{Follower, Local, Moment, Write},
    lanes::MAX_PARTITIONS,
};

/// How long a write may keep the other partitions of its fetch waiting. It is fetched again afterwards.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// A partition with this much that is not durable is not fetched, so that it cannot take all the memory for writes.
const MAX_PENDING_BYTES: usize = 16 << 20;
/// What a write counts for in addition to its batches, which also limits their number.
const WRITE_OVERHEAD_BYTES: usize = 16 << 10;
/// The least time between two chores of a partition.
const CHORE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Partition {
    pub(super) log: Arc<PartitionLog>,
    pub(super) topic: TopicName,
    pub(super) index: i32,
    /// The id of the source's topic.
    pub(super) source_id: Option<Uuid>,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) local: MirroredPartition,
    pub(super) follower: Follower,
    /// It has moved, or its topic is no longer mirrored.
    pub(super) is_removed: bool,
    /// When it last got records, or was opened.
    pub(super) last_data: Instant,
    /// The most partitions that its next fetch may have. It is lowered to find the partition with an oversized batch.
    pub(super) fetch_limit: usize,
    pending_bytes: usize,
    /// The quorum has counted the withheld offsets before this one.
    counted_to: Offset,
    /// When the next chore may start. `None` while one is running.
    next_chore: Option<Instant>,
    next_log_start: Instant,
    reported: Option<CopyProgress>,
}

/// A partition's request to the quorum.
enum Chore {
    Stop(StopReason, String),
    Note(Note),
    FollowStart(Offset),
}

/// A write that the log has accepted.
pub(super) struct Submitted {
    pub(super) partition: Arc<Partition>,
    durable: Durable,
    bytes: usize,
}

fn describe(local: &MirroredPartition) -> Local {
    let lost = local.copy.lost.iter().find(|lost| lost.partition == local.log.id().index);
    Local {
        is_compacted: local.topic.config.cleanup.policy.compacts(),
        lost_end: lost.map_or(Offset(0), |lost| lost.end),
    }
}

impl State {
    pub(super) fn set_local(&mut self, local: MirroredPartition) {
        self.follower.set_local(describe(&local));
        self.local = local;
    }

    pub(super) fn is_backlogged(&self) -> bool {
        self.pending_bytes >= MAX_PENDING_BYTES
    }
}

impl Partition {
    pub(super) fn new(local: MirroredPartition, now: Instant) -> Self {
        let (log, index) = (local.log.clone(), local.log.id().index);
        let last_append_ms = log.current_end().map(|end| end.last_append_ms);
        let backlog = local.copy.backlogs.get(&index);
        let mut follower = Follower::new(index, log.high_watermark(), last_append_ms, backlog, now);
        if local.copy.started.contains(&index) {
            follower.start_stored();
        }
        let described = describe(&local);
        follower.set_local(described);
        Self {
            topic: local.topic.name.clone(),
            index: index.cast_signed(),
            source_id: local.copy.source_topic,
            state: Mutex::new(State {
                local,
                follower,
                is_removed: false,
                last_data: now,
                fetch_limit: MAX_PARTITIONS,
                pending_bytes: 0,
                counted_to: described.lost_end,
                next_chore: Some(now),
                next_log_start: now,
                reported: None,
            }),
            log,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Where the log ends. If nothing was appended since a promotion, its epoch is that of an earlier source, and is left out.
    pub(super) fn position(&self) -> Result<MirrorPosition, MirrorError> {
        let position = self.log.mirror_position()?;
        let earlier_end = self.state().local.copy.earlier_ends.get(self.log.id().index as usize).copied();
        let source_epoch = position.source_epoch.filter(|_| earlier_end != Some(position.next_offset));
        Ok(MirrorPosition { source_epoch, ..position })
    }

    /// Whether only a note in the quorum can show the next owner that this partition is not new.
    pub(super) fn must_store_start(&self) -> bool {
        let durable = self.log.high_watermark();
        let state = self.state();
        !state.is_removed && state.pending_bytes == 0 && state.follower.must_store_start(durable)
    }

    /// Tells the core how far the partition is, if that has changed.
    pub(super) fn report(&self, context: &Context, now: Instant) {
        let durable = self.log.high_watermark();
        let mut state = self.state();
        let progress = state.follower.progress(durable, now);
        if state.is_removed || state.reported.as_ref() == Some(&progress) {
            return;
        }
        if let Some(error) = &progress.error
            && state.reported.as_ref().is_none_or(|reported| reported.error.is_none())
        {
            tracing::warn!(topic = %self.topic, partition = self.index, %error, "a mirror cannot copy a partition; retrying");
        }
        state.reported = Some(progress.clone());
        context.mirrors.report_partition(&state.local, progress);
    }

    /// Hands a write to the log, which ends at `end`. After a failure, the source is asked again.
    pub(super) async fn write(
        self: Arc<Self>,
        context: &Context,
        end: Offset,
        write: Write,
    ) -> Option<Submitted> {
        let local = self.state().local.clone();
        let (mut records, mut bytes) = (0, 0);
        if let Write::Append(append) | Write::Incomplete(append, _) = &write {
            records = append.batches.iter().map(|b| u64::from(b.header.count.unsigned_abs())).sum::<u64>();
            bytes = append.batches.iter().map(|b| b.bytes.len()).sum::<usize>();
        }
        let submitted = timeout(SUBMIT_TIMEOUT, self.submit(context, &local, end, write)).await;
        let late = || MirrorError::Unavailable("the log does not accept writes in time".to_owned());
        let (now, mut state) = (Instant::now(), self.state());
        match submitted.unwrap_or_else(|_| Err(late())) {
            Ok(durable) => {
                context.mirrors.count_copied(records, bytes as u64);
                state.follower.succeed();
                state.last_data = now;
                state.pending_bytes += bytes + WRITE_OVERHEAD_BYTES;
                return Some(Submitted { partition: self.clone(), durable, bytes });
            }
            Err(error @ MirrorError::Unsupported { .. }) => {
                state.follower.stop(StopReason::UnsupportedBatch, &error.to_string());
            }
            Err(error) => state.follower.fail(&error.to_string(), now),
        }
        None
    }

    /// A gap is counted before it is written, so that none goes unreported if the broker dies in between.
    async fn submit(
        &self,
        context: &Context,
        local: &MirroredPartition,
        end: Offset,
        write: Write,
    ) -> Result<Durable, MirrorError> {
        let (mut append, withheld) = match write {
            Write::Append(append) => (append, Vec::new()),
            Write::Incomplete(append, withheld) => (append, withheld),
            Write::Start(offset) => {
                local.log.start_mirror_at(offset).await?;
                let durable: Durable = Box::pin(std::future::ready(Ok(())));
                return Ok(durable);
            }
            Write::Lost(to) => {
                context.mirrors.count_lost(local, end, to).await.map_err(|e| unavailable(&e))?;
                return local.log.append_lost(end, to).await;
            }
        };
        if !is_tidemill(&local.copy.source_cluster) {
            for batch in &mut append.batches {
                let offset = batch.header.base_offset;
                batch
                    .mark_client_headers()
                    .map_err(|error| MirrorError::Unsupported { offset, why: error.to_string() })?;
            }
        }
        if !append.batches.is_empty() {
            context.mirrors.check_room(local).map_err(|e| unavailable(&e))?;
        }
        if let Some(uncounted) = self.uncounted(&withheld) {
            let counted = context.mirrors.count_lost(local, uncounted.start, uncounted.end).await;
            counted.map_err(|e| unavailable(&e))?;
            self.state().counted_to = uncounted.end;
        }
        local.log.append_mirrored(append).await
    }

    /// One range that has as many offsets as the uncounted part of `withheld`, and ends where that ends.
    fn uncounted(&self, withheld: &[Range<Offset>]) -> Option<Range<Offset>> {
        let (end, counted_to) = (withheld.last()?.end, self.state().counted_to);
        let count: i64 = withheld.iter().map(|part| (part.end.0 - part.start.max(counted_to).0).max(0)).sum();
        (count > 0).then(|| Offset(end.0 - count)..end)
    }

    /// The request to the quorum that is due, if any. This broker copies `on_broker` partitions for the mirror.
    pub(super) fn chore(
        self: &Arc<Self>,
        context: &Arc<Context>,
        on_broker: u32,
        now: Instant,
    ) -> Option<BoxFuture<'static, ()>> {
        let movable = self.log.log_start();
        let durable = self.log.high_watermark();
        let mut state = self.state();
        if state.is_removed || state.next_chore.is_none_or(|at| now < at) {
            return None;
        }
        let start = state.follower.source_start();
        let sharing = Sharing { in_topic: state.local.topic.partitions, on_broker };
        let at = Moment { now, wall_ms: context.node.now_ms() };
        let chore = if let Some((reason, detail)) = state.follower.verdict().cloned() {
            Chore::Stop(reason, detail)
        } else if let Some(note) = state.follower.next_note(durable, sharing, at) {
            Chore::Note(note)
        } else if start.min(durable) > movable && now >= state.next_log_start {
            state.next_log_start = now + context.timing.topics;
            Chore::FollowStart(start)
        } else {
            return None;
        };
        state.next_chore = None;
        let (partition, context, local) = (self.clone(), context.clone(), state.local.clone());
        Some(Box::pin(async move {
            let result = match chore {
                Chore::Stop(reason, detail) => {
                    context.mirrors.stop_topic(&local, reason, &detail).await.map_err(|e| e.to_string())
                }
                Chore::Note(note) => {
                    let backlog = match &note {
                        Note::Store(backlog) => Some(backlog.clone()),
                        Note::Clear => None,
                    };
                    let stored = context.mirrors.note_backlog(&local, backlog).await;
                    stored.map(|()| partition.state().follower.noted(&note)).map_err(|e| e.to_string())
                }
                Chore::FollowStart(start) => {
                    local.log.follow_log_start(start).await.map(drop).map_err(|e| e.to_string())
                }
            };
            if let Err(error) = result {
                tracing::info!(partition = ?local, %error, "cannot store the state of a mirror's partition; retrying");
            }
            partition.state().next_chore = Some(Instant::now() + CHORE_INTERVAL);
        }))
    }
}

/// Stores that these empty partitions follow their source. Returns whether that succeeded for all of them.
pub(super) async fn store_starts(context: &Context, partitions: &[Arc<Partition>]) -> bool {
    let local: Vec<MirroredPartition> =
        partitions.iter().map(|partition| partition.state().local.clone()).collect();
    match context.mirrors.note_started(&local).await {
        Ok(stored) => {
            for (partition, _) in partitions.iter().zip(&stored).filter(|(_, is_stored)| **is_stored) {
                partition.state().follower.start_stored();
            }
            !stored.contains(&false)
        }
        Err(error) => {
            tracing::info!(%error, "cannot store the starts of a mirror's empty partitions; retrying");
            false
        }
    }
}

/// Whether the cluster ID is a hyphenated UUID, which Kafka's is not. The records of a Tidemill source show which of their headers
/// a broker has written. In any other source, clients have written them all.
pub(super) fn is_tidemill(cluster: &str) -> bool {
    cluster.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && cluster.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}

fn unavailable(error: &RequestError) -> MirrorError {
    MirrorError::Unavailable(error.to_string())
}

impl Submitted {
    /// Waits until the write is durable. Returns whether the partition was waiting for that.
    pub(super) async fn finish(self, context: Arc<Context>) -> bool {
        let Self { partition, durable, bytes } = self;
        if let Err(error) = durable.await {
            tracing::debug!(topic = %partition.topic, partition = partition.index, %error, "a mirrored write was abandoned");
        }
        partition.report(&context, Instant::now());
        let mut state = partition.state();
        let was_backlogged = state.is_backlogged();
        state.pending_bytes -= bytes + WRITE_OVERHEAD_BYTES;
        was_backlogged
    }
}
