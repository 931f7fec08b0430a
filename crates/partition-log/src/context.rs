//! What all partitions of a broker share.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_ledger::{LedgerClient, LedgerMeta, MetaError};
use tidemill_memory::Pool;
use tidemill_runtime::clock::Clock;
use tidemill_types::{
    PartitionId, SessionId, TopicConfig, TopicId,
    gate::Cause,
    meta::{Answer, Command, PartitionView, Query, Rejection, Reply, TakeOver},
};
use tokio::sync::Semaphore;

use crate::{
    CompactionCounters, Failures, LogMemory, PartitionLogConfig, QueueProgress,
    cache::TailCache,
    envelope::{DATA_OVERHEAD, TopicStamp},
    failures::LogId,
    partition::{ChainLocks, ErasureProgress, MergeProgress},
    retention::Rule,
    returned_runs::ReturnedRuns,
    schedule::Schedule,
    source::{BookieSource, LedgerSource},
    tier::{Bucket, Tier, TieredSource},
};
use tidemill_runtime::Pace;

/// Partitions whose log start is being moved at once.
const TRIMS: usize = 16;

/// What a partition log needs from the metadata quorum beyond the records of ledgers.
///
/// # Contract
/// - `partition` MUST be a linearizable read that began after the call.
/// - `propose` is as in [`LedgerMeta`]; a command that is proposed twice is two requests.
pub trait PartitionMeta: LedgerMeta {
    /// The partition with the records of its ledgers; `None` when it does not exist (any more).
    fn partition(&self, partition: PartitionId) -> BoxFuture<'_, Result<Option<PartitionView>, MetaError>>;

    /// A linearizable read that began after the call. Tiered storage uses it.
    fn query(&self, query: Query) -> BoxFuture<'_, Result<Answer, MetaError>>;

    /// Quorum time now, ms since the Unix epoch; after a jump, the earlier of the two candidates. `None` before the first tick.
    fn quorum_time_ms(&self) -> Option<i64>;

    /// A time that has surely passed, ms since the Unix epoch; retention by time counts from it (metadata, Time). `None`
    /// until enough was heard.
    fn confirmed_time_ms(&self) -> Option<i64>;

    /// What the headers of a topic's new ledgers say about it. `None` if the topic is gone. It is called under a log's lock,
    /// so it must not wait or call a log.
    fn topic_stamp(&self, topic: TopicId) -> Option<TopicStamp>;

    /// Sends one element of a `TakeOver`. An implementation MAY put elements of several partitions into one command
    /// (at most [`tidemill_types::meta::MAX_BATCH`]).
    fn take_over(&self, item: TakeOver) -> BoxFuture<'_, Result<Result<(), Rejection>, MetaError>> {
        Box::pin(async move {
            Ok(match self.propose(Command::TakeOver(vec![item])).await? {
                Ok(Reply::Each(mut each)) if each.len() == 1 => each.pop().unwrap_or(Ok(())),
                Ok(other) => Err(Rejection::Conflict { why: format!("unexpected reply {other:?}") }),
                Err(r) => Err(r),
            })
        })
    }
}

/// Whether the broker's session proves ownership right now (metadata, Sessions).
///
/// # Contract
/// `is_valid` MUST answer true only within the validity of `session`, counted from the sending of its last answered
/// renewal, and only while the process still uses that very session.
pub trait OwnerSession: Send + Sync + 'static {
    /// Whether the session named in an `Acquire` is valid now.
    fn is_valid(&self, session: SessionId) -> bool;
}

/// Shared by all partitions of a broker (or of one of its event loops).
pub struct LogContext {
    /// Writes, reads and recovers ledgers.
    pub ledgers: LedgerClient,
    /// The quorum.
    pub meta: Arc<dyn PartitionMeta>,
    /// Own clocks.
    pub clock: Arc<dyn Clock>,
    /// The broker's session.
    pub session: Arc<dyn OwnerSession>,
    /// Numbers.
    pub config: PartitionLogConfig,
    /// Object storage.
    pub tier: Arc<Tier>,
    /// What keeps failing.
    pub failures: Failures,
    /// No other lock is taken while this one is held.
    pub(crate) schedule: Mutex<Schedule>,
    /// Of the partitions with long chains. No other lock is taken while this one is held.
    pub(crate) merges: Mutex<BTreeMap<PartitionId, MergeProgress>>,
    /// Of all partitions, if there is an erasure time. No other lock is taken while this one is held.
    pub(crate) erasures: Mutex<BTreeMap<LogId, ErasureProgress>>,
    pub(crate) chain_locks: ChainLocks,
    /// The queues use the logs, so they are connected later.
    pub(crate) queues: OnceLock<Weak<dyn QueueProgress>>,
    /// Where ledgers are read from.
    pub(crate) source: Box<dyn LedgerSource>,
    pub(crate) in_flight: Pool,
    /// Produce calls since the start: a compaction rests while there are any.
    pub(crate) calls: AtomicU64,
    pub(crate) overtaking: Mutex<crate::producers::Overtaking>,
    /// Since when appends find the bookies' disks full: ms of the boot clock and one, 0 = they are not.
    pub(crate) full_since: AtomicU64,
    pub(crate) catch_up: Pool,
    /// The part of that pool which can be evicted.
    pub(crate) returned_runs: ReturnedRuns,
    pub(crate) takeovers: Pool,
    /// Held while a takeover that no client waits for queues for that pool.
    pub(crate) takeover_line: tokio::sync::Mutex<()>,
    pub(crate) producers: Pool,
    pub(crate) compaction_keys: Pool,
    pub(crate) uploads: Pool,
    pub(crate) tail_cache: Arc<TailCache>,
    pub(crate) trims: Arc<Semaphore>,
    /// One compaction at a time: its table of keys is the only large thing that it holds.
    pub(crate) compactions: Arc<Semaphore>,
    /// One merge or erasure at a time, beside that compaction.
    pub(crate) copies: Arc<Semaphore>,
    pub(crate) compaction_pace: Pace,
    pub(crate) compaction: Arc<CompactionCounters>,
}

