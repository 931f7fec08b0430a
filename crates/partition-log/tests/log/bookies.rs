//! Bookies in this process, behind the ledger client's transport: fencing, in-order processing, and a network that can
//! hold adds back.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tidemill_ledger::{
    core::{AddAnswer, FenceAnswer, Negative, ReadAnswer, Unknown, ranges::Ranges, repair::Held},
    transport::{
        AddBatch, AddStream, DiskSpace, NoStream, ReadItem, ReadSpec, StoredLedger, Target, Transport,
        WireAck, WireAdd,
    },
};
use tidemill_types::{BookieId, Entry, EntryId, LedgerId, RunPiece};
use tokio::sync::{mpsc, watch};

#[derive(Default)]
struct Ledger {
    entries: BTreeMap<EntryId, Entry>,
    fenced: bool,
    lac: Option<EntryId>,
}

impl Ledger {
    fn put(&mut self, e: &Entry) {
        self.lac = self.lac.max(Some(e.header().lac));
        let old = self.entries.insert(e.header().entry, e.clone());
        assert!(old.is_none_or(|o| o == *e), "two different entries of one id (R24)");
    }
}

pub(crate) struct Bookie {
    pub(crate) id: BookieId,
    ledgers: Mutex<HashMap<LedgerId, Ledger>>,
    /// While true adds stay in the network: not accepted, not answered.
    held: watch::Sender<bool>,
    /// It answers nobody any more.
    gone: AtomicBool,
    /// It refuses plain adds, and essential ones too unless it has headroom.
    pub(crate) is_full: AtomicBool,
    pub(crate) has_headroom: AtomicBool,
    pub(crate) spare_headroom_bytes: std::sync::atomic::AtomicU64,
    /// It refuses larger entries. Set it before the broker connects.
    pub(crate) max_entry_bytes: AtomicUsize,
    /// Bytes of entries that readers were sent.
    sent: AtomicUsize,
    /// Calls of readers.
    reads: AtomicUsize,
    header_reads: AtomicUsize,
    /// How long each read takes. They run one at a time.
    read_time: Mutex<Duration>,
    disk: tokio::sync::Mutex<()>,
    /// Reads fail once it has served this many.
    max_reads: AtomicUsize,
}

impl Bookie {
    pub(crate) fn new(id: BookieId) -> Arc<Self> {
        Arc::new(Self {
            id,
            ledgers: Mutex::default(),
            held: watch::Sender::new(false),
            gone: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            has_headroom: AtomicBool::new(true),
            spare_headroom_bytes: 0.into(),
            max_entry_bytes: AtomicUsize::new(usize::MAX),
            sent: AtomicUsize::new(0),
            reads: AtomicUsize::new(0),
            header_reads: AtomicUsize::new(0),
            read_time: Mutex::default(),
            disk: tokio::sync::Mutex::default(),
            max_reads: AtomicUsize::new(usize::MAX),
        })
    }

    pub(crate) fn hold_adds(&self, hold: bool) {
        self.held.send_replace(hold);
    }

    /// Collects a ledger, as a bookie does that the quorum told twice that it is gone (R20).
    pub(crate) fn collect(&self, ledger: LedgerId) {
        self.ledgers.lock().remove(&ledger);
    }

    /// Its disks are gone for good.
    pub(crate) fn lose(&self) {
        self.gone.store(true, Ordering::SeqCst);
        self.ledgers.lock().clear();
    }

    /// A copy that never got there.
    pub(crate) fn forget(&self, ledger: LedgerId, entry: EntryId) {
        self.ledgers.lock().get_mut(&ledger).unwrap().entries.remove(&entry);
    }

    fn is_gone(&self) -> bool {
        self.gone.load(Ordering::SeqCst)
    }

    /// The bytes of all its entries.
    pub(crate) fn stored(&self) -> Vec<u8> {
        self.ledgers
            .lock()
            .values()
            .flat_map(|l| l.entries.values())
            .flat_map(|e| e.bytes().to_vec())
            .collect()
    }

    pub(crate) fn entries(&self, ledger: LedgerId) -> usize {
        self.ledgers.lock().get(&ledger).map_or(0, |l| l.entries.len())
    }

    fn add(&self, a: WireAdd) -> WireAck {
        if self.is_full.load(Ordering::SeqCst) && !(a.essential && self.has_headroom.load(Ordering::SeqCst)) {
            return WireAck { request_id: a.request_id, answer: AddAnswer::Unknown(Unknown::ReadOnly) };
        }
        let e = Entry::decode(a.entry).unwrap();
        let mut ledgers = self.ledgers.lock();
        let l = ledgers.entry(e.header().ledger).or_default();
        let answer = if l.fenced {
            AddAnswer::Fenced
        } else {
            l.put(&e);
            AddAnswer::Ok
        };
        WireAck { request_id: a.request_id, answer }
    }

