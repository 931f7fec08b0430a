//! The offloader's steps. Each ends with one conditional metadata command.

use std::sync::atomic::Ordering;

use tidemill_ledger::ReadError;
use tidemill_offload::{LedgerInfo, LedgerWriter, StoreError};
use tidemill_pack::unpack;
use tidemill_types::{
    EntryId, LedgerId, LedgerRecord, RunItem,
    block::SERIES_LEVEL,
    meta::{Answer, Command, MAX_BATCH, PartitionView, Query, Rejection, TierCommand, TierStep},
    tier::{TierObject, TierSegment},
};
use uuid::Uuid;

use super::Offloader;
use crate::{
    FetchError,
    envelope::Envelope,
    partition::{
        entries::{corrupt, envelope_of},
        swap::RewriteError,
    },
    tier::{Bucket, TierError, manifest},
};

/// Bytes of one read from the bookies.
const READ_BYTES: usize = 1 << 20;
/// An upload fills one part of 16 MiB while it sends another.
const UPLOAD_BYTES: usize = 32 << 20;

/// Why a step did not finish.
pub(super) enum StepError {
    /// Retention or compaction changed the chain first. Not a failure.
    Changed,
    /// The partition is being released, or ownership is lost.
    Stopped,
    /// The step's ledger or manifest cannot be read. Steps on others may still work.
    Unreadable(String),
    Failed(String),
}

impl From<RewriteError> for StepError {
    fn from(error: RewriteError) -> Self {
        match error {
            RewriteError::Stopped => Self::Stopped,
            RewriteError::Retry(why) => Self::Failed(why),
        }
    }
}

impl From<FetchError> for StepError {
    fn from(error: FetchError) -> Self {
        RewriteError::from(error).into()
    }
}

