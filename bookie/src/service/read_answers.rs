//! The way of answers from the reads of one call to the transport: what is ready together shares a message.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::Stream;
use tidemill_proto::{
    bookie::{ReadManyResponse, ReadPart, ReadResult},
    direct::{Pieced, Pieces},
};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// A message is filled up to so many bytes.
pub(super) const MESSAGE_BYTES: usize = 1 << 20;
/// What a result counts beside its entry: a "no" takes memory too.
pub(super) const RESULT_BYTES: usize = size_of::<ReadResult>();

/// A part and its share of the connection's budget.
pub(super) type Queued = (ReadPart, Option<OwnedSemaphorePermit>);

/// An outlet for each of so many reads, and what comes of them.
pub(super) fn channel(reads: usize) -> (Vec<Outlet>, Answers) {
    let (tx, rx) = mpsc::channel(reads.max(1));
    let outlets = (0..).take(reads).map(|read| Outlet { read, tx: tx.clone() }).collect();
    (outlets, Answers { rx })
}

/// Where one read puts its results.
pub(super) struct Outlet {
    read: u32,
    tx: mpsc::Sender<Queued>,
}

impl Outlet {
    /// False when the caller is gone.
    pub(super) async fn send(&self, results: Vec<ReadResult>, room: OwnedSemaphorePermit) -> bool {
        self.tx.send((ReadPart { read: self.read, last: false, results }, Some(room))).await.is_ok()
    }

    pub(super) fn sender(&self) -> &mpsc::Sender<Queued> {
        &self.tx
    }

    /// Ends when the caller is gone.
    pub(super) async fn gone(&self) {
        self.tx.closed().await;
    }

    pub(super) async fn end(self, results: Vec<ReadResult>) {
        let _gone = self.tx.send((ReadPart { read: self.read, last: true, results }, None)).await;
    }
}

/// A message and its share of the connection's budget, which it keeps until its last byte has gone to the socket.
pub(super) struct InFlight<M> {
    pub(super) message: M,
    pub(super) room: Vec<OwnedSemaphorePermit>,
}

impl<M: Pieced> Pieced for InFlight<M> {
    fn put(self, out: &mut Pieces) {
        self.message.put(out);
        out.hold(self.room);
    }
}

/// The answers of one call.
pub(super) struct Answers {
    rx: mpsc::Receiver<Queued>,
}

impl Stream for Answers {
    type Item = InFlight<ReadManyResponse>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut next = ready!(self.rx.poll_recv(cx));
        let (mut parts, mut room, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some((part, share)) = next.take() {
            bytes += part.results.iter().map(|r| RESULT_BYTES + r.bytes.len()).sum::<usize>();
            parts.push(part);
            room.extend(share);
            if bytes < MESSAGE_BYTES && parts.len() < self.rx.max_capacity() {
                next = self.rx.try_recv().ok();
            }
        }
        Poll::Ready((!parts.is_empty()).then_some(InFlight { message: ReadManyResponse { parts }, room }))
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn results_without_an_entry_fill_a_message_too() {
        let (outlets, answers) = channel(7);
        for outlet in outlets {
            outlet.end(vec![ReadResult::default(); MESSAGE_BYTES.div_ceil(3 * RESULT_BYTES)]).await;
        }
        assert_eq!(answers.map(|m| m.message.parts.len()).collect::<Vec<_>>().await, [3, 3, 1]);
    }
}
