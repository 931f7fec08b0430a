//! The way to the bookies.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use tidemill_ledger::{
    core::{AddAnswer, FenceAnswer, ReadAnswer, Unknown},
    transport::{AddBatch, AddStream, NoStream, ReadItem, ReadSpec, Target, Transport},
};
use tidemill_sim::model::bookie::BookieRules;
use tidemill_types::{BookieId, Entry, EntryId, LedgerId, RunPiece};
use tokio::sync::mpsc;

use super::bookie::{FakeBookie, FakeStream};

pub(crate) struct FakeTransport {
    pub(super) bookies: BTreeMap<BookieId, Arc<FakeBookie>>,
}

impl FakeTransport {
    fn bookie(&self, t: &Target) -> Arc<FakeBookie> {
        self.bookies[&t.bookie].clone()
    }
}

impl Transport for FakeTransport {
    fn open_adds(&self, target: Target) -> BoxFuture<'static, Result<AddStream, NoStream>> {
        let b = self.bookie(&target);
        async move {
            b.state.lock().stream_requests += 1;
            if !b.answers().await || b.state.lock().no_streams {
                return Err(NoStream(Unknown::Closed));
            }
            let (adds, mut queue) = mpsc::channel::<AddBatch>(4);
            let (tx, acks) = mpsc::channel(4);
            let cut = b.state.lock().cut.child_token();
            let stream = {
                let mut state = b.state.lock();
                state.streams.push(FakeStream { cut: cut.clone(), entries: 0 });
                state.streams.len() - 1
            };
            tokio::spawn(async move {
                loop {
                    // The cut comes first, or the bookie would sometimes confirm an add that was sent after it.
                    let batch = tokio::select! {
                        biased;
                        () = cut.cancelled() => return,
                        m = queue.recv() => m,
                    };
                    let Some(AddBatch { adds: batch, lacs }) = batch else { return cut.cancel() };
                    b.state.lock().streams[stream].entries += batch.len();
                    for (ledger, lac) in lacs {
                        if let Some(l) = b.state.lock().ledgers.get_mut(&ledger) {
                            l.lac = l.lac.max(lac);
                        }
                    }
                    let paused = b.state.lock().paused.clone();
                    if let Some(paused) = paused {
                        paused.cancelled().await;
                    }
                    let delay = b.state.lock().add_delay;
                    for part in batch.chunks(if delay.is_zero() { usize::MAX } else { 1 }) {
                        if !delay.is_zero() {
                            tokio::time::sleep(delay).await;
                        }
                        let out = b.take_adds(part.to_vec(), &tx);
                        if !out.is_empty() && tx.send(out).await.is_err() {
                            return;
                        }
                    }
                }
            });
            let acks = Box::pin(tokio_stream::wrappers::ReceiverStream::new(acks));
            Ok(AddStream { incarnation: target.incarnation, max_entry_bytes: None, adds, acks })
        }
        .boxed()
    }

    fn read(&self, target: Target, spec: ReadSpec) -> BoxFuture<'static, Vec<ReadItem>> {
        let b = self.bookie(&target);
        async move {
            if !b.answers().await || b.state.lock().no_reads {
                return vec![(spec.first, ReadAnswer::Unknown(Unknown::Closed))];
            }
            let delay = b.state.lock().read_delay;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            if spec.fence {
                b.fence(spec.ledger).await;
            }
            b.read(spec)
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
            let piece = RunPiece::from(Bytes::from(entries.concat()));
            Ok(Vec::from_iter((!entries.is_empty()).then_some(piece)))
        }
        .boxed()
    }

    fn fence(&self, target: Target, ledgers: Vec<LedgerId>) -> BoxFuture<'static, Vec<FenceAnswer>> {
        let b = self.bookie(&target);
        async move {
            b.state.lock().fence_calls += 1;
            if !b.answers().await || b.state.lock().no_fences {
                return vec![FenceAnswer::Unknown(Unknown::Closed); ledgers.len()];
            }
            let mut out = Vec::new();
            for l in ledgers {
                out.push(FenceAnswer::Confirmed { lac: b.fence(l).await });
            }
            out
        }
        .boxed()
    }

    fn recovery_add(&self, target: Target, entries: Vec<Bytes>) -> BoxFuture<'static, Vec<AddAnswer>> {
        let b = self.bookie(&target);
        async move {
            if !b.answers().await {
                return vec![AddAnswer::Unknown(Unknown::Closed); entries.len()];
            }
            if b.state.lock().no_recovery_adds {
                std::future::pending::<()>().await;
            }
            let mut s = b.state.lock();
            entries
                .into_iter()
                .map(|e| {
                    let e = Entry::decode(e).unwrap();
                    s.ledgers.entry(e.header().ledger).or_default().add(
                        e,
                        true,
                        true,
                        BookieRules::default(),
                    );
                    AddAnswer::Ok
                })
                .collect()
        }
        .boxed()
    }

    fn read_lac(&self, target: Target, ledger: LedgerId) -> BoxFuture<'static, FenceAnswer> {
        let b = self.bookie(&target);
        async move {
            if !b.answers().await {
                return FenceAnswer::Unknown(Unknown::Closed);
            }
            let lac = b.state.lock().ledgers.get(&ledger).map_or(EntryId::NONE, |b| b.lac);
            FenceAnswer::Confirmed { lac }
        }
        .boxed()
    }

    fn write_lac(&self, target: Target, ledger: LedgerId, lac: EntryId) -> BoxFuture<'static, bool> {
        let b = self.bookie(&target);
        async move {
            if !b.answers().await {
                return false;
            }
            let mut s = b.state.lock();
            s.lac_calls += 1;
            let Some(l) = s.ledgers.get_mut(&ledger) else { return false };
            l.lac = l.lac.max(lac);
            true
        }
        .boxed()
    }
}
