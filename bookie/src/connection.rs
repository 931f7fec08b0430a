//! One TCP connection: its budgets travel with every request that comes over it.

use std::{
    future::Future,
    io,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use tidemill_runtime::net::Socket;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

/// Bytes that one permit of the read budget stands for.
const READ_UNIT: usize = 1 << 10;
/// Reads of `ReadMany` that a connection may have under way. Each takes about 1 KiB while it waits.
pub(crate) const SHARED_READS: usize = 32_000;
/// One bulk read may compete for the read budget for each so many bytes of it. That is about twice what it reserves.
const BUDGET_PER_BULK_READ: usize = 2 << 20;

/// What one connection may have under way. Clones share the budgets.
#[derive(Clone, Debug)]
pub(crate) struct Budgets {
    adds: Arc<AddBudget>,
    reads: Arc<Semaphore>,
    read_units: u32,
    shared_reads: Arc<Semaphore>,
    bulk_reads: Arc<Semaphore>,
    bulk_places: u32,
    /// How many times a read counts against the budget.
    read_weight: u32,
}

#[derive(Debug)]
struct AddBudget {
    used: AtomicUsize,
    limit: usize,
}

/// Bytes of accepted adds; given back when dropped.
#[derive(Debug)]
pub(crate) struct AddPermit {
    budget: Arc<AddBudget>,
    bytes: usize,
}

impl Budgets {
    /// Fresh budgets in bytes.
    pub(crate) fn new(add_bytes: usize, read_bytes: usize) -> Self {
        let read_units = u32::try_from(read_bytes.div_ceil(READ_UNIT)).unwrap_or(u32::MAX >> 4).max(1);
        let bulk_places =
            u32::try_from(read_bytes.div_ceil(BUDGET_PER_BULK_READ)).unwrap_or(u32::MAX >> 4).max(1);
        Self {
            adds: Arc::new(AddBudget { used: AtomicUsize::new(0), limit: add_bytes }),
            reads: Arc::new(Semaphore::new(read_units as usize)),
            read_units,
            shared_reads: Arc::new(Semaphore::new(SHARED_READS)),
            bulk_reads: Arc::new(Semaphore::new(bulk_places as usize)),
            bulk_places,
            read_weight: 1,
        }
    }

    /// The same budgets for a caller that spreads its reads over several connections. Each read counts that many times, so that more
    /// connections do not take more memory.
    pub(crate) fn one_of(&self, connections: u32) -> Self {
        Self { read_weight: connections.max(1), ..self.clone() }
    }

    /// Room for an add of so many bytes, or nothing: then the answer is `Overloaded`. A connection that has nothing under
    /// way may always send one.
    pub(crate) fn try_add(&self, bytes: usize) -> Option<AddPermit> {
        let fits = |used: usize| (used == 0 || used + bytes <= self.adds.limit).then_some(used + bytes);
        self.adds.used.try_update(Ordering::AcqRel, Ordering::Acquire, fits).ok()?;
        Some(AddPermit { budget: self.adds.clone(), bytes })
    }

    /// Places for so many reads of one `ReadMany`, or nothing.
    pub(crate) fn try_shared_reads(&self, reads: usize) -> Option<OwnedSemaphorePermit> {
        self.shared_reads.clone().try_acquire_many_owned(u32::try_from(reads).ok()?).ok()
    }

    /// Waits until a bulk read may compete for the read budget. Only a few do, so that small reads do not queue behind them all.
    pub(crate) async fn bulk_read(&self) -> Option<OwnedSemaphorePermit> {
        self.bulk_reads.clone().acquire_many_owned(self.read_weight.min(self.bulk_places)).await.ok()
    }

    /// Waits for room for an answer of so many bytes (at most the whole budget). `None`: whoever wanted it is `gone`.
    pub(crate) async fn read(
        &self,
        bytes: usize,
        gone: impl Future<Output = ()>,
    ) -> Option<OwnedSemaphorePermit> {
        tokio::select! {
            biased;
            () = gone => None,
            room = self.reads.clone().acquire_many_owned(self.units(bytes)) => room.ok(),
        }
    }

    /// Makes an answer in room for `expected` bytes, and keeps as much as `make` says that it takes. Nobody waits for room with an answer
    /// in hand, or all who wait would hold one: a larger one for which there is none is made again later.
    pub(crate) async fn answer<T, F: Future<Output = Option<(T, usize)>>>(
        &self,
        mut expected: usize,
        gone: impl Future<Output = ()>,
        make: impl Fn() -> F,
    ) -> Option<(T, OwnedSemaphorePermit)> {
        let mut gone = pin!(gone);
        loop {
            let mut room = self.read(expected, gone.as_mut()).await?;
            let (answer, bytes) = make().await?;
            if let Some(enough) = room.split(self.units(bytes) as usize) {
                return Some((answer, enough));
            }
            let lacking = self.units(bytes) - self.units(expected);
            if let Ok(more) = self.reads.clone().try_acquire_many_owned(lacking) {
                room.merge(more);
                return Some((answer, room));
            }
            expected = bytes;
        }
    }

    fn units(&self, bytes: usize) -> u32 {
        let units = u32::try_from(bytes.div_ceil(READ_UNIT)).unwrap_or(u32::MAX);
        units.saturating_mul(self.read_weight).clamp(1, self.read_units)
    }
}

impl Drop for AddPermit {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

/// A TCP stream that carries its budgets and can be cut from afar.
#[derive(Debug)]
pub(crate) struct Connection {
    io: Socket,
    budgets: Budgets,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Connection {
    /// Takes an accepted stream.
    ///
    /// The server keeps connections in tasks of their own, which outlive it; `cut` ends them.
    pub(crate) fn new(io: Socket, budgets: Budgets, cut: CancellationToken) -> Self {
        Self { io, budgets, cut: Box::pin(cut.cancelled_owned()) }
    }
}

impl Connected for Connection {
    type ConnectInfo = Budgets;

    fn connect_info(&self) -> Budgets {
        self.budgets.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.cut.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[test]
    fn adds_are_bounded_and_one_large_add_always_fits() {
        let b = Budgets::new(100, 1);
        let large = b.try_add(1000).unwrap();
        assert!(b.try_add(1).is_none());
        drop(large);
        let (x, y) = (b.try_add(60).unwrap(), b.clone().try_add(40).unwrap());
        assert!(b.try_add(1).is_none());
        drop(x);
        assert!(b.try_add(60).is_some());
        drop(y);
    }

    #[tokio::test]
    async fn an_answer_keeps_what_it_takes_and_is_not_held_while_it_waits_for_more() {
        let (b, entry) = (Budgets::new(1, 4 << 10), Arc::new(()));
        let of = |bytes: usize| {
            let entry = &entry;
            move || std::future::ready(Some((entry.clone(), bytes)))
        };
        let (_, small) = b.answer(4 << 10, pending(), of(10)).await.unwrap();
        assert_eq!(small.num_permits(), 1);
        assert_eq!(b.answer(1, pending(), of(3 << 10)).await.unwrap().1.num_permits(), 3);
        let mut large = Box::pin(b.answer(1, pending(), of(1 << 20)));
        assert!(futures::poll!(&mut large).is_pending());
        assert_eq!(Arc::strong_count(&entry), 1);
        drop(small);
        assert_eq!(large.await.unwrap().1.num_permits(), 4);
    }

    #[test]
    fn one_of_four_connections_has_a_quarter_of_the_read_budget() {
        use futures::FutureExt;
        for (connections, responses, places) in [(0, 32, 16), (1, 32, 16), (4, 8, 4), (u32::MAX, 1, 1)] {
            let b = Budgets::new(1, 32 << 20).one_of(connections);
            let held: Vec<_> = std::iter::from_fn(|| b.read(1 << 20, pending()).now_or_never()).collect();
            let bulk: Vec<_> = std::iter::from_fn(|| b.bulk_read().now_or_never()).collect();
            assert_eq!((held.len(), bulk.len()), (responses, places));
        }
    }

    #[tokio::test]
    async fn reads_wait_and_are_never_larger_than_the_budget() {
        let b = Budgets::new(1, 4 << 10);
        let all = b.read(1 << 30, pending()).await.unwrap();
        let mut second = Box::pin(b.read(1, pending()));
        assert!(futures::poll!(&mut second).is_pending());
        drop(all);
        assert!(second.await.is_some());
    }
}
