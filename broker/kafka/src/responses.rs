//! Sends the responses of a connection in order. Writes that were acknowledged together share one system call.

use std::{
    io::{self, IoSlice},
    time::Duration,
};

use bytes::Bytes;
use futures::future::poll_immediate;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::mpsc,
    time::timeout,
};

use crate::{
    connection::Closed,
    dispatch::{Pending, Reply},
};

/// A response from this size on is charged to the broker's memory while it is sent.
pub(crate) const CHARGE_FROM: usize = 64 << 10;
/// Time for a client to send the rest of a request, or to accept more of a response.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection without requests is closed after this time, as in Kafka.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// A response that waits for its turn.
pub(crate) enum Queued {
    /// It only waits for writes that are already submitted, so it may be polled before earlier responses are sent.
    Write(Pending),
    /// It is first polled when all earlier responses are sent.
    Other(Pending),
}

/// Small responses that are ready and not sent yet.
#[derive(Default)]
struct Unsent {
    buffers: Vec<Bytes>,
    bytes: usize,
}

impl Unsent {
    async fn send(&mut self, output: &mut (impl AsyncWrite + Unpin)) -> Result<(), Closed> {
        if !self.buffers.is_empty() {
            write_all(output, &self.buffers).await?;
            self.buffers.clear();
            self.bytes = 0;
        }
        Ok(())
    }
}

/// Sends responses until one needs or holds a memory charge, and returns that one. `None` means that the queue has ended.
///
/// Every response that is ready is sent before this waits or returns.
pub(crate) async fn send_small(
    output: &mut (impl AsyncWrite + Unpin),
    queue: &mut mpsc::Receiver<Queued>,
) -> Result<Option<Reply>, Closed> {
    let mut unsent = Unsent::default();
    loop {
        let queued = match queue.try_recv() {
            Ok(queued) => queued,
            Err(_) => {
                unsent.send(output).await?;
                let Some(queued) = timeout(IDLE_TIMEOUT, queue.recv()).await? else { return Ok(None) };
                queued
            }
        };
        let (mut pending, may_join) = match queued {
            Queued::Write(pending) => (pending, !unsent.buffers.is_empty()),
            Queued::Other(pending) => (pending, false),
        };
        let ready = if may_join { poll_immediate(&mut pending).await } else { None };
        let result = match ready {
            Some(result) => result,
            None => {
                unsent.send(output).await?;
                pending.await
            }
        };
        match result {
            Ok(Reply { buffers, charge: None }) if size(&buffers) < CHARGE_FROM => {
                unsent.bytes += size(&buffers);
                unsent.buffers.extend(buffers);
                if unsent.bytes >= CHARGE_FROM {
                    unsent.send(output).await?;
                }
            }
            other => {
                unsent.send(output).await?;
                return other.map(Some);
            }
        }
    }
}

fn size(buffers: &[Bytes]) -> usize {
    buffers.iter().map(Bytes::len).sum()
}

pub(crate) async fn write_all(
    output: &mut (impl AsyncWrite + Unpin),
    buffers: &[Bytes],
) -> Result<(), Closed> {
    let mut slices: Vec<IoSlice<'_>> = buffers.iter().map(|buffer| IoSlice::new(buffer)).collect();
    let mut left = slices.as_mut_slice();
    while !left.is_empty() {
        match timeout(TRANSFER_TIMEOUT, output.write_vectored(left)).await?? {
            0 => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
            written => IoSlice::advance_slices(&mut left, written),
        }
    }
    Ok(timeout(TRANSFER_TIMEOUT, output.flush()).await??)
}

#[cfg(test)]
mod tests {
    use std::{
        future::{pending, ready},
        pin::Pin,
        task::{Context, Poll},
    };

    use futures::FutureExt;

    use super::*;

    /// The text of each write.
    #[derive(Default)]
    struct Writes(Vec<String>);

    impl AsyncWrite for Writes {
        fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(cx, &[IoSlice::new(buf)])
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bufs: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let text: String = bufs.iter().map(|buf| String::from_utf8_lossy(buf)).collect();
            let len = text.len();
            self.get_mut().0.push(text);
            Poll::Ready(Ok(len))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn reply(text: &str) -> Pending {
        Box::pin(ready(Ok(Reply { buffers: vec![Bytes::copy_from_slice(text.as_bytes())], charge: None })))
    }

    fn write(text: &str) -> Queued {
        Queued::Write(reply(text))
    }

    /// The writes until the first wait, and the result if there was no wait.
    fn run(responses: Vec<Queued>) -> (Vec<String>, Option<Result<Option<Reply>, Closed>>) {
        let ((sender, mut queue), mut output) = (mpsc::channel(16), Writes::default());
        for queued in responses {
            assert!(sender.try_send(queued).is_ok());
        }
        drop(sender);
        let result = send_small(&mut output, &mut queue).now_or_never();
        (output.0, result)
    }

    #[tokio::test]
    async fn acknowledged_writes_share_a_system_call_and_other_requests_start_after_it() {
        let (writes, result) =
            run(vec![write("a"), write("b"), write("c"), Queued::Other(reply("d")), write("e")]);
        assert_eq!(writes, ["abc", "de"]);
        assert!(matches!(result, Some(Ok(None))));
    }

    #[tokio::test]
    async fn a_response_does_not_wait_for_the_next_one() {
        let slow = Queued::Write(Box::pin(pending()));
        let (writes, result) = run(vec![write("a"), write("b"), slow, write("c")]);
        assert_eq!(writes, ["ab"]);
        assert!(result.is_none());
    }

    #[tokio::test]
    async fn earlier_responses_are_sent_before_a_failure_or_a_large_response() {
        let failed = Queued::Write(Box::pin(ready(Err(Closed::Unacknowledged(String::new())))));
        let (writes, result) = run(vec![write("a"), failed, write("b")]);
        assert_eq!(writes, ["a"]);
        assert!(matches!(result, Some(Err(Closed::Unacknowledged(_)))));

        let (writes, result) = run(vec![write("a"), write(&"x".repeat(CHARGE_FROM)), write("b")]);
        assert_eq!(writes, ["a"]);
        assert_eq!(size(&result.unwrap().unwrap().unwrap().buffers), CHARGE_FROM);
    }

    #[tokio::test]
    async fn small_responses_are_collected_only_up_to_a_limit() {
        let half = "x".repeat(CHARGE_FROM / 2);
        let (writes, _) = run(vec![write(&half), write(&half), write("a")]);
        assert_eq!(writes.iter().map(String::len).collect::<Vec<_>>(), [CHARGE_FROM, 1]);
    }
}