    fn fence(&self, ledger: LedgerId) -> FenceAnswer {
        let mut ledgers = self.ledgers.lock();
        let l = ledgers.entry(ledger).or_default();
        l.fenced = true;
        FenceAnswer::Confirmed { lac: l.lac.unwrap_or(EntryId::NONE) }
    }

    fn read(&self, spec: ReadSpec) -> Vec<ReadItem> {
        if spec.fence {
            self.fence(spec.ledger);
        }
        let ledgers = self.ledgers.lock();
        let mut out = Vec::new();
        let mut bytes = 0;
        for id in (spec.first.0..=spec.last.0).map(EntryId) {
            let answer = match ledgers.get(&spec.ledger).map(|l| l.entries.get(&id)) {
                None => ReadAnswer::Negative(Negative::NoSuchLedger),
                Some(None) => ReadAnswer::Negative(Negative::NoSuchEntry),
                Some(Some(e)) => {
                    let n = if spec.header_only { e.header().head_len() } else { e.bytes().len() };
                    bytes += n;
                    ReadAnswer::Found(e.bytes().slice(..n))
                }
            };
            let found = matches!(answer, ReadAnswer::Found(_));
            out.push((id, answer));
            if (!found && !spec.fence) || bytes >= spec.max_bytes as usize {
                break;
            }
        }
        self.sent.fetch_add(bytes, Ordering::SeqCst);
        self.reads.fetch_add(1, Ordering::SeqCst);
        self.header_reads.fetch_add(usize::from(spec.header_only), Ordering::SeqCst);
        out
    }
}

pub(crate) struct Network {
    pub(crate) bookies: Vec<Arc<Bookie>>,
}

impl Network {
    /// Bytes of entries that all bookies sent to readers so far.
    pub(crate) fn sent(&self) -> usize {
        self.bookies.iter().map(|b| b.sent.load(Ordering::SeqCst)).sum()
    }

    /// Calls of readers to all bookies so far.
    pub(crate) fn reads(&self) -> usize {
        self.bookies.iter().map(|b| b.reads.load(Ordering::SeqCst)).sum()
    }

    /// Those of [`Self::reads`] that asked for headers only.
    pub(crate) fn header_reads(&self) -> usize {
        self.bookies.iter().map(|b| b.header_reads.load(Ordering::SeqCst)).sum()
    }

    pub(crate) fn slow_down_reads(&self, each: Duration) {
        for bookie in &self.bookies {
            *bookie.read_time.lock() = each;
        }
    }

    /// The bookie that has sent the most serves `count` more reads, and the others none. `usize::MAX` ends that.
    pub(crate) fn fail_reads_after(&self, count: usize) {
        let busiest = self.bookies.iter().max_by_key(|b| b.sent.load(Ordering::SeqCst)).unwrap().id;
        for b in &self.bookies {
            let more = if b.id == busiest || count == usize::MAX { count } else { 0 };
            b.max_reads.store(b.reads.load(Ordering::SeqCst).saturating_add(more), Ordering::SeqCst);
        }
    }

    fn bookie(&self, t: &Target) -> Arc<Bookie> {
        self.bookies.iter().find(|b| b.id == t.bookie).unwrap().clone()
    }
}

