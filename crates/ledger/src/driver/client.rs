//! One per process: connections to bookies, health, and the factory of writers and readers.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture};
use tidemill_runtime::{defaults, world};
use tidemill_types::{
    BookieId, BookieState, ClusterId, Entry, EntryId, LedgerId, LedgerRecord, Replication, TopicId,
};
use tokio_util::sync::DropGuard;

use super::{
    Holds, LedgerReader, LedgerWriter, Recovered, Surveyor, explicit_lac, forced, headroom, judge, members,
    probe, recover, shared::Shared, writer::WriterShared,
};
use crate::{
    BookieInfo, BookieTable, LedgerMeta, RecoverError, SlowBookie, SlowWrites, TrafficMeter,
    core::{
        FenceAnswer, Unknown,
        forced::{Refusal, Remains},
        health::Reach,
        lac::{LacRead, LacUnknown},
        path::Path,
    },
    transport::{DiskSpace, GrpcTransport, Transport},
};

/// Recoveries that run at once.
const RECOVERIES: usize = 256;
/// More connections for adds than this would carry more than a bookie can write.
const MAX_ADD_STREAMS: usize = 8;

/// Times and limits; the defaults are the product's.
#[derive(Clone, Debug)]
pub struct LedgerConfig {
    /// The cluster: every stream opens with it (R26).
    pub cluster: ClusterId,
    /// How long one add or request may stay without an answer.
    pub add_timeout: Duration,
    /// A read, a fence or a recovery add is given up when its bookie has responded to none of them for this long.
    pub silence_timeout: Duration,
    /// Away longer than this starts an ensemble change (R28).
    pub ensemble_change_delay: Duration,
    /// The same after an announced restart.
    pub restart_delay: Duration,
    /// The limit of [`LedgerClient::backlog`]. Beyond it, the bookie that is furthest behind is replaced.
    pub max_backlog: u64,
    /// Ensemble changes of one ledger before a roll is wanted instead.
    pub max_ensemble_changes: u32,
    /// Least wait before a read is sent to a second replica as well; else the 95th percentile of what first answers took.
    pub speculative_read: Duration,
    /// Added to that wait before a read leaves the zone. A healthy bookie exceeds the percentile for one read in twenty, and traffic
    /// between zones costs money.
    pub cross_zone_read_delay: Duration,
    /// The zone of this process, whose bookies reads prefer. Empty if unknown.
    pub zone: String,
    /// Counts the bytes that are exchanged with bookies.
    pub meter: Option<Arc<dyn TrafficMeter>>,
    /// A recovery gives up when it has to start over after this long, because others keep changing the ledger's record.
    pub recovery_timeout: Duration,
    /// A LAC that no entry carries is sent alone when it has not advanced for this long (1.7). After a fifth of it, the LAC already
    /// goes with the adds of other ledgers.
    pub explicit_lac_delay: Duration,
    /// The most connections for adds to one bookie. All but the first are open only under load.
    pub max_add_streams: usize,
    /// One more connection is opened for each this many entries per second to a bookie. Every 8 KiB count as a further entry.
    pub entries_per_add_stream: usize,
    /// Whether the client polls read-only bookies for their headroom. A client that opens no writers does not need to.
    pub uses_headroom: bool,
}

impl LedgerConfig {
    /// The defaults for a cluster.
    #[must_use]
    pub fn new(cluster: ClusterId) -> Self {
        Self {
            cluster,
            add_timeout: Duration::from_secs(2),
            silence_timeout: Duration::from_secs(20),
            ensemble_change_delay: Duration::from_secs(5),
            restart_delay: Duration::from_mins(1),
            max_backlog: 64 << 20,
            max_ensemble_changes: 8,
            speculative_read: Duration::from_millis(10),
            cross_zone_read_delay: Duration::from_millis(500),
            zone: String::new(),
            meter: None,
            recovery_timeout: Duration::from_secs(30),
            explicit_lac_delay: defaults::EXPLICIT_LAC_DELAY,
            max_add_streams: default_add_streams(),
            entries_per_add_stream: 20_000,
            uses_headroom: true,
        }
    }
}

