//! Within an owner's half of the erasure time, no ledger and no object has a deleted value, and the bucket loses no other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_partition_log::PartitionLog;
use tidemill_types::{CleanupPolicy, Offset, TopicConfig, erasure::ErasureTime, meta::Command};

use super::{Tiered, topic};
use crate::{
    cluster::{Broker, NOW_MS},
    compaction::{keyed, read_all},
    quorum::Fault,
    transactions::Transaction,
};

const ERASURE_SECONDS: u64 = 160;
const MARK: &[u8] = b"mark-";

struct World {
    t: Tiered,
    b: Broker,
    log: Arc<PartitionLog>,
    config: TopicConfig,
    now_ms: i64,
    random: u64,
    /// The key of each record that was not deleted, by the offset that its value names.
    live: BTreeMap<i64, String>,
    /// Whether the other records are reported as acknowledged.
    is_queue: bool,
}

fn marks(bytes: &[u8]) -> BTreeSet<i64> {
    let found = bytes.windows(MARK.len() + 6).filter_map(|window| window.strip_prefix(MARK));
    found.filter_map(|digits| str::from_utf8(digits).ok()?.parse().ok()).collect()
}

impl World {
    async fn new(seed: u64, has_erasure: bool, settings: &[(&str, &str)]) -> Self {
        Self::with_time(seed, u64::from(has_erasure) * ERASURE_SECONDS * 1_000, settings).await
    }

    async fn with_time(seed: u64, erasure_ms: u64, settings: &[(&str, &str)]) -> Self {
        let mut t = Tiered::at_start();
        t.cluster.config.erasure = ErasureTime::from_ms(erasure_ms);
        let config = TopicConfig { retention_ms: Some(i64::MAX), ..topic(settings) };
        let (b, log) = t.serve(1, config.clone()).await;
        Self { t, b, log, config, now_ms: NOW_MS, random: seed, live: BTreeMap::new(), is_queue: false }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }

    fn configure(&mut self, change: impl FnOnce(&mut TopicConfig)) {
        change(&mut self.config);
        self.log.set_config(Arc::new(self.config.clone()));
    }

    fn offload(&mut self, is_on: bool) {
        self.configure(|config| config.settings.set("offload.enabled", Some(is_on.to_string())));
    }

    fn note(&mut self, offset: i64, key: &str) {
        if self.config.cleanup.policy.compacts() {
            self.live.retain(|_, other| other != key);
        }
        self.live.insert(offset, key.to_owned());
    }

    /// One batch.
    async fn write(&mut self, count: u64) {
        let offsets = (self.log.high_watermark().0..).take(usize::try_from(count).unwrap());
        let records: Vec<_> =
            offsets.map(|n| (n, format!("key-{}", self.below(9)), format!("mark-{n:06}"))).collect();
        let pairs: Vec<_> =
            records.iter().map(|(_, key, value)| (key.as_str(), Some(value.as_str()))).collect();
        self.log.produce(vec![keyed(&pairs, None)]).await.unwrap();
        records.iter().for_each(|(offset, key, _)| self.note(*offset, key));
    }

    /// Writes and seals ledgers of six records, and lets them be uploaded.
    async fn fill(&mut self, ledgers: usize) {
        for _ in 0..ledgers {
            self.write(3).await;
            self.write(3).await;
            self.t.seal(&self.log).await;
        }
        self.pass(6).await;
    }

    async fn truncate(&mut self, before: i64) {
        self.log.delete_records(Offset(before), crate::permit()).await.unwrap();
        self.live.retain(|offset, _| *offset >= before);
    }

