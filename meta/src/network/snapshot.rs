//! A snapshot in pieces of 1 MiB, each with its checksum.

use std::time::Duration;

use openraft::{
    errors::{NetworkError, StreamingError},
    raft::SnapshotResponse,
};
use serde::{Deserialize, Serialize};
use tidemill_proto::raft::SnapshotPiece;
use tidemill_runtime::defaults::SNAPSHOT_PIECE;
use tidemill_types::entry::crc32c;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    client::{Link, unreachable},
    codec,
};
use crate::{
    machine::SnapshotFile,
    types::{SnapshotMeta, TypeConfig, Vote},
};

/// A transfer is abandoned when it makes no progress for this long: between two pieces, or between the last piece and the response,
/// while the receiver verifies and installs. The whole transfer has no time limit.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Pieces under way.
const IN_FLIGHT: usize = 4;

/// What comes with the first piece.
#[derive(Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// Bytes of the whole file.
    pub(crate) len: u64,
}

type Failed = StreamingError<TypeConfig>;

fn network(why: String) -> Failed {
    StreamingError::Network(NetworkError::from_string(why))
}

/// Sends a snapshot; returns when it is installed or refused.
pub(super) async fn send(
    link: &Link,
    vote: Vote,
    meta: &SnapshotMeta,
    snapshot: &SnapshotFile,
) -> Result<SnapshotResponse<TypeConfig>, Failed> {
    let (address, mut stub) = link.stub()?;
    let head = codec::encode(&Head { vote, meta: meta.clone(), len: snapshot.len }).map_err(network)?;
    let (tx, rx) = mpsc::channel(IN_FLIGHT);
    let call = stub.install_snapshot(ReceiverStream::new(rx));
    match transfer(feed(tx, link, head, snapshot), call).await {
        Ok(Ok(answer)) => codec::decode(&answer.into_inner().payload).map_err(network),
        Ok(Err(status)) => {
            link.failed(&address, &status);
            let why = format!("{address}: {}", status.message());
            Err(StreamingError::Unreachable(unreachable(&why)))
        }
        Err(why) => Err(network(format!("cannot send a snapshot to {address}: {why}"))),
    }
}

/// Runs a call while `feed` supplies its pieces. The time for the response starts after the last piece.
async fn transfer<T>(
    feed: impl Future<Output = Result<(), String>>,
    call: impl Future<Output = T>,
) -> Result<T, String> {
    let give_up = async {
        feed.await?;
        tokio::time::sleep(STALL_TIMEOUT).await;
        Err(format!("no response within {STALL_TIMEOUT:?} of the last piece"))
    };
    tokio::select! {
        biased;
        response = call => Ok(response),
        failed = give_up => failed,
    }
}

/// Queues a piece. Returns false if the receiver has ended the call; its response says why.
async fn send_piece<T>(tx: &mpsc::Sender<T>, piece: T) -> Result<bool, String> {
    match tokio::time::timeout(STALL_TIMEOUT, tx.send(piece)).await {
        Ok(sent) => Ok(sent.is_ok()),
        Err(_) => Err(format!("it accepted no data for {STALL_TIMEOUT:?}")),
    }
}

async fn feed(
    tx: mpsc::Sender<SnapshotPiece>,
    link: &Link,
    head: Vec<u8>,
    snapshot: &SnapshotFile,
) -> Result<(), String> {
    let mut offset = 0;
    let mut head = Some(head);
    loop {
        let (file, len) = (snapshot.file.clone(), snapshot.len);
        let read = tidemill_runtime::work::blocking(move || {
            let n = usize::try_from(len - offset).unwrap_or(SNAPSHOT_PIECE).min(SNAPSHOT_PIECE);
            let mut data = vec![0; n];
            file.read_exact_at(&mut data, offset).map(|()| data)
        });
        let data = read.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        let next = offset + data.len() as u64;
        let done = next == snapshot.len;
        let piece = SnapshotPiece {
            cluster: link.cluster.bytes(),
            target: link.target,
            head: head.take().unwrap_or_default(),
            offset,
            crc: crc32c(&[&data]),
            data: data.into(),
            done,
        };
        if !send_piece(&tx, piece).await? || done {
            return Ok(());
        }
        offset = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECES: usize = 20;

    /// Sends all pieces to a receiver that takes `accepted` of them slowly, and then responds or hangs.
    async fn send_slowly(accepted: usize, responds: bool) -> Result<(), String> {
        let (tx, mut rx) = mpsc::channel(IN_FLIGHT);
        let feed = async move {
            for piece in 0..PIECES {
                assert!(send_piece(&tx, piece).await?);
            }
            Ok(())
        };
        let call = async {
            for piece in 0..accepted {
                tokio::time::sleep(STALL_TIMEOUT / 6).await;
                assert_eq!(rx.recv().await, Some(piece));
            }
            if !responds {
                std::future::pending::<()>().await;
            }
        };
        transfer(feed, call).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_may_take_longer_than_the_timeout_while_it_makes_progress() {
        assert_eq!(send_slowly(PIECES, true).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_transfer_is_abandoned() {
        assert!(send_slowly(3, false).await.unwrap_err().contains("accepted no data"));
        assert!(send_slowly(PIECES, false).await.unwrap_err().contains("no response"));
    }
}