impl LogContext {
    /// The most bytes of batches that the bookies accept in one entry.
    pub(crate) fn max_stored_bytes(&self) -> usize {
        self.ledgers.max_entry_bytes().saturating_sub(DATA_OVERHEAD)
    }

    /// The most bytes of an entry that several requests share.
    pub(crate) fn coalesce_bytes(&self) -> usize {
        self.config.coalesce_bytes.min(self.max_stored_bytes())
    }

    /// Bundles the parts and makes the memory budgets of `config`.
    #[must_use]
    pub fn new(
        ledgers: LedgerClient,
        meta: Arc<dyn PartitionMeta>,
        clock: Arc<dyn Clock>,
        session: Arc<dyn OwnerSession>,
        config: PartitionLogConfig,
    ) -> Arc<Self> {
        Self::with_bucket(ledgers, meta, clock, session, config, None)
    }

    /// As [`Self::new`], and partitions offload to `bucket`.
    #[must_use]
    pub fn with_bucket(
        ledgers: LedgerClient,
        meta: Arc<dyn PartitionMeta>,
        clock: Arc<dyn Clock>,
        session: Arc<dyn OwnerSession>,
        config: PartitionLogConfig,
        bucket: Option<Bucket>,
    ) -> Arc<Self> {
        let memory = LogMemory::fixed(&config);
        Self::with_memory(ledgers, meta, clock, session, config, bucket, memory)
    }

    /// As [`Self::with_bucket`], with a broker's pools in place of the sizes in `config`.
    #[must_use]
    pub fn with_memory(
        ledgers: LedgerClient,
        meta: Arc<dyn PartitionMeta>,
        clock: Arc<dyn Clock>,
        session: Arc<dyn OwnerSession>,
        config: PartitionLogConfig,
        bucket: Option<Bucket>,
        LogMemory { in_flight, catch_up, takeovers, tail_cache, producers, compaction_keys, uploads }: LogMemory,
    ) -> Arc<Self> {
        let tier = Tier::new(meta.clone(), bucket);
        let permits = |count: usize| Arc::new(Semaphore::new(count));
        Arc::new(Self {
            source: Box::new(TieredSource { bookies: BookieSource(ledgers.clone()), tier: tier.clone() }),
            tier,
            in_flight,
            producers,
            compaction_keys,
            uploads,
            failures: Failures::default(),
            schedule: Mutex::default(),
            merges: Mutex::default(),
            erasures: Mutex::default(),
            chain_locks: ChainLocks::default(),
            queues: OnceLock::new(),
            calls: AtomicU64::new(0),
            overtaking: Mutex::default(),
            full_since: AtomicU64::new(0),
            catch_up,
            returned_runs: ReturnedRuns::default(),
            takeovers,
            takeover_line: tokio::sync::Mutex::default(),
            tail_cache: TailCache::new(move |used| tail_cache.fit_cache(used)),
            trims: permits(TRIMS),
            compactions: permits(1),
            copies: permits(1),
            compaction_pace: Pace::new(config.compaction_bytes_per_second),
            compaction: Arc::default(),
            ledgers,
            meta,
            clock,
            session,
            config,
        })
    }

    /// Reads below the high watermark since the start: answered from the tail cache, and not.
    #[must_use]
    pub fn tail_cache_reads(&self) -> (u64, u64) {
        self.tail_cache.reads()
    }

    /// What compactions did since the start, over all partitions.
    #[must_use]
    pub fn compaction(&self) -> Arc<CompactionCounters> {
        self.compaction.clone()
    }

    /// How long a topic keeps its records, or `None` if retention does not apply to it.
    pub(crate) fn retention_ms(&self, topic: &TopicConfig) -> Option<i64> {
        // A mirror keeps what its source keeps.
        if !topic.cleanup.policy.deletes() || crate::WriteMode::of(topic).is_mirror() {
            return None;
        }
        let brokers_ms = u64::try_from(self.config.retention.as_millis()).unwrap_or(u64::MAX);
        let default_ms = i64::try_from(topic.default_retention_ms(brokers_ms)).unwrap_or(i64::MAX);
        let kept_ms = topic.retention_ms.map_or(default_ms, |ms| if ms < 0 { i64::MAX } else { ms });
        topic.permit(Cause::Retention, None).map(|_| kept_ms)
    }

    /// What retention keeps of a topic at this moment.
    pub(crate) fn retention_rule(&self, topic: &TopicConfig) -> Rule {
        let permit = topic.permit(Cause::Retention, self.meta.confirmed_time_ms());
        let Some((kept_ms, permit)) = self.retention_ms(topic).zip(permit) else { return Rule::default() };
        let expired_at = permit.passed_ms().and_then(|now| now.checked_sub(kept_ms));
        let bytes = topic.retention_bytes.filter(|_| crate::config::refusing_size(topic).is_none());
        Rule { bytes, expired_at: expired_at.filter(|at| *at >= 0), needed_from: None }
    }

    /// Frees the tail cache's entries of dropped partitions, and shrinks it if other pools need the memory that it has borrowed.
    /// Call it regularly.
    pub fn fit_tail_cache(&self) {
        self.tail_cache.remove_dropped();
        self.tail_cache.evict(self.tail_cache.used());
    }

    /// Bytes in the tail cache, over all partitions.
    #[must_use]
    pub fn tail_cache_bytes(&self) -> u64 {
        self.tail_cache.used()
    }
}