/// One for every two cores, as a bookie has connection threads. A simulation must not depend on the machine.
fn default_add_streams() -> usize {
    if world::simulated() {
        return 1;
    }
    (std::thread::available_parallelism().map_or(1, usize::from) / 2).clamp(1, MAX_ADD_STREAMS)
}

/// The client of the replicated ledgers.
#[derive(Clone)]
pub struct LedgerClient {
    shared: Arc<Shared>,
    _stop: Arc<DropGuard>,
}

impl LedgerClient {
    /// A client over gRPC. Starts its tasks on the current tokio runtime; dropping the last clone ends them, and with them
    /// every writer's connections.
    #[must_use]
    pub fn new(meta: Arc<dyn LedgerMeta>, config: LedgerConfig) -> Self {
        Self::with_transport(meta, Arc::new(GrpcTransport::new()), config)
    }

    /// A client over another transport.
    #[must_use]
    pub fn with_transport(
        meta: Arc<dyn LedgerMeta>,
        transport: Arc<dyn Transport>,
        config: LedgerConfig,
    ) -> Self {
        let shared = Shared::new(config, meta, transport);
        let stop = shared.stop.clone();
        tokio::spawn(judge::run(Arc::downgrade(&shared), stop.clone()));
        tokio::spawn(explicit_lac::run(Arc::downgrade(&shared), stop.clone()));
        if shared.config.uses_headroom {
            tokio::spawn(headroom::run(Arc::downgrade(&shared), stop.clone()));
        }
        Self { shared, _stop: Arc::new(stop.drop_guard()) }
    }

    /// The writer of a ledger that this process created and nobody has written to: `record` is the answer to its
    /// `CreateLedger`. One writer per ledger in its life: never call this for a ledger that was written before.
    #[must_use]
    pub fn open_writer(&self, record: LedgerRecord) -> LedgerWriter {
        LedgerWriter { shared: WriterShared::open(&self.shared, record) }
    }

