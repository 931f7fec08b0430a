//! Periodic maintenance of the owned logs, and their configuration.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use tidemill_partition_log::{LogState, PartitionLog, tier::TierStatus};
use tidemill_runtime::MirrorRules;
use tidemill_types::{PartitionId, TopicConfig, TopicId, Version};

use super::Ownership;
use crate::memory::LOG_BYTES;

/// What a log adds to the broker's metrics, as of its last maintenance.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Figures {
    is_degraded: bool,
    dirty_permille: u16,
    progress_percent: u8,
    /// When its oldest open transaction began, in ms.
    transaction_started_ms: Option<i64>,
    /// The offsets that open transactions hold back.
    unstable_offsets: i64,
    tier: Option<TierStatus>,
}

/// The logs whose figures are not all zero.
pub(super) type LogFigures = Mutex<BTreeMap<PartitionId, Figures>>;

impl Figures {
    fn of(log: &PartitionLog) -> Self {
        let described = log.describe();
        let compaction = described.compaction.unwrap_or_default();
        let open = log.open_transactions();
        Self {
            is_degraded: described.degraded,
            dirty_permille: compaction.dirty_permille.unwrap_or(0),
            progress_percent: compaction.progress_percent.unwrap_or(0),
            transaction_started_ms: open.iter().map(|open| open.started_ms).min(),
            unstable_offsets: open.iter().map(|open| log.high_watermark().0 - open.first.0).fold(0, i64::max),
            tier: log.last_tier_status(),
        }
    }
}

impl Ownership {
    /// The logs that had an open transaction a moment ago.
    pub fn logs_with_transactions(&self) -> Vec<Arc<PartitionLog>> {
        let figures = self.figures.lock();
        let found = figures.iter().filter(|(_, figures)| figures.transaction_started_ms.is_some());
        found.filter_map(|(id, _)| self.owned.log(*id)).collect()
    }
}

/// Runs the maintenance of the logs that are due, and updates the metrics. Returns the partitions whose logs were dropped.
pub(super) fn maintain_logs(ownership: &Ownership) -> Vec<PartitionId> {
    let now = ownership.node.clock().boottime();
    let mut figures = ownership.figures.lock();
    let mut dropped = Vec::new();
    for id in ownership.logs.take_due(now) {
        figures.remove(&id);
        let Some(log) = ownership.owned.log(id) else { continue };
        log.maintain(now);
        match log.state() {
            LogState::Dropped => {
                dropped.push(id);
                // It is reported until it has been released.
                log.maintain_soon();
            }
            LogState::Serving => {
                figures.extend(Some(Figures::of(&log)).filter(|f| *f != Figures::default()).map(|f| (id, f)));
            }
            _ => {}
        }
    }
    let degraded: u32 = figures.values().map(|f| u32::from(f.is_degraded)).sum();
    ownership.degraded.store(degraded, Ordering::Relaxed);
    let m = ownership.node.metrics();
    m.degraded_ledgers.set(degraded.into());
    ownership.memory.lock().set(ownership.owned.len() * LOG_BYTES);
    ownership.metadata.charge_objects();
    let ledgers = &ownership.logs.ledgers;
    ledgers.limit_backlog(ownership.node.memory().fit_bookie_backlog(ledgers.backlog()));
    ownership.logs.fit_tail_cache();
    m.tail_cache_bytes.set(ownership.logs.tail_cache_bytes());
    let (hits, misses) = ownership.logs.tail_cache_reads();
    m.tail_cache_hits.inc_by(hits.saturating_sub(m.tail_cache_hits.get()));
    m.tail_cache_misses.inc_by(misses.saturating_sub(m.tail_cache_misses.get()));
    let dirty = figures.values().map(|f| f.dirty_permille).fold(0, u16::max);
    let progress = figures.values().map(|f| f.progress_percent).fold(0, u8::max);
    m.compaction.note(&ownership.logs.compaction(), dirty, progress);
    let tiers: Vec<&TierStatus> = figures.values().filter_map(|f| f.tier.as_ref()).collect();
    m.tier.note(ownership.logs.tier.counters(), &tiers, ownership.logs.meta.quorum_time_ms());
    m.tier.note_erasure(ownership.node.config().erasure_time_ms, &ownership.logs);
    let oldest_ms = figures.values().filter_map(|f| f.transaction_started_ms).min();
    let unstable = figures.values().map(|f| f.unstable_offsets).fold(0, i64::max);
    m.transactions.note_partitions(oldest_ms, unstable, ownership.node.clock().realtime_ms());
    dropped
}

