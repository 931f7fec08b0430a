//! What all parts of an engine share.

use std::{
    io,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use tidemill_runtime::io::{Disk, DurableError, Lock, replace_durably};
use tidemill_types::LedgerId;

use crate::{
    config::{Driver, EngineConfig},
    counters::Counters,
    error::Poison,
    format::cookie::{self, Cookie},
    lane::spare_blocks::with_spare_blocks,
    lane::{
        Core, Lane,
        queue::{Op, Refused},
    },
    ledger::Ledger,
    ledgers::{Ledgers, choose_lane},
    open_files::OpenFiles,
    rewrite::sort::Sorter,
    scrub::damage::Damage,
    segment::PageCache,
};

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: EngineConfig,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) files: Arc<OpenFiles>,
    pub(crate) ledgers: Ledgers,
    pub(crate) lanes: Vec<Arc<Lane>>,
    /// One per lane; locked by whoever runs the lane.
    pub(crate) cores: Vec<Mutex<Core>>,
    pub(crate) cache: PageCache,
    pub(crate) counters: Counters,
    /// Stored entries that are known to be damaged.
    pub(crate) damage: Damage,
    pub(crate) limbo: AtomicBool,
    pub(crate) read_only: AtomicBool,
    /// Whether the cluster's feature level allows blocks with a series.
    pub(crate) allows_series: AtomicBool,
    /// One cookie per lane, in the order of the lanes.
    pub(crate) cookies: Mutex<Vec<Cookie>>,
    /// One change of them at a time. Who only looks at them does not wait for its syncs.
    changing_cookies: Mutex<()>,
    /// One maintenance round at a time. Holds a sorter for each lane.
    pub(crate) maintenance: Mutex<Vec<Sorter>>,
    poison: OnceLock<Poison>,
    /// Held until the last handle of the engine is gone.
    pub(crate) _locks: Vec<Box<dyn Lock>>,
}

impl Shared {
    pub(crate) fn new(
        config: EngineConfig,
        disk: Arc<dyn Disk>,
        files: Arc<OpenFiles>,
        ledgers: Ledgers,
        lanes: Vec<Arc<Lane>>,
        cookies: Vec<Cookie>,
        locks: Vec<Box<dyn Lock>>,
    ) -> Self {
        let pages = usize::try_from(config.index_cache_bytes / crate::format::BLOCK).unwrap_or(usize::MAX);
        let now = config.clock.boottime();
        Self {
            limbo: AtomicBool::new(cookies.iter().any(|c| c.limbo)),
            read_only: AtomicBool::new(false),
            allows_series: AtomicBool::new(false),
            cache: PageCache::new(pages.max(16)),
            counters: Counters::default(),
            damage: Damage::default(),
            cookies: Mutex::new(cookies),
            changing_cookies: Mutex::new(()),
            maintenance: Mutex::new(lanes.iter().map(|lane| Sorter::new(lane, now)).collect()),
            poison: OnceLock::new(),
            _locks: locks,
            cores: Vec::new(),
            config,
            disk,
            files,
            ledgers,
            lanes,
        }
    }

    /// Stops the engine for good (R17). The first reason is kept and reported, once.
    pub(crate) fn poison(&self, what: &'static str, path: &Path, error: &io::Error) -> Poison {
        let mut first = false;
        let reason = self.poison.get_or_init(|| {
            first = true;
            Poison { what, path: path.to_path_buf(), why: error.to_string() }
        });
        if first {
            tracing::error!(%reason, "storage engine stopped");
            for lane in &self.lanes {
                lane.queue.abandon();
            }
            (self.config.on_fatal)(reason);
        }
        reason.clone()
    }

    /// Whether rewrites pack small entries into blocks. Blocks that exist are read in any case.
    pub(crate) fn packs(&self) -> bool {
        self.config.pack_entries
    }

    /// A packer for the kinds of blocks that the cluster can read.
    pub(crate) fn packer(&self) -> tidemill_pack::Packer {
        let mut packer = tidemill_pack::Packer::default();
        if self.allows_series.load(Ordering::Relaxed) {
            packer.allow_series();
        }
        packer
    }

    pub(crate) fn poisoned(&self) -> Option<&Poison> {
        self.poison.get()
    }

    pub(crate) fn limbo(&self) -> bool {
        self.limbo.load(Ordering::SeqCst)
    }

    /// Whether the files of removed segments are kept for new ones.
    pub(crate) fn reuses(&self) -> bool {
        self.config.reuse_segments
    }

    pub(crate) fn lane_of(&self, ledger: &Ledger) -> &Arc<Lane> {
        &self.lanes[usize::from(ledger.lane)]
    }

    /// A handle for a ledger that was never seen, on the lane that its id and the lanes' uuids choose.
    pub(crate) fn new_ledger(&self, ledger: LedgerId, fenced: bool) -> Ledger {
        Ledger::new(ledger, choose_lane(ledger, self.lanes.iter().map(|l| l.uuid.0)), fenced)
    }

    /// Queues an operation on the ledger's lane, and gives it back when it was refused.
    pub(crate) fn push_back(&self, ledger: &Ledger, op: Op) -> Result<(), (Refused, Op)> {
        self.lane_of(ledger).queue.push(op)?;
        if let Driver::Inline { wake } = &self.config.driver {
            wake();
        }
        Ok(())
    }

    /// Writes the cookies of all lanes with a change.
    ///
    /// # Errors
    /// The reason; the engine is poisoned by it unless the old cookie is still whole.
    pub(crate) fn change_cookies(&self, change: impl Fn(&mut Cookie)) -> Result<(), Poison> {
        let _alone = self.changing_cookies.lock();
        let cookies = self.cookies.lock().clone();
        for (i, (lane, mut new)) in self.lanes.iter().zip(cookies).enumerate() {
            change(&mut new);
            let path = lane.dir.join(cookie::NAME);
            let (disk, control) = (&*self.disk, lane.control.lock());
            let written =
                with_spare_blocks(disk, &lane.dir, None, || replace_durably(disk, &path, &new.encode()));
            drop(control);
            match written {
                Ok(()) => self.cookies.lock()[i] = new,
                Err(DurableError::Untouched(e)) => {
                    return Err(Poison { what: "writing the cookie", path, why: e.to_string() });
                }
                Err(DurableError::Unknown(e)) => return Err(self.poison("writing the cookie", &path, &e)),
            }
        }
        Ok(())
    }
}
