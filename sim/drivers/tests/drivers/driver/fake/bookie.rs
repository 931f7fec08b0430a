//! The model's bookie for each ledger, with cuts, stalls and refusals.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_ledger::{
    core::{AddAnswer, Negative, ReadAnswer},
    transport::{ReadItem, ReadSpec, WireAck, WireAdd},
};
use tidemill_sim::model::bookie::{Added, Bookie, BookieRules};
use tidemill_types::{BookieId, Entry, EntryId, LedgerId};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Who waits for a bookie's sync.
pub(super) enum Held {
    Ack(u64, mpsc::Sender<Vec<WireAck>>),
    Fence(oneshot::Sender<()>),
}

/// A stream of adds that was opened.
pub(super) struct FakeStream {
    /// Cancelled once it has ended.
    pub(super) cut: CancellationToken,
    pub(super) entries: usize,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) ledgers: HashMap<LedgerId, Bookie<Held>>,
    down: bool,
    /// Takes no streams of adds.
    pub(super) no_streams: bool,
    /// Fences get lost on their way.
    pub(super) no_fences: bool,
    /// So do reads.
    pub(super) no_reads: bool,
    /// Recovery adds get no answer.
    pub(super) no_recovery_adds: bool,
    /// How long a read takes.
    pub(super) read_delay: Duration,
    /// How long each add takes.
    pub(super) add_delay: Duration,
    /// Adds are accepted and not synced.
    stalled: bool,
    /// Requests get no answer at all.
    silent: bool,
    refuse: VecDeque<AddAnswer>,
    corrupt: Vec<EntryId>,
    pub(super) cut: CancellationToken,
    adds_seen: usize,
    messages_seen: usize,
    pub(super) fence_calls: usize,
    pub(super) stream_requests: usize,
    pub(super) streams: Vec<FakeStream>,
    pub(super) lac_calls: usize,
    /// Adds stay in the network until this is cancelled.
    pub(super) paused: Option<CancellationToken>,
}

pub(crate) struct FakeBookie {
    pub(crate) id: BookieId,
    pub(super) state: Mutex<State>,
}

impl FakeBookie {
    pub(crate) fn cut(&self) {
        let mut s = self.state.lock();
        s.down = true;
        std::mem::take(&mut s.cut).cancel();
    }

    pub(crate) fn back(&self) {
        let mut s = self.state.lock();
        s.down = false;
        s.no_streams = false;
    }

    /// Reachable for everybody but writers.
    pub(crate) fn back_without_streams(&self) {
        let mut s = self.state.lock();
        s.down = false;
        s.no_streams = true;
    }

    pub(crate) fn lose_fences(&self) {
        self.state.lock().no_fences = true;
    }

    pub(crate) fn lose_reads(&self) {
        self.state.lock().no_reads = true;
    }

    pub(crate) fn hang_recovery_adds(&self) {
        self.state.lock().no_recovery_adds = true;
    }

    pub(crate) fn delay_reads(&self, delay: Duration) {
        self.state.lock().read_delay = delay;
    }

    pub(crate) fn delay_adds(&self, delay: Duration) {
        self.state.lock().add_delay = delay;
    }

    pub(crate) fn is_fenced(&self, ledger: LedgerId) -> bool {
        self.state.lock().ledgers.get(&ledger).is_some_and(|b| b.fenced)
    }

    pub(crate) fn stall(&self) {
        self.state.lock().stalled = true;
    }

    /// Stops reading adds from its connections, which stay open.
    pub(crate) fn pause(&self) {
        self.state.lock().paused = Some(CancellationToken::new());
    }

    pub(crate) fn resume(&self) {
        self.state.lock().paused.take().unwrap().cancel();
    }

    pub(crate) fn stream_requests(&self) -> usize {
        self.state.lock().stream_requests
    }

    pub(crate) fn entries_of_open_streams(&self) -> Vec<usize> {
        self.state.lock().streams.iter().filter(|s| !s.cut.is_cancelled()).map(|s| s.entries).collect()
    }

    /// Breaks the stream that was opened after so many others.
    pub(crate) fn cut_stream(&self, index: usize) {
        self.state.lock().streams[index].cut.cancel();
    }

    pub(crate) fn lac_calls(&self) -> usize {
        self.state.lock().lac_calls
    }

    pub(crate) fn silent(&self) {
        self.state.lock().silent = true;
    }

    pub(crate) fn refuse(&self, answer: AddAnswer) {
        self.state.lock().refuse.push_back(answer);
    }

    pub(crate) fn corrupt(&self, entry: EntryId) {
        self.state.lock().corrupt.push(entry);
    }