impl Transport for Network {
    fn open_adds(&self, target: Target) -> BoxFuture<'static, Result<AddStream, NoStream>> {
        let b = self.bookie(&target);
        async move {
            if b.is_gone() {
                return Err(NoStream(Unknown::Closed));
            }
            let max = b.max_entry_bytes.load(Ordering::SeqCst);
            let (adds, mut queue) = mpsc::channel::<AddBatch>(64);
            let (tx, mut acks) = mpsc::channel(64);
            tokio::spawn(async move {
                let mut held = b.held.subscribe();
                while let Some(batch) = queue.recv().await {
                    if held.wait_for(|h| !h).await.is_err() {
                        return;
                    }
                    if b.is_gone() {
                        return;
                    }
                    let refusal = AddAnswer::Unknown(Unknown::Refused);
                    let add = |a: WireAdd| {
                        if a.entry.len() > max {
                            WireAck { request_id: a.request_id, answer: refusal }
                        } else {
                            b.add(a)
                        }
                    };
                    let out = batch.adds.into_iter().map(add).collect();
                    if tx.send(out).await.is_err() {
                        return;
                    }
                }
            });
            let acks = Box::pin(futures::stream::poll_fn(move |cx| acks.poll_recv(cx)));
            Ok(AddStream { incarnation: target.incarnation, max_entry_bytes: Some(max), adds, acks })
        }
        .boxed()
    }

    fn read(&self, target: Target, spec: ReadSpec) -> BoxFuture<'static, Vec<ReadItem>> {
        let b = self.bookie(&target);
        async move {
            let time = *b.read_time.lock();
            if !time.is_zero() {
                let _disk = b.disk.lock().await;
                tokio::time::sleep(time).await;
            }
            let fails = b.is_gone() || b.reads.load(Ordering::SeqCst) >= b.max_reads.load(Ordering::SeqCst);
            if fails { vec![(spec.first, ReadAnswer::Unknown(Unknown::Closed))] } else { b.read(spec) }
        }
        .boxed()
    }

    fn read_run(&self, target: Target, spec: ReadSpec) -> BoxFuture<'static, Result<Vec<RunPiece>, Unknown>> {
        let read = self.read(target, spec);
        async move {
            let mut entries = Vec::new();
            for (_, answer) in read.await {
                match answer {
                    ReadAnswer::Found(bytes) => entries.push(bytes),
                    ReadAnswer::Unknown(why) => return Err(why),
                    ReadAnswer::Negative(_) => break,
                }
            }
            let piece = RunPiece { bytes: entries.join(&[0_u8; 8][..]).into(), gap: 8 };
            Ok(Vec::from_iter((!entries.is_empty()).then_some(piece)))
        }
        .boxed()
    }

    fn fence(&self, target: Target, ledgers: Vec<LedgerId>) -> BoxFuture<'static, Vec<FenceAnswer>> {
        let b = self.bookie(&target);
        async move {
            let fence = |l| if b.is_gone() { FenceAnswer::Unknown(Unknown::Closed) } else { b.fence(l) };
            ledgers.into_iter().map(fence).collect()
        }
        .boxed()
    }

    fn recovery_add(&self, target: Target, entries: Vec<Bytes>) -> BoxFuture<'static, Vec<AddAnswer>> {
        let b = self.bookie(&target);
        async move {
            if b.is_gone() {
                return vec![AddAnswer::Unknown(Unknown::Closed); entries.len()];
            }
            let mut ledgers = b.ledgers.lock();
            let add = |e| {
                let e = Entry::decode(e).unwrap();
                let fenced = || Ledger { fenced: true, ..Ledger::default() };
                ledgers.entry(e.header().ledger).or_insert_with(fenced).put(&e);
                AddAnswer::Ok
            };
            entries.into_iter().map(add).collect()
        }
        .boxed()
    }

    fn read_lac(&self, target: Target, ledger: LedgerId) -> BoxFuture<'static, FenceAnswer> {
        let b = self.bookie(&target);
        async move {
            let lac = b.ledgers.lock().get(&ledger).and_then(|l| l.lac).unwrap_or(EntryId::NONE);
            FenceAnswer::Confirmed { lac }
        }
        .boxed()
    }

    fn write_lac(&self, target: Target, ledger: LedgerId, lac: EntryId) -> BoxFuture<'static, bool> {
        let b = self.bookie(&target);
        async move {
            let mut ledgers = b.ledgers.lock();
            let Some(l) = ledgers.get_mut(&ledger) else { return false };
            l.lac = l.lac.max(Some(lac));
            true
        }
        .boxed()
    }

    fn list_ledgers(
        &self,
        target: Target,
        after: Option<LedgerId>,
    ) -> BoxFuture<'static, Result<Vec<StoredLedger>, Unknown>> {
        let b = self.bookie(&target);
        let stored = |(id, l): (&LedgerId, &Ledger)| StoredLedger {
            ledger: *id,
            is_fenced: l.fenced,
            lac: l.lac.unwrap_or(EntryId::NONE),
            last_entry: l.entries.keys().next_back().copied().unwrap_or(EntryId::NONE),
            entries: l.entries.len() as u64,
            stored_bytes: 0,
        };
        let mut page: Vec<_> =
            b.ledgers.lock().iter().map(stored).filter(|s| Some(s.ledger) > after).collect();
        page.sort_by_key(|s| s.ledger);
        page.truncate(2);
        async move { if b.is_gone() { Err(Unknown::Closed) } else { Ok(page) } }.boxed()
    }

    fn disk_space(&self, target: Target) -> BoxFuture<'static, Option<DiskSpace>> {
        let has_headroom = self.bookie(&target).has_headroom.load(Ordering::SeqCst);
        let spare_headroom_bytes = self.bookie(&target).spare_headroom_bytes.load(Ordering::SeqCst);
        let (total_bytes, free_bytes, damaged_segments) = (1 << 30, 0, 0);
        let space = DiskSpace {
            total_bytes,
            free_bytes,
            writable_bytes: Some(0),
            has_headroom,
            spare_headroom_bytes,
            damaged_segments,
            damaged_entries: 0,
            is_stalled: false,
            is_log_behind: false,
            is_erasure_overdue: false,
            sync_time: None,
        };
        async move { Some(space) }.boxed()
    }

    fn ranges(
        &self,
        target: Target,
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
    ) -> BoxFuture<'static, Held> {
        let b = self.bookie(&target);
        async move {
            if b.is_gone() {
                return Held::Unknown;
            }
            let mut held = Ranges::default();
            if let Some(l) = b.ledgers.lock().get(&ledger) {
                l.entries.keys().for_each(|e| held.insert(*e));
            }
            Held::Ranges { ranges: held.clip(first, last), complete: true }
        }
        .boxed()
    }
}