/// The configuration that logs use, shared by all partitions of a topic, with the metadata versions that it was built from.
#[derive(Default)]
pub(super) struct LogConfigs(HashMap<TopicId, ((Version, Version), Arc<TopicConfig>)>);

impl LogConfigs {
    pub(super) fn get(&mut self, ownership: &Ownership, topic: TopicId) -> Arc<TopicConfig> {
        let table = ownership.metadata.mirror().table();
        let Some(record) = table.topic(topic).cloned() else { return Arc::default() };
        let control = table.topic_control(topic).map(|c| c.version).unwrap_or_default();
        let deleted = table.is_tombstone(topic);
        drop(table);
        let versions = (record.version, control);
        let has_log = |index| ownership.owned.log(PartitionId { topic, index }).is_some();
        let keeps_old = !MirrorRules::current().takeover_reads_state && !(0..record.partitions).any(has_log);
        // A restore of the quorum holds a topic without giving it a new version.
        if let Some((_, config)) = self.0.get(&topic).filter(|(known, _)| *known == versions || keeps_old)
            && config.settings.held_since_ms() == record.config.settings.held_since_ms()
        {
            return config.clone();
        }
        let mut config = record.config.clone();
        // Coordinators must be able to write while the disks are full.
        let internal = record.name.is_internal().then(|| true.to_string());
        config.settings.set(tidemill_partition_log::INTERNAL_SETTING, internal);
        if record.name.is_internal() {
            // The default retention of user topics does not apply to internal topics.
            config.retention_ms = config.retention_ms.or(Some(i64::MAX));
            // Coordinators must be able to load their state while the bucket is down.
            config.settings.set("offload.enabled", Some(false.to_string()));
        }
        if deleted {
            // A deleted topic keeps its data until it is purged, because it may be restored.
            config.retention_ms = Some(i64::MAX);
            config.retention_bytes = None;
        }
        let config = Arc::new(config);
        self.0.insert(topic, (versions, config.clone()));
        config
    }

    /// Gives these partitions' logs the current configuration. [`Self::refresh`] misses a log that is still being opened.
    pub(super) fn refresh_logs(&mut self, ownership: &Ownership, partitions: &[PartitionId]) {
        for log in partitions.iter().filter_map(|id| ownership.owned.log(*id)) {
            // A log whose topic is gone keeps its configuration until it is dropped.
            let topic = log.id().topic;
            let exists = ownership.metadata.mirror().table().topic(topic).is_some();
            if exists && MirrorRules::current().takeover_reads_state {
                log.set_config(self.get(ownership, topic));
            }
        }
    }

    /// For a reload of the metadata, which reports no deletions.
    pub(super) fn forget_deleted(&mut self, ownership: &Ownership) {
        let table = ownership.metadata.mirror().table();
        self.0.retain(|topic, _| table.topic(*topic).is_some());
    }

    /// Gives the logs of a changed topic its new configuration.
    pub(super) fn refresh(&mut self, ownership: &Ownership, topic: TopicId) {
        let Some(count) = ownership.metadata.mirror().table().topic(topic).map(|t| t.partitions) else {
            self.0.remove(&topic);
            return;
        };
        let config = self.get(ownership, topic);
        for log in (0..count).filter_map(|index| ownership.owned.log(PartitionId { topic, index })) {
            log.set_config(config.clone());
        }
    }
}