    pub(crate) fn counts(&self) -> (usize, usize, usize) {
        let s = self.state.lock();
        (s.adds_seen, s.messages_seen, s.fence_calls)
    }

    /// Syncs everything that was accepted and answers.
    pub(crate) async fn release(&self) {
        let held: Vec<Held> = {
            let mut s = self.state.lock();
            s.stalled = false;
            s.ledgers.values_mut().flat_map(Bookie::sync).collect()
        };
        for h in held {
            match h {
                Held::Ack(request_id, tx) => {
                    let _ = tx.send(vec![WireAck { request_id, answer: AddAnswer::Ok }]).await;
                }
                Held::Fence(tx) => drop(tx.send(())),
            }
        }
    }

    /// The entries that it holds durably.
    pub(crate) fn holds(&self, ledger: LedgerId) -> Vec<i64> {
        let s = self.state.lock();
        let Some(b) = s.ledgers.get(&ledger) else { return vec![] };
        (0..1000).filter(|e| b.synced.get(EntryId(*e)).is_some()).collect()
    }

    /// Puts a copy there, as if an add had arrived and its ack been lost.
    pub(crate) fn put(&self, entry: &Entry) {
        let mut s = self.state.lock();
        s.ledgers.entry(entry.header().ledger).or_default().add(
            entry.clone(),
            true,
            true,
            BookieRules::default(),
        );
    }

    pub(crate) fn bytes(&self, ledger: LedgerId, entry: EntryId) -> Option<Bytes> {
        self.state.lock().ledgers.get(&ledger)?.synced.get(entry).map(|e| e.bytes().clone())
    }

    pub(super) fn take_adds(&self, adds: Vec<WireAdd>, tx: &mpsc::Sender<Vec<WireAck>>) -> Vec<WireAck> {
        let mut s = self.state.lock();
        s.messages_seen += 1;
        let mut acks = Vec::new();
        for a in adds {
            s.adds_seen += 1;
            if s.silent {
                continue;
            }
            if let Some(answer) = s.refuse.pop_front() {
                acks.push(WireAck { request_id: a.request_id, answer });
                continue;
            }
            let e = Entry::decode(a.entry).unwrap();
            let now = !s.stalled;
            let ledger = s.ledgers.entry(e.header().ledger).or_default();
            match ledger.add(e, false, now, BookieRules::default()) {
                Added::Durable => acks.push(WireAck { request_id: a.request_id, answer: AddAnswer::Ok }),
                Added::Waits => ledger.waiting.push(Held::Ack(a.request_id, tx.clone())),
                Added::Fenced => acks.push(WireAck { request_id: a.request_id, answer: AddAnswer::Fenced }),
            }
        }
        acks
    }

    pub(super) async fn answers(&self) -> bool {
        let (down, silent) = {
            let s = self.state.lock();
            (s.down, s.silent)
        };
        if silent {
            std::future::pending::<()>().await;
        }
        !down
    }

    /// R25: waits for accepted adds.
    pub(super) async fn fence(&self, ledger: LedgerId) -> EntryId {
        let wait = {
            let mut s = self.state.lock();
            let b = s.ledgers.entry(ledger).or_default();
            if b.fence(BookieRules::default()) {
                None
            } else {
                let (tx, rx) = oneshot::channel();
                b.waiting.push(Held::Fence(tx));
                Some(rx)
            }
        };
        if let Some(rx) = wait {
            let _ = rx.await;
        }
        self.state.lock().ledgers.get(&ledger).map_or(EntryId::NONE, |b| b.lac)
    }

    pub(super) fn read(&self, spec: ReadSpec) -> Vec<ReadItem> {
        let s = self.state.lock();
        let mut out = Vec::new();
        let mut bytes = 0;
        for e in (spec.first.0..=spec.last.0).map(EntryId) {
            let answer = match s.ledgers.get(&spec.ledger) {
                None => ReadAnswer::Negative(Negative::NoSuchLedger),
                Some(b) => match b.synced.get(e) {
                    None => ReadAnswer::Negative(Negative::NoSuchEntry),
                    Some(entry) => {
                        let mut b = entry.bytes().clone();
                        if spec.header_only {
                            b = b.slice(..entry.header().head_len());
                        }
                        if s.corrupt.contains(&e) {
                            let mut v = b.to_vec();
                            v[10] ^= 1;
                            b = v.into();
                        }
                        bytes += b.len();
                        ReadAnswer::Found(b)
                    }
                },
            };
            let last = !spec.fence && !matches!(answer, ReadAnswer::Found(_));
            out.push((e, answer));
            if last || bytes >= spec.max_bytes as usize {
                break;
            }
        }
        out
    }
}
