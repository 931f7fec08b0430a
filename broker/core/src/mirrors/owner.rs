//! What the owner of a mirror topic's partition asks and reports while it copies.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    api::{CopyProgress, MirrorPartitionStatus, MirroredPartition},
    error::RequestError,
    tenants::Origin,
};
use tidemill_types::{
    Offset, TopicId,
    growth::{GROWTH_LEVEL, Growths},
    mirror::{Backlog, MAX_STOP_DETAIL_BYTES, MirrorStep, StopReason},
};

use super::{Mirrors, round_context, shortened};

impl Mirrors {
    /// Checks that the partition may take more records. A full tenant makes the mirror wait, and its lag grows.
    ///
    /// # Errors
    /// `TENANT_LIMIT`, with a text that stays the same while the tenant is full.
    pub fn check_room(&self, partition: &MirroredPartition) -> Result<(), RequestError> {
        let topic = partition.topic.name.as_str();
        self.tenants.check_storage(topic, Origin::Client).map_err(|_| {
            let why = "one of its tenants is at its limit of stored bytes";
            RequestError::tenant_limit(&format!("copy records of topic {topic}"), why)
        })
    }

    /// Counts records that were copied.
    pub fn count_copied(&self, records: u64, bytes: u64) {
        let metrics = self.node.metrics();
        metrics.mirrors.records.inc_by(records);
        metrics.mirrors.bytes.inc_by(bytes);
    }

    /// Replaces what is known about a partition's lag. The status and the metrics show it.
    pub fn report_partition(&self, partition: &MirroredPartition, progress: CopyProgress) {
        if let Some((epoch, known)) = self.progress.lock().get_mut(&partition.log.id())
            && *epoch == partition.log.epoch()
        {
            *known = CopyProgress { source_end: progress.source_end.or(known.source_end), ..progress };
        }
    }

    /// Stops the partition's topic. `detail` names the partition and the offsets.
    ///
    /// # Errors
    /// `CONFLICT` if the topic's state has changed since the work was handed out, or the quorum is unavailable.
    pub fn stop_topic<'a>(
        &'a self,
        partition: &'a MirroredPartition,
        reason: StopReason,
        detail: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let (topic, version) = (partition.copy.topic, partition.copy.version);
            let detail = shortened(detail, MAX_STOP_DETAIL_BYTES);
            let step = MirrorStep::Stop { topic, version, reason, detail: detail.clone() };
            self.take_own_step(partition, "stop", step).await?;
            tracing::warn!(topic = %partition.topic.name, reason = reason.name(), detail, "a mirror topic has stopped");
            Ok(())
        })
    }

    /// Counts the offsets from `from` to `to` as lost, because their records cannot be copied. Call it before the gap is
    /// appended. Repeating it counts nothing twice.
    ///
    /// # Errors
    /// `CONFLICT` if the topic no longer follows its source, or the quorum is unavailable.
    pub fn count_lost<'a>(
        &'a self,
        partition: &'a MirroredPartition,
        from: Offset,
        to: Offset,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        let id = partition.log.id();
        let step = MirrorStep::CountLost { topic: id.topic, partition: id.index, from, to };
        Box::pin(self.take_own_step(partition, "count the lost offsets of", step))
    }

    /// Stores, for its next owner, how long a compacted partition has been behind its source. `None` removes the note.
    ///
    /// # Errors
    /// The partition has moved, the topic no longer follows its source, or the quorum is unavailable.
    pub fn note_backlog<'a>(
        &'a self,
        partition: &'a MirroredPartition,
        backlog: Option<Backlog>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        let (id, epoch) = (partition.log.id(), partition.log.epoch());
        let step = MirrorStep::NoteBacklog { topic: id.topic, partition: id.index, epoch, backlog };
        Box::pin(self.take_own_step(partition, "note the backlog of", step))
    }

    /// Stores that these empty partitions of one mirror follow their source, so that no later owner takes them for new ones.
    /// One command covers up to 1,000 topics. Returns for each partition whether that is stored.
    ///
    /// # Errors
    /// The mirror is gone, or the quorum is unavailable.
    pub fn note_started<'a>(
        &'a self,
        partitions: &'a [MirroredPartition],
    ) -> BoxFuture<'a, Result<Vec<bool>, RequestError>> {
        Box::pin(async move {
            let mut topics: BTreeMap<TopicId, Vec<u32>> = BTreeMap::new();
            for partition in partitions {
                let id = partition.log.id();
                topics.entry(id.topic).or_default().push(id.index);
            }
            let ids: Vec<TopicId> = topics.keys().copied().collect();
            let steps: Vec<MirrorStep> = topics
                .into_iter()
                .map(|(topic, partitions)| MirrorStep::NoteStarted { topic, partitions })
                .collect();
            let mirror =
                partitions.first().and_then(|first| first.copy.mirror.as_deref()).unwrap_or_default();
            let ctx = round_context();
            let results = self.take_steps(&ctx, (mirror, None), steps).await?;
            let stored: BTreeMap<TopicId, bool> =
                ids.into_iter().zip(results.iter().map(Result::is_ok)).collect();
            Ok(partitions.iter().map(|partition| stored.get(&partition.copy.topic) == Some(&true)).collect())
        })
    }

    /// The partition count after the latest growth that the topic has copied, or 0. `None` if the cluster cannot store growths.
    #[must_use]
    pub fn grown_to(&self, topic: TopicId) -> Option<u32> {
        let can_store = self.metadata.level().is_at_least(GROWTH_LEVEL);
        can_store.then(|| self.metadata.with_growths(topic, Growths::count))
    }

    /// Stores growths of the source, each as its partition count and its marks. Afterwards this broker's fetch responses name
    /// them (P6), so the records after the marks may be appended.
    ///
    /// # Errors
    /// The growths are invalid, the partitions exceed a limit, the topic no longer follows its source, or the quorum is unavailable.
    pub fn copy_growths<'a>(
        &'a self,
        partition: &'a MirroredPartition,
        growths: Vec<(u32, Vec<Offset>)>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let step = MirrorStep::CopyGrowths { topic: partition.copy.topic, growths };
            self.take_own_step(partition, "copy the growths of", step).await?;
            self.metadata.refresh_metadata(&round_context()).await
        })
    }

    async fn take_own_step(
        &self,
        partition: &MirroredPartition,
        verb: &str,
        step: MirrorStep,
    ) -> Result<(), RequestError> {
        let (ctx, mirror) = (round_context(), partition.copy.mirror.as_deref().unwrap_or_default());
        let result = self.take_steps(&ctx, (mirror, None), vec![step]).await?.pop().unwrap_or(Ok(()));
        result.map_err(|rejection| {
            self.changed.notify_one();
            RequestError::rejected(&format!("{verb} topic {}", partition.topic.name), &rejection)
        })
    }

    /// A partition's lag now, and why it makes no progress.
    pub(super) fn partition_status(
        &self,
        partition: &MirroredPartition,
    ) -> Option<(MirrorPartitionStatus, Option<String>)> {
        let id = partition.log.id();
        let CopyProgress { source_end, behind_since, error } = self.progress.lock().get(&id)?.1.clone();
        let lag = behind_since.map_or(Duration::ZERO, |since| since.elapsed());
        let end = partition.log.high_watermark();
        Some((MirrorPartitionStatus { partition: id.index, end, source_end, lag }, error))
    }
}