    /// Fences the ledger and finds its end (1.6). Does not store it: the caller sends `TakeOver` or `Close`.
    ///
    /// # Errors
    /// [`RecoverError`]: nothing was decided, try again.
    pub fn recover(&self, ledger: LedgerId) -> BoxFuture<'_, Result<Recovered, RecoverError>> {
        Box::pin(async move { recover::recover(&self.shared, ledger, None).await })
    }

    /// As [`LedgerClient::recover`], for a ledger whose record was just read: one read less in a take-over of many.
    ///
    /// # Errors
    /// As [`LedgerClient::recover`].
    pub fn recover_known(&self, record: LedgerRecord) -> BoxFuture<'_, Result<Recovered, RecoverError>> {
        Box::pin(async move { recover::recover(&self.shared, record.id, Some(record)).await })
    }

    /// Recovers many ledgers; fences go to each bookie in few calls. Answers in the order of `ledgers`.
    pub fn recover_many<'a>(
        &'a self,
        ledgers: &'a [LedgerId],
    ) -> BoxFuture<'a, Vec<Result<Recovered, RecoverError>>> {
        Box::pin(async move {
            futures::stream::iter(ledgers.to_vec())
                .map(|l| recover::recover(&self.shared, l, None))
                .buffered(RECOVERIES)
                .collect()
                .await
        })
    }

    /// What is left of a ledger of which more copies are lost than its ack quorum allows (1.6). With `fence` its members are fenced
    /// first; without it this is a forecast that changes nothing.
    ///
    /// # Errors
    /// [`Refusal`]: it is not to be closed by force.
    pub fn remains<'a>(
        &'a self,
        record: &'a LedgerRecord,
        fence: bool,
    ) -> BoxFuture<'a, Result<Remains, Refusal>> {
        Box::pin(async move { forced::survey(&self.shared, record, fence).await })
    }

    /// Writes entries that tell of a loss into a CLOSED ledger, in the places of entries that nobody has. Only after its record
    /// names no lost bookie any more: from then on nobody reads other bytes there.
    ///
    /// # Errors
    /// [`RecoverError`]: the same entries may be written again.
    pub fn write_losses<'a>(
        &'a self,
        record: &'a LedgerRecord,
        entries: &'a [Entry],
    ) -> BoxFuture<'a, Result<(), RecoverError>> {
        Box::pin(async move { forced::write(&self.shared, record, entries).await })
    }

    /// What each member holds of the ledger, as it says itself.
    pub fn holdings<'a>(&'a self, record: &'a LedgerRecord) -> BoxFuture<'a, Vec<(BookieId, Holds)>> {
        Box::pin(async move { members::holdings(&self.shared, record).await })
    }

    /// Asks bookies about ledgers that have no record.
    #[must_use]
    pub fn surveyor(&self) -> Surveyor {
        Surveyor { shared: self.shared.clone() }
    }

    /// A bookie's disk space, or `None` if the request fails. The caller sets the timeout.
    pub fn disk_space(&self, bookie: BookieId) -> BoxFuture<'_, Option<DiskSpace>> {
        Box::pin(async move {
            let target = self.shared.target(bookie)?;
            self.shared.transport.disk_space(target).await
        })
    }

    /// Which bookies this process can reach. It connects to every bookie that has a session, so the result stays current while
    /// nothing is written.
    #[must_use]
    pub fn reach(&self) -> Reach {
        self.reach_without(&[])
    }

    /// As [`Self::reach`], if these bookies were unreachable too.
    #[must_use]
    pub fn reach_without(&self, unusable: &[BookieId]) -> Reach {
        let (table, mut reach) = (self.shared.table(), Reach::default());
        for bookie in table.iter().filter(|b| !matches!(b.state, BookieState::Lost | BookieState::Retired)) {
            let away_for = bookie.live.then(|| self.shared.link(bookie.id).away_for(self.shared.now()));
            let is_unusable = unusable.contains(&bookie.id);
            reach.count(bookie.state, away_for.map(|time| if is_unusable { Duration::MAX } else { time }));
        }
        reach
    }

    /// The size of the largest entry that every bookie accepts, of those that this process has connected to. A larger one may never
    /// be acknowledged.
    #[must_use]
    pub fn max_entry_bytes(&self) -> usize {
        self.shared.max_entry_bytes.load(Ordering::Relaxed)
    }

    /// The bookies for which a write of this process has waited for 10 seconds or more.
    #[must_use]
    pub fn overdue_bookies(&self) -> Vec<BookieId> {
        self.shared.stalls.lock().overdue()
    }

    /// The bytes of this process's open ledgers on each of their current bookies.
    #[must_use]
    pub fn open_bytes(&self) -> BTreeMap<BookieId, u64> {
        let mut bytes = BTreeMap::new();
        for writer in self.shared.writers() {
            let core = &writer.inner.lock().core;
            for (bookie, _) in core.unacknowledged().filter(|_| !core.is_stopped()) {
                *bytes.entry(bookie).or_default() += core.length();
            }
        }
        bytes
    }

    /// The bookies that do not finish the writes of this process, although their peers do.
    #[must_use]
    pub fn stalled_bookies(&self) -> Vec<BookieId> {
        self.shared.stalls.lock().failing()
    }

    /// The bookies that this process finds much slower than the others of their pool, apart from those that are stalled.
    #[must_use]
    pub fn slow_bookies(&self) -> Vec<SlowBookie> {
        self.shared.slow.lock().bookies()
    }

    /// The current series of writes that take seconds. That of the whole process comes first.
    #[must_use]
    pub fn slow_writes(&self) -> Vec<SlowWrites> {
        self.shared.write_times.current(self.shared.now())
    }

    /// The ensemble for a new ledger of `topic`, with each slow bookie replaced if a spare in `table` keeps the spread.
    #[must_use]
    pub fn without_slow(
        &self,
        table: &BookieTable,
        topic: TopicId,
        ack_quorum: u8,
        ensemble: Vec<BookieId>,
    ) -> Vec<BookieId> {
        self.shared.without_slow(table, topic, ack_quorum, ensemble)
    }

    /// Probes the network path to a bookie with echo requests of these sizes, such as [`crate::core::path::FULL_PROBE`].
    pub fn probe(&self, bookie: BookieId, sizes: &'static [usize], timeout: Duration) -> BoxFuture<'_, Path> {
        Box::pin(probe::run(&self.shared, bookie, sizes, timeout))
    }

    /// The table from which to place a new ledger. A bookie that is stalled for this process is not live in it, unless the others
    /// are fewer than an ack quorum. Neither is one that was stalled recently, if the others suffice for all replicas.
    #[must_use]
    pub fn without_stalled(&self, table: Arc<BookieTable>, wanted: Replication) -> Arc<BookieTable> {
        self.shared.without_stalled(table, wanted)
    }

    /// The zone of this process. Empty if unknown.
    #[must_use]
    pub fn zone(&self) -> &str {
        &self.shared.config.zone
    }

    /// Whether this bookie is read-only, and can still be used for [essential](LedgerWriter::make_essential) entries.
    #[must_use]
    pub fn has_headroom(&self, bookie: &BookieInfo) -> bool {
        self.shared.has_headroom(bookie)
    }

    /// The bytes that the ack quorum has confirmed and other bookies have not, summed over all bookies.
    #[must_use]
    pub fn backlog(&self) -> u64 {
        self.shared.backlog.load(Ordering::Relaxed)
    }

    /// Replaces [`LedgerConfig::max_backlog`].
    pub fn limit_backlog(&self, bytes: u64) {
        self.shared.max_backlog.store(bytes, Ordering::Relaxed);
    }

    /// Asks to write `bytes` of records into the headroom of full disks. An urgent write may use more of it.
    #[must_use]
    pub fn take_spare_headroom(&self, bytes: u64, is_urgent: bool) -> crate::core::spare::Spare {
        self.shared.headroom.take_spare(bytes, is_urgent)
    }

    /// A reader of a CLOSED ledger (up to its last entry); of another one it reads nothing.
    #[must_use]
    pub fn reader(&self, record: LedgerRecord) -> LedgerReader {
        let last = record.last_entry.unwrap_or(EntryId::NONE);
        LedgerReader::new(self.shared.clone(), record, last)
    }

    /// A reader of an own open ledger, or of a recovered one whose close is not stored, up to `last`.
    #[must_use]
    pub fn reader_up_to(&self, record: LedgerRecord, last: EntryId) -> LedgerReader {
        LedgerReader::new(self.shared.clone(), record, last)
    }

    /// A lower bound of an open ledger's LAC without fencing it (1.7): the highest that QC bookies of the last fragment told.
    ///
    /// # Errors
    /// Fewer than QC answered.
    pub fn read_lac<'a>(&'a self, record: &'a LedgerRecord) -> BoxFuture<'a, Result<EntryId, LacUnknown>> {
        Box::pin(async move {
            let Some(f) = record.last_fragment() else { return Err(LacUnknown) };
            let mut core = LacRead::new(f.ensemble.len(), record.ack_quorum);
            let timeout = self.shared.config.add_timeout;
            let mut calls: futures::stream::FuturesUnordered<_> = f
                .ensemble
                .iter()
                .enumerate()
                .map(|(n, b)| {
                    let call = self.shared.target(*b).map(|t| self.shared.transport.read_lac(t, record.id));
                    async move {
                        let answer = match call {
                            None => FenceAnswer::Unknown(Unknown::Closed),
                            Some(c) => tokio::time::timeout(timeout, c)
                                .await
                                .unwrap_or(FenceAnswer::Unknown(Unknown::TimedOut)),
                        };
                        (n, answer)
                    }
                })
                .collect();
            while let Some((n, answer)) = calls.next().await {
                if let Some(lac) = core.answer(n, answer)? {
                    return Ok(lac);
                }
            }
            Err(LacUnknown)
        })
    }
}