    /// Runs for so many seconds, or until the broker has crashed.
    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            if self.b.meta.offline.load(Ordering::SeqCst) {
                return;
            }
            self.now_ms += 1_000;
            self.t.set_time(self.now_ms);
            self.b.meta.confirmed.store(self.now_ms, Ordering::SeqCst);
            self.b.tick(&self.log, Duration::from_secs(1));
            if self.is_queue {
                let (log, end) = (self.log.clone(), self.log.high_watermark());
                let needed = self.live.keys().map(|offset| Offset(*offset)..Offset(offset + 1)).collect();
                // After a failure, the next report does the work.
                drop(
                    tokio::time::timeout(
                        Duration::from_secs(90),
                        log.erase_unneeded(needed, end, crate::permit()),
                    )
                    .await,
                );
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Another broker takes over, and the auditor removes what the old one left.
    async fn restart(&mut self) {
        self.log.abandon();
        (self.b, self.log) = self.t.serve(self.b.id.0.as_u128() + 1, self.config.clone()).await;
        let quorum = &self.t.cluster.quorum;
        let (linked, all) = (self.t.ledgers(), quorum.state.lock().ledgers().cloned().collect::<Vec<_>>());
        for l in
            all.iter().filter(|l| l.epoch < self.log.epoch() && linked.iter().all(|other| other.id != l.id))
        {
            quorum.own(Command::RemoveLedger { ledger: l.id, version: l.version });
        }
    }

    /// Lets the broker crash after so many commands. Returns whether it did within the time.
    async fn crash_after(&mut self, commands: u64, seconds: u64) -> bool {
        self.b.meta.left.store(commands, Ordering::SeqCst);
        self.pass(seconds).await;
        let has_crashed = self.b.meta.offline.load(Ordering::SeqCst);
        self.restart().await;
        has_crashed
    }

    fn in_bucket(&self) -> BTreeSet<i64> {
        self.t.store.objects().values().flat_map(|bytes| marks(bytes)).collect()
    }

    /// The live records in the objects that a restore would use.
    async fn restorable(&self) -> BTreeSet<i64> {
        self.t.clean(&self.b).await;
        let end = self.t.cluster.quorum.state.lock().uploaded_end(self.log.id()).unwrap_or_default();
        self.in_bucket().into_iter().filter(|n| *n < end.0 && self.live.contains_key(n)).collect()
    }

    async fn check(&self, what: &str) {
        self.t.clean(&self.b).await;
        let live: BTreeSet<i64> = self.live.keys().copied().collect();
        let mut stored = self.in_bucket();
        stored.extend(self.t.cluster.network.bookies.iter().flat_map(|bookie| marks(&bookie.stored())));
        assert_eq!(stored, live, "{what}: stored");
        let (seen, _) = read_all(&self.log, self.log.log_start(), 1).await;
        let read: Vec<_> =
            seen.iter().map(|(offset, _, value)| (*offset, marks(value.as_ref().unwrap()))).collect();
        assert_eq!(read, live.iter().map(|n| (*n, BTreeSet::from([*n]))).collect::<Vec<_>>(), "{what}: read");
        assert_eq!(self.b.ctx.dead_since_ms(), None, "{what}: dead bytes are reported");
        self.t.cluster.quorum.state.lock().check().unwrap();
    }

    async fn transaction(&mut self, commit: bool) {
        let offset = self.log.high_watermark().0;
        let mut transaction = Transaction::begin(&self.log, offset + 1, 0).await;
        // An aborted record may stay until its ledger is rewritten for another reason.
        let value = if commit { format!("mark-{offset:06}") } else { "aborted".to_owned() };
        transaction.write(&self.log, &value).await.unwrap();
        transaction.end(&self.log, commit).await;
        if commit {
            self.note(offset, &value);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_any_history_only_the_live_values_are_stored() {
    for seed in 0..18 {
        let local_ms = if seed % 2 == 0 { "0" } else { "-1" };
        let mut w =
            World::new(seed, true, &[("local.retention.ms", local_ms), ("offload.max.wait.ms", "2000")])
                .await;
        w.is_queue = seed % 3 == 1;
        if seed % 3 == 2 {
            w.configure(|config| config.cleanup.policy = CleanupPolicy::Compact);
        }
        let mut uploaded = BTreeSet::new();
        for _ in 0..40 {
            let (choice, n) = (w.below(12), w.below(8));
            match choice {
                0..=3 => w.write(1 + n).await,
                4 => w.transaction(n % 2 == 0).await,
                5 => w.truncate((w.log.log_start().0 + n.cast_signed()).min(w.log.high_watermark().0)).await,
                6 if w.is_queue => w.live.retain(|offset, _| offset.unsigned_abs() % 8 != n),
                7 => w.offload(n > 2),
                8 => drop(w.crash_after(n, 45).await),
                _ => w.pass(1 + n).await,
            }
            uploaded.extend(w.restorable().await);
        }
        w.pass(ERASURE_SECONDS / 2).await;
        w.check(&format!("seed {seed}")).await;
        uploaded.retain(|offset| w.live.contains_key(offset));
        assert!(w.restorable().await.is_superset(&uploaded), "seed {seed}: the bucket has lost records");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_command_erases_only_the_start_of_a_manifest_that_is_no_longer_offloaded() {
    for commands in 0.. {
        let mut w = World::new(1, true, &[]).await;
        w.fill(8).await;
        assert!(w.t.ledgers()[0].is_manifest());
        w.offload(false);
        w.write(2).await;
        w.truncate(8).await;
        let has_crashed = w.crash_after(commands, ERASURE_SECONDS / 2).await;
        w.pass(10).await;
        if has_crashed {
            w.pass(ERASURE_SECONDS / 4).await;
        }
        w.check(&format!("after {commands} commands")).await;
        assert_eq!(w.restorable().await, (8..48).collect(), "after {commands} commands");
        assert!(w.t.has_manifest(), "the other ledgers were not rewritten");
        if !has_crashed {
            assert!(commands > 6, "a split, a rewrite and an upload in {commands} commands");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_or_a_new_owner_does_not_move_the_deadline() {
    for fault in [Fault::AppliedUnheard, Fault::Lost, Fault::Unavailable] {
        let mut w = World::new(1, true, &[("offload.enabled", "false")]).await;
        w.write(5).await;
        w.truncate(2).await;
        w.pass(ERASURE_SECONDS / 5).await;
        assert!(w.b.ctx.dead_since_ms().is_some());
        w.restart().await;
        w.b.meta.fault("compact", fault);
        w.pass(ERASURE_SECONDS / 5).await;
        w.check(&format!("{fault:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_rewritten_without_an_erasure_time_or_without_enough_bookies() {
    for has_erasure in [false, true] {
        let mut w = World::new(1, has_erasure, &[("offload.enabled", "false")]).await;
        w.write(5).await;
        w.truncate(2).await;
        let first = w.t.ledgers()[0].id;
        let absent = w.t.cluster.bookies_leave(2 * usize::from(has_erasure));
        w.pass(ERASURE_SECONDS).await;
        assert_eq!((w.t.ledgers()[0].id, w.b.ctx.dead_since_ms().is_some()), (first, has_erasure));
        w.t.cluster.bookies_return(&absent);
        w.pass(20).await;
        assert_eq!(w.t.ledgers()[0].id != first, has_erasure);
    }
}

#[tokio::test(start_paused = true)]
async fn expired_records_do_not_wait_for_the_rest_of_their_ledger() {
    let mut w = World::new(1, true, &[("offload.enabled", "false")]).await;
    w.configure(|config| (config.retention_ms, config.roll_ms) = (Some(300_000), Some(3_600_000)));
    w.write(2).await;
    w.pass(200).await;
    w.write(2).await;
    w.pass(95).await;
    w.check("before the expiry").await;
    w.pass(5 + ERASURE_SECONDS / 2).await;
    w.live.retain(|offset, _| *offset >= 2);
    w.check("after it").await;
}

#[tokio::test(start_paused = true)]
async fn a_ledger_that_expires_early_enough_is_not_rewritten() {
    let mut w = World::new(1, true, &[("offload.enabled", "false")]).await;
    w.configure(|config| config.retention_ms = Some(55_000));
    w.write(5).await;
    w.truncate(2).await;
    let first = w.t.ledgers()[0].id;
    w.pass(53).await;
    assert_eq!(w.t.ledgers()[0].id, first);
    w.pass(20).await;
    w.live.clear();
    w.check("after the expiry").await;
}

/// The objects that the bucket gets in the storage engine's simulated month, which has a ledger for every four hours.
async fn objects_of_a_month(retention_hours: i64, erasure_ms: u64) -> usize {
    const STEP: Duration = Duration::from_hours(4);
    let mut w = World::with_time(1, erasure_ms, &[]).await;
    w.configure(|config| config.retention_ms = Some(retention_hours * 3_600_000));
    let mut objects = BTreeSet::new();
    for _ in 0..30 * 6 {
        w.fill(1).await;
        objects.extend(w.t.store.objects().into_keys());
        w.now_ms += i64::try_from(STEP.as_millis()).unwrap();
        w.b.tick(&w.log, STEP);
        w.pass(2).await;
    }
    assert!(w.log.log_start() > Offset(0), "retention has deleted nothing");
    objects.len()
}

#[tokio::test(start_paused = true)]
async fn the_default_erasure_time_adds_no_upload_to_a_month_of_retention() {
    let without = objects_of_a_month(336, 0).await;
    assert!(without >= 30 * 6, "{without} objects");
    assert_eq!(objects_of_a_month(336, ErasureTime::DEFAULT_MS).await, without);
}

#[tokio::test(start_paused = true)]
async fn o12_a_compaction_gives_the_bucket_its_records_back_and_no_newer_ones() {
    let mut w = World::new(1, false, &[]).await;
    w.fill(2).await;
    w.offload(false);
    w.configure(|config| config.roll_bytes = Some(1));
    w.write(1).await;
    w.pass(3).await;
    let latest: BTreeMap<_, _> = w.live.iter().map(|(offset, key)| (key.clone(), *offset)).collect();
    w.live.retain(|offset, key| latest[key] == *offset);
    w.configure(|config| (config.cleanup.policy, config.roll_bytes) = (CleanupPolicy::Compact, None));
    w.pass(10).await;
    w.check("compacted").await;
    assert_eq!(w.in_bucket(), w.live.keys().copied().filter(|offset| *offset < 12).collect());
}

#[tokio::test(start_paused = true)]
async fn uploaded_ledgers_are_not_merged_once_offloading_is_off() {
    let mut w = World::new(1, false, &[("local.retention.ms", "-1")]).await;
    w.fill(70).await;
    w.offload(false);
    w.pass(10).await;
    assert_eq!((w.restorable().await.len(), w.t.record().segments.len()), (420, 70));
}
