//! The way of answers from the reads of one call to the transport: what is ready together shares a message.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::Stream;
use tidemill_proto::bookie::{ReadManyResponse, ReadPart, ReadResult};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// A message is filled up to so many bytes.
pub(super) const MESSAGE_BYTES: usize = 1 << 20;
/// What a result counts beside its entry: a "no" takes memory too.
pub(super) const RESULT_BYTES: usize = size_of::<ReadResult>();

/// A part and its share of the connection's budget.
type Queued = (ReadPart, Option<OwnedSemaphorePermit>);

/// An outlet for each of so many reads, and what comes of them.
pub(super) fn channel(reads: usize) -> (Vec<Outlet>, Answers) {
    let (tx, rx) = mpsc::channel(reads.max(1));
    let outlets = (0..).take(reads).map(|read| Outlet { read, tx: tx.clone() }).collect();
    (outlets, Answers { rx, in_flight: Vec::new() })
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

    pub(super) async fn end(self, results: Vec<ReadResult>) {
        let _gone = self.tx.send((ReadPart { read: self.read, last: true, results }, None)).await;
    }
}

/// The answers of one call. A message counts as in flight until the transport asks for the next one.
pub(super) struct Answers {
    rx: mpsc::Receiver<Queued>,
    in_flight: Vec<OwnedSemaphorePermit>,
}

impl Stream for Answers {
    type Item = ReadManyResponse;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.in_flight.clear();
        let mut next = ready!(self.rx.poll_recv(cx));
        let (mut parts, mut bytes) = (Vec::new(), 0);
        while let Some((part, room)) = next.take() {
            bytes += part.results.iter().map(|r| RESULT_BYTES + r.bytes.len()).sum::<usize>();
            parts.push(part);
            self.in_flight.extend(room);
            if bytes < MESSAGE_BYTES && parts.len() < self.rx.max_capacity() {
                next = self.rx.try_recv().ok();
            }
        }
        Poll::Ready((!parts.is_empty()).then_some(ReadManyResponse { parts }))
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
        assert_eq!(answers.map(|m| m.parts.len()).collect::<Vec<_>>().await, [3, 3, 1]);
    }
}
