//! One compaction pass: index the keys of the dirty ledgers, write the records that stay, and swap the ledgers.

use std::sync::atomic::Ordering;

use tidemill_memory::Charge;
use tidemill_record::BatchHeader;
use tidemill_runtime::defaults::COMPACTION_KEYS_BYTES;
use tidemill_types::{Cleanup, LedgerRecord, Offset, gate::Permit};

use super::{
    Compactor,
    input::{Input, Item},
};
use crate::{
    StoredBatch,
    compaction::{
        Bounds, Filter, KeyMap, Packed, Packer, PackerConfig, Planner, Put, Rewrite, filter::is_untouched,
    },
    config::{roll_bytes, roll_ms},
    partition::{
        entries::STORED_LIMITS,
        replay,
        swap::{Output, RewriteError},
    },
};

/// Size of an output entry. It is small because fetching one record reads a whole entry.
const ENTRY_BYTES: usize = 256 << 10;

/// What a pass takes for its keys however little is left.
const MIN_KEY_BYTES: u64 = 1 << 20;

/// The work of one pass.
pub(super) struct Job {
    pub(super) rewrite: Rewrite,
    /// How many of its ledgers are clean.
    pub(super) clean: usize,
    pub(super) log_start: Offset,
}

fn bad_batch(error: impl std::fmt::Display) -> RewriteError {
    RewriteError::cannot("decode a stored batch", error)
}

/// The keys of the dirty ledgers, as far as they fit into memory.
struct KeyIndex {
    keys: KeyMap,
    /// How many of the input ledgers this pass rewrites.
    ledgers: usize,
    /// The keys of all dirty records before this offset are indexed.
    upto: Offset,
}