impl From<TierError> for StepError {
    fn from(error: TierError) -> Self {
        match error {
            TierError::Changed => Self::Changed,
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<StoreError> for StepError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}

fn is_lost(error: &StoreError) -> bool {
    matches!(error, StoreError::NotFound { .. } | StoreError::Corrupt { .. })
}

/// The envelope of an entry, or of the last one in a block.
fn last_envelope(item: &RunItem<'_>) -> Result<Envelope, FetchError> {
    match item {
        RunItem::Entry(entry) => envelope_of(entry.envelope()),
        RunItem::Block(block) => {
            let entries = unpack(block).unwrap_or_default();
            envelope_of(
                entries.iter().last().ok_or_else(|| corrupt("its last block is malformed"))?.envelope(),
            )
        }
    }
}

impl Offloader<'_> {
    async fn propose(&self, step: TierStep) -> Result<(), StepError> {
        let command = TierCommand::Step { partition: self.owner.id, epoch: self.owner.epoch, step };
        match self.owner.ctx.meta.propose(Command::Tier(command)).await.map_err(TierError::from)? {
            Ok(_) => Ok(()),
            Err(Rejection::NotFound { .. } | Rejection::Conflict { .. }) => Err(StepError::Changed),
            Err(rejection) => Err(self.appender.fetch_error(rejection.into()).into()),
        }
    }

    /// Fails if the log stops first.
    async fn while_serving<T>(
        &self,
        work: impl Future<Output = Result<T, StepError>>,
    ) -> Result<T, StepError> {
        tokio::select! {
            result = work => result,
            () = self.appender.stopped() => Err(StepError::Stopped),
        }
    }

    pub(super) async fn upload(
        &self,
        bucket: &Bucket,
        view: &PartitionView,
        ledger: LedgerId,
    ) -> Result<(), StepError> {
        let (ctx, partition) = (&self.owner.ctx, self.owner.id);
        let mut chain = view.ledgers.iter().zip(&view.partition.chain);
        let (record, element) = chain.find(|(l, _)| l.id == ledger).ok_or(StepError::Changed)?;
        let _permit = self.while_serving(async { Ok(ctx.tier.uploads.acquire().await) }).await?;
        let buffered = record.length.and_then(|length| usize::try_from(length).ok());
        let buffered = buffered.map_or(UPLOAD_BYTES, |length| length.min(UPLOAD_BYTES));
        let _memory = self.while_serving(async { Ok(ctx.uploads.charge(None, buffered).await) }).await?;
        let topic = ctx.meta.query(Query::Topic(partition.topic)).await.map_err(TierError::from)?;
        let Answer::Topic(Some(topic)) = topic else { return Err(StepError::Changed) };
        let cluster = ctx.meta.query(Query::Cluster).await.map_err(TierError::from)?;

        // O2: the metadata names the object before it exists.
        let id = Uuid::new_v4();
        self.propose(TierStep::BeginUpload { ledger: Some(ledger), id }).await?;
        let (base_offset, records) = (element.base_offset, record.records.unwrap_or(0));
        let topic = topic.name.to_string();
        let info =
            LedgerInfo { partition, topic, ledger, epoch: record.epoch, base_offset, records, attempt: id };
        let mut writer = bucket.store.write_ledger(info);
        if matches!(cluster, Answer::Cluster(info) if info.feature_level >= SERIES_LEVEL) {
            writer.allow_series();
        }
        let last = match self.while_serving(self.copy(record, &mut writer)).await {
            Ok(last) => last,
            Err(error) => {
                writer.abort().await;
                return Err(error);
            }
        };
        // O1: this reads the object back.
        let object = writer.finish().await?;
        self.propose(TierStep::Offloaded(TierSegment {
            ledger,
            base_offset,
            records,
            length: record.length.unwrap_or(0),
            last_entry: record.last_entry.unwrap_or(EntryId::NONE),
            last_append_ms: last.append_time_ms,
            max_timestamp_ms: last.max_timestamp_so_far_ms,
            offloaded_ms: 0,
            object: TierObject {
                id,
                size: object.size,
                footer_len: object.footer_len,
                checksum: object.footer_crc,
            },
            manifest: None,
        }))
        .await?;
        let counters = ctx.tier.counters();
        counters.uploaded_ledgers.fetch_add(1, Ordering::Relaxed);
        counters.uploaded_bytes.fetch_add(object.size, Ordering::Relaxed);
        tracing::info!(%partition, %ledger, bytes = object.size, "offloaded a ledger");
        Ok(())
    }

    /// Copies all entries from the bookies. Returns the envelope of the last one.
    async fn copy(&self, record: &LedgerRecord, writer: &mut LedgerWriter) -> Result<Envelope, StepError> {
        let unreadable =
            |why: String| StepError::Unreadable(format!("cannot upload ledger {}: {why}", record.id));
        let end = record.last_entry.unwrap_or(EntryId::NONE);
        let handle = self.owner.ctx.source.open(record.clone());
        let mut next = EntryId::FIRST;
        loop {
            let run = match handle.read_run(next, end, READ_BYTES, true).await {
                Ok(run) => run,
                Err(ReadError::Deleted(_)) => return Err(StepError::Changed),
                Err(error @ ReadError::Meta(_)) => return Err(StepError::Failed(error.to_string())),
                Err(error) => return Err(unreadable(error.to_string())),
            };
            for item in run.iter() {
                next = item.last().next();
                let envelope = (next > end).then(|| last_envelope(&item));
                writer.append_packed(item.into()).await?;
                if let Some(envelope) = envelope {
                    return envelope.map_err(|error| unreadable(error.to_string()));
                }
            }
            tokio::task::yield_now().await;
        }
    }

    /// O1: hours may have passed since the upload, so the whole object is read back. One that is lost is uploaded again.
    pub(super) async fn drop_local(
        &self,
        bucket: &Bucket,
        view: &PartitionView,
        segment: TierSegment,
    ) -> Result<(), StepError> {
        let (partition, ledger) = (self.owner.id, segment.ledger);
        let checking = async {
            let _permit = self.owner.ctx.tier.verifications.acquire().await;
            Ok(bucket.reader(partition, &segment).check().await)
        };
        match self.while_serving(checking).await? {
            Ok(()) => {}
            Err(error) if is_lost(&error) => {
                tracing::warn!(%partition, %ledger, %error, "an offloaded ledger is missing or damaged; uploading it again");
                self.upload(bucket, view, ledger).await?;
                // The new object is checked in a later run, so that a store that loses every object is not flooded.
                return Err(StepError::Unreadable(format!(
                    "ledger {ledger} had to be uploaded again: {error}"
                )));
            }
            Err(error) => return Err(error.into()),
        }
        self.propose(TierStep::DropLocal { ledger, id: segment.object.id }).await?;
        self.owner.ctx.tier.counters().dropped_ledgers.fetch_add(1, Ordering::Relaxed);
        tracing::info!(%partition, %ledger, "dropped an offloaded ledger from the bookies");
        Ok(())
    }

    pub(super) async fn remove_empty(&self, ledger: LedgerId) -> Result<(), StepError> {
        self.propose(TierStep::RemoveEmpty { ledger }).await
    }

    /// Writes one manifest for `old`, without the ledgers before the log start.
    pub(super) async fn collapse(
        &self,
        bucket: &Bucket,
        view: &PartitionView,
        old: &[TierSegment],
    ) -> Result<(), StepError> {
        let partition = self.owner.id;
        let mut members = Vec::new();
        for segment in old {
            if segment.manifest.is_none() {
                members.push(*segment);
                continue;
            }
            match self.owner.ctx.tier.members(partition, segment).await {
                Ok(listed) => members.extend(listed.iter()),
                Err(TierError::Store(error)) if !is_lost(&error) => return Err(error.into()),
                Err(error) => return Err(StepError::Unreadable(error.to_string())),
            }
        }
        let is_first = view.ledgers.first().map(|l| l.id) == old.first().map(|s| s.ledger);
        let dead = members.partition_point(|m| is_first && m.end() <= view.partition.log_start);
        let (expired, kept) = members.split_at(dead.min(MAX_BATCH).min(members.len().saturating_sub(1)));
        let id = Uuid::new_v4();
        let (body, manifest) =
            manifest::encode(kept, id).map_err(|e| StepError::Unreadable(e.to_string()))?;
        self.propose(TierStep::BeginUpload { ledger: None, id }).await?;
        bucket.store.put_manifest(partition, id, body).await?;
        let old = old.iter().map(|s| s.ledger).collect();
        self.propose(TierStep::Collapse { old, manifest, expired: expired.to_vec() }).await?;
        tracing::info!(%partition, ledgers = kept.len(), expired = expired.len(), "collapsed ledgers into a manifest");
        Ok(())
    }
}
