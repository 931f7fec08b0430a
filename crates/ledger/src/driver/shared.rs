//! What writers, links and recoveries of one process share.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::{BookieId, BookieState, LedgerId};
use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{
    LedgerConfig,
    duplicates::DuplicateBudget,
    explicit_lac::LacChecks,
    fences::Fences,
    headroom::Headroom,
    link::Link,
    local_reads::StalledBookies,
    patience::LastResponses,
    read_times::ReadTimes,
    slow::{Slow, WriteTimes},
    write_backs::WriteBacks,
    writer::WriterShared,
};
use crate::{
    BookieTable, LedgerMeta, Locality, Traffic,
    core::{
        health::{HealthConfig, Verdict},
        stalls::Stalls,
    },
    traffic::BookieMeter,
    transport::{Target, Transport},
};

/// One per process.
pub(crate) struct Shared {
    pub(crate) config: LedgerConfig,
    pub(crate) meta: Arc<dyn LedgerMeta>,
    pub(crate) transport: Arc<dyn Transport>,
    links: Mutex<HashMap<BookieId, Arc<Link>>>,
    writers: Mutex<HashMap<LedgerId, Weak<WriterShared>>>,
    /// The sum of the backlogs of all links.
    pub(crate) backlog: AtomicU64,
    pub(crate) max_backlog: AtomicU64,
    /// The lowest limit of all links.
    pub(crate) max_entry_bytes: AtomicUsize,
    /// Wakes the health task before its tick.
    pub(crate) judge: Notify,
    /// Ends all tasks.
    pub(crate) stop: CancellationToken,
    pub(crate) lac_checks: LacChecks,
    pub(crate) fences: Fences,
    pub(crate) write_backs: WriteBacks,
    pub(crate) read_times: ReadTimes,
    pub(crate) duplicates: DuplicateBudget,
    pub(crate) last_responses: LastResponses,
    pub(crate) stalled: StalledBookies,
    /// The progress of writes. No other lock is taken while this one is held.
    pub(crate) stalls: Mutex<Stalls>,
    /// The speed of the bookies. The same holds for this lock.
    pub(crate) slow: Mutex<Slow>,
    pub(crate) write_times: WriteTimes,
    pub(crate) headroom: Headroom,
    start: Instant,
}

impl Shared {
    pub(crate) fn new(
        config: LedgerConfig,
        meta: Arc<dyn LedgerMeta>,
        transport: Arc<dyn Transport>,
    ) -> Arc<Self> {
        Arc::new(Self {
            backlog: AtomicU64::new(0),
            max_backlog: AtomicU64::new(config.max_backlog),
            max_entry_bytes: AtomicUsize::new(usize::MAX),
            config,
            meta,
            transport,
            links: Mutex::default(),
            writers: Mutex::default(),
            judge: Notify::new(),
            stop: CancellationToken::new(),
            lac_checks: LacChecks::default(),
            fences: Fences::default(),
            write_backs: WriteBacks::default(),
            read_times: ReadTimes::default(),
            duplicates: DuplicateBudget::default(),
            last_responses: LastResponses::default(),
            stalled: StalledBookies::default(),
            stalls: Mutex::default(),
            slow: Mutex::default(),
            write_times: WriteTimes::default(),
            headroom: Headroom::default(),
            start: Instant::now(),
        })
    }

    /// Monotonic time since the client's start: the `now` of the health cores.
    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn table(&self) -> Arc<BookieTable> {
        self.meta.bookies().borrow().clone()
    }

    pub(crate) fn health_config(&self) -> HealthConfig {
        HealthConfig {
            change_delay: self.config.ensemble_change_delay,
            restart_delay: self.config.restart_delay,
        }
    }

    /// Whom to ask under this uuid now; `None` when the table does not know where it listens.
    pub(crate) fn target(&self, bookie: BookieId) -> Option<Target> {
        self.table().get(bookie).map(|b| Target {
            cluster: self.config.cluster,
            bookie,
            incarnation: b.incarnation,
            endpoint: b.endpoint.clone(),
        })
    }

    pub(crate) fn locality(&self, bookie: BookieId) -> Locality {
        self.table().get(bookie).map_or(Locality::Unknown, |b| Locality::between(&self.config.zone, &b.zone))
    }

    pub(crate) fn meter(&self, traffic: Traffic, bookie: BookieId) -> BookieMeter {
        BookieMeter { meter: self.config.meter.clone(), traffic, locality: self.locality(bookie) }
    }

    /// The link to a bookie; its task starts with the first call.
    pub(crate) fn link(self: &Arc<Self>, bookie: BookieId) -> Arc<Link> {
        let mut links = self.links.lock();
        if let Some(l) = links.get(&bookie) {
            return l.clone();
        }
        let link = Arc::new(Link::new(bookie, self));
        links.insert(bookie, link.clone());
        drop(links);
        tokio::spawn(super::link_streams::run(Arc::downgrade(self), link.clone(), link.stop.clone()));
        link
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().values().cloned().collect()
    }

    /// Notes the largest entry that a bookie accepts.
    pub(crate) fn set_entry_limit(&self, link: &Link, bytes: Option<usize>) {
        link.max_entry_bytes.store(bytes.unwrap_or(usize::MAX), Ordering::Relaxed);
        self.update_entry_limit(&self.links.lock());
    }

    fn update_entry_limit(&self, links: &HashMap<BookieId, Arc<Link>>) {
        let lowest = links.values().map(|link| link.max_entry_bytes.load(Ordering::Relaxed)).min();
        self.max_entry_bytes.store(lowest.unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    /// Closes the links and connections to bookies that are retired or removed, once no writer uses them.
    pub(crate) fn drop_retired_links(&self, table: &BookieTable) {
        let is_member = |bookie| table.get(bookie).is_some_and(|b| b.state != BookieState::Retired);
        self.last_responses.retain(is_member);
        let mut links = self.links.lock();
        links.retain(|bookie, link| {
            // This map and the link's task have one reference each. Writers get theirs under this lock.
            let is_needed = is_member(*bookie) || Arc::strong_count(link) > 2;
            if !is_needed {
                link.stop.cancel();
            }
            is_needed
        });
        self.update_entry_limit(&links);
        self.transport.retain_connections(&|bookie| is_member(bookie) || links.contains_key(&bookie));
    }

    /// What is known of its health; `None` when nobody used it yet.
    pub(crate) fn verdict(&self, bookie: BookieId) -> Option<Verdict> {
        let link = self.links.lock().get(&bookie).cloned()?;
        Some(link.verdict(self.now()))
    }

    pub(crate) fn register(&self, ledger: LedgerId, writer: &Arc<WriterShared>) {
        self.writers.lock().insert(ledger, Arc::downgrade(writer));
    }

    pub(crate) fn unregister(&self, ledger: LedgerId) {
        self.writers.lock().remove(&ledger);
    }

    pub(crate) fn writer(&self, ledger: LedgerId) -> Option<Arc<WriterShared>> {
        self.writers.lock().get(&ledger).and_then(Weak::upgrade)
    }

    pub(crate) fn writers(&self) -> Vec<Arc<WriterShared>> {
        self.writers.lock().values().filter_map(Weak::upgrade).collect()
    }
}