impl Compactor<'_> {
    pub(super) async fn pass(&self, planner: &Planner, mut job: Job, _: Permit) -> Result<(), RewriteError> {
        let started = self.owner.ctx.clock.boottime();
        self.note_progress(0);
        let mut memory = self.key_memory();
        let index = self.index_keys(&job, &mut memory).await?;
        let input = &job.rewrite.input;
        let end = (index.ledgers..input.len()).find(|n| planner.manifest_around(input[*n].1).is_none());
        if let Some(shorter) = end.and_then(|n| planner.front(&input[..n])) {
            job.rewrite = shorter;
        }
        let (ledgers, bytes) = (job.rewrite.input.len(), job.bytes());
        let mut output = self.output_for(&job, &index).await?;
        let upto = index.upto;
        let swapped = async {
            let horizon_ms = self.rewrite(&job, index, &mut output).await?;
            self.swapper().swap(&job.rewrite, &output).await?;
            Ok(horizon_ms)
        };
        let swapped: Result<_, RewriteError> = swapped.await;
        let new = output.ledgers();
        let horizon_ms = swapped.inspect_err(|_| self.with_progress(|p| p.orphans.extend(&new)))?;
        self.with_progress(|p| {
            p.horizon_ms = horizon_ms;
            p.status.clean_to = upto;
        });
        self.owner.ctx.compaction.passes.fetch_add(1, Ordering::Relaxed);
        let took_ms = self.owner.ctx.clock.boottime().saturating_sub(started).as_millis();
        tracing::info!(partition = %self.owner.id, from = ledgers, to = new.len(), bytes, took_ms = %took_ms, "compacted");
        Ok(())
    }

    /// The memory for the keys of one pass. With less of it, a partition needs more passes. A setting above the default is
    /// taken whole, because its user has made room for it.
    fn key_memory(&self) -> Charge {
        let (pool, wanted) = (&self.owner.ctx.compaction_keys, self.owner.ctx.config.compaction_keys_bytes);
        let room = if wanted > COMPACTION_KEYS_BYTES { wanted } else { pool.room().max(MIN_KEY_BYTES) };
        pool.count(None, usize::try_from(wanted.min(room)).unwrap_or(usize::MAX))
    }

    /// On full disks, a pass may use their spare headroom if that has room for twice its expected output.
    async fn output_for(&self, job: &Job, index: &KeyIndex) -> Result<Output<'_>, RewriteError> {
        let output = Output::new(self.owner, self.appender, job.rewrite.offsets.clone());
        if self.appender.is_internal() {
            return Ok(output);
        }
        let (clean, dirty) = job.rewrite.input.split_at(job.clean.min(job.rewrite.input.len()));
        let bytes =
            |ledgers: &[(LedgerRecord, Offset)]| ledgers.iter().filter_map(|(l, _)| l.length).sum::<u64>();
        let records: u64 = dirty.iter().filter_map(|(l, _)| l.records).sum();
        let kept = bytes(dirty).div_ceil(records.max(1)).saturating_mul(index.keys.len() as u64);
        let limit = bytes(clean) + kept.saturating_mul(2).min(bytes(dirty)) + ENTRY_BYTES as u64;
        match self.appender.claim_spare_headroom(limit, false).await {
            Ok(true) => Ok(output.in_headroom(limit)),
            Ok(false) => Ok(output),
            Err(error) => Err(RewriteError::cannot("write a new ledger", error)),
        }
    }

    /// Indexes as many whole dirty ledgers as fit, or a part of the first one.
    async fn index_keys(&self, job: &Job, memory: &mut Charge) -> Result<KeyIndex, RewriteError> {
        let dirty = job.rewrite.input.get(job.clean..).unwrap_or_default();
        let expected = dirty.iter().map(|(l, _)| l.records.unwrap_or(0)).sum();
        let mut keys = KeyMap::new(memory.bytes() as u64, expected);
        memory.set(memory.bytes().min(KeyMap::bytes_for(expected)));
        for (i, (ledger, base)) in dirty.iter().enumerate() {
            let mut input = Input::new(&self.owner.ctx, self.appender, ledger);
            while let Some(read) = input.next().await? {
                for b in self.settle(read, job.log_start).await? {
                    let Item::Batch(b) = b else { continue };
                    if add_keys(&b, &mut keys)? {
                        continue;
                    }
                    let whole = i > 0;
                    let upto = if whole { *base } else { b.base_offset };
                    return Ok(KeyIndex { keys, ledgers: job.clean + i + usize::from(!whole), upto });
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(KeyIndex { keys, ledgers: job.rewrite.input.len(), upto: job.rewrite.offsets.end })
    }

    /// Writes the records that stay. Returns the earliest time at which one of their tombstones may be removed, in ms.
    async fn rewrite(
        &self,
        job: &Job,
        index: KeyIndex,
        output: &mut Output<'_>,
    ) -> Result<Option<i64>, RewriteError> {
        let bounds = self.bounds(job, index.upto);
        let mut filter = Filter::new(index.keys, bounds, STORED_LIMITS);
        let mut packer = Packer::new(self.packer_config(), job.rewrite.offsets.start).cut_at(job.rewrite.cut);
        let mut packed = Vec::new();
        let (mut done, all) = (0, job.bytes().max(1));
        let mut in_rest = false;
        let mut horizon: Option<i64> = None;
        let mut time_ms = 0;
        for (ledger, _) in &job.rewrite.input {
            let mut input = Input::new(&self.owner.ctx, self.appender, ledger);
            while let Some(read) = input.next().await? {
                done += read.iter().map(|b| b.bytes() as u64).sum::<u64>();
                for b in &self.settle(read, job.log_start).await? {
                    let is_rest = match b {
                        Item::Batch(b) => b.base_offset >= index.upto,
                        Item::Lost(to) => *to > index.upto,
                    };
                    if !in_rest && is_rest {
                        in_rest = true;
                        packer.begin_rest(index.upto, &mut packed);
                    }
                    let b = match b {
                        Item::Batch(b) => b,
                        Item::Lost(to) => {
                            packer.lost(*to, &mut packed);
                            continue;
                        }
                    };
                    let left = filter.filter(b).map_err(bad_batch)?;
                    self.owner.ctx.compaction.kept_records.fetch_add(left.kept.into(), Ordering::Relaxed);
                    self.owner
                        .ctx
                        .compaction
                        .dropped_records
                        .fetch_add(left.dropped.into(), Ordering::Relaxed);
                    horizon = horizon.into_iter().chain(left.horizon_ms).min();
                    if let Some(b) = left.batch {
                        let header = BatchHeader::parse(&b.bytes).map_err(bad_batch)?;
                        packer.add(&b, &header, &mut packed);
                    }
                }
                self.note_progress(done * 100 / all);
                self.write(output, &mut packed).await?;
            }
            time_ms = time_ms.max(input.time_ms);
        }
        // Take a new snapshot at the end of the input, because the newest stored one may be one interval old.
        let producers = replay::producers_at_end(&*self.owner.ctx.source, &job.rewrite.ledgers()).await?;
        let state = producers.map(|p| p.snapshot(job.rewrite.offsets.end)).unwrap_or_default();
        packer.finish(job.rewrite.offsets.end, time_ms, state, &mut packed);
        self.write(output, &mut packed).await?;
        Ok(horizon)
    }

    async fn write(&self, output: &mut Output<'_>, packed: &mut Vec<Packed>) -> Result<(), RewriteError> {
        let bytes = output.write(packed).await?;
        self.owner.ctx.compaction.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn note_progress(&self, percent: u64) {
        self.with_progress(|p| {
            p.status.progress_percent = Some(u8::try_from(percent.min(100)).unwrap_or(100));
        });
    }

    fn bounds(&self, job: &Job, upto: Offset) -> Bounds {
        let topic = self.appender.config();
        Bounds {
            log_start: job.log_start,
            upto,
            // No tombstone is removed until the quorum has confirmed a time.
            now_ms: self.owner.ctx.meta.confirmed_time_ms().unwrap_or(i64::MIN),
            horizon_ms: self.horizon_ms(&topic.cleanup),
            expired_ms: self.owner.ctx.retention_rule(&topic).expired_at,
        }
    }

    /// The delete horizon of a tombstone that is compacted for the first time now, in ms.
    pub(super) fn horizon_ms(&self, cleanup: &Cleanup) -> i64 {
        let delete_horizon = self.owner.ctx.config.delete_horizon.as_millis();
        let delete_horizon = i64::try_from(cleanup.delete_horizon_ms.map_or(delete_horizon, u128::from));
        let own = self.owner.ctx.clock.realtime_ms();
        let now = self.owner.ctx.meta.quorum_time_ms().unwrap_or(own).max(own);
        now.saturating_add(delete_horizon.unwrap_or(i64::MAX))
    }

    pub(super) fn packer_config(&self) -> PackerConfig {
        let topic = self.appender.config();
        let config = &self.owner.ctx.config;
        let ms = |d: std::time::Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        let deletes = topic.cleanup.policy.deletes();
        // Retention removes whole ledgers, so the output must not be larger or older than a rolled ledger.
        let (bytes, time) = if deletes {
            let time = roll_ms(&topic, ms(config.roll_age), ms(config.retention));
            (roll_bytes(&topic, config.compacted_ledger_bytes), i64::try_from(time).unwrap_or(i64::MAX))
        } else {
            (config.compacted_ledger_bytes, i64::MAX)
        };
        PackerConfig {
            entry_bytes: ENTRY_BYTES,
            ledger_bytes: bytes.min(config.compacted_ledger_bytes),
            ledger_ms: time,
        }
    }
}

impl Job {
    fn bytes(&self) -> u64 {
        self.rewrite.input.iter().map(|(l, _)| l.length.unwrap_or(0)).sum()
    }
}

/// Adds the keys of a batch. Returns false if they do not fit.
fn add_keys(b: &StoredBatch, keys: &mut KeyMap) -> Result<bool, RewriteError> {
    let header = BatchHeader::parse(&b.bytes).map_err(bad_batch)?;
    if is_untouched(&header) {
        return Ok(true);
    }
    let count = usize::try_from(header.count).unwrap_or(0);
    if !keys.has_room(count) {
        return Ok(false);
    }
    keys.admit(count);
    for record in tidemill_record::records(&b.bytes, &STORED_LIMITS).map_err(bad_batch)? {
        let record = record.map_err(bad_batch)?;
        if let Some(key) = &record.key
            && keys.put(key, Offset(b.base_offset.0 + i64::from(record.offset_delta))) == Put::Full
        {
            return Err(RewriteError::Retry("the key map is full although it reported room".to_owned()));
        }
    }
    Ok(true)
}
