//! Answering other members.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::{
    Snapshot,
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest},
};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tidemill_proto::raft::{Envelope, SnapshotPiece, raft_server::Raft as Service};
use tidemill_runtime::{defaults::SNAPSHOT_PIECE, io::File};
use tidemill_types::{ErrorCode, entry::crc32c};
use tokio::{sync::oneshot, time::Instant};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::{
    appended::Appended,
    candidate::Candidate,
    codec,
    snapshot::{Head, STALL_TIMEOUT},
};
use crate::{
    contact::Contact,
    machine::{SnapshotFile, SnapshotFolder},
    service::{ClusterCell, refuse},
    types::{LogId, NodeId, Raft, TypeConfig, Vote},
};

/// A heartbeat that Raft has not acknowledged after this time is probably waiting for the disk.
const HEARTBEAT_WAIT: Duration = Duration::from_millis(20);

/// The raft service of one member.
#[derive(Clone)]
pub(crate) struct RaftService {
    raft: Raft,
    node: NodeId,
    cluster: ClusterCell,
    folder: Arc<SnapshotFolder>,
    contact: Arc<Mutex<Contact>>,
    stopping: CancellationToken,
}

fn answer<T: Serialize>(value: &T) -> Result<Response<Envelope>, Status> {
    let payload = codec::encode(value).map_err(|e| refuse(ErrorCode::Internal, &e))?;
    Ok(Response::new(Envelope { cluster: Vec::new(), target: 0, payload: payload.into() }))
}

fn stopped(e: &dyn std::fmt::Display) -> Status {
    refuse(ErrorCode::NotReady, &e.to_string())
}

impl RaftService {
    /// `stopping`: this member was told to end.
    pub(crate) fn new(
        raft: Raft,
        node: NodeId,
        cluster: ClusterCell,
        folder: Arc<SnapshotFolder>,
        contact: Arc<Mutex<Contact>>,
        stopping: CancellationToken,
    ) -> Self {
        Self { raft, node, cluster, folder, contact, stopping }
    }

    /// Returns once a heartbeat can be acknowledged without Raft's response, and otherwise never.
    ///
    /// Raft responds only when all earlier entries are synced, so under load a slow disk would delay every leadership check and let the
    /// leader's lease run out. The acknowledgement claims only that `previous` is durable here and that this member has not voted since.
    async fn heartbeat_is_confirmed(&self, vote: Vote, previous: Option<LogId>) {
        tokio::time::sleep(HEARTBEAT_WAIT).await;
        let flushed = self.raft.watch_log_progress().get();
        if flushed.is_some_and(|flushed| flushed.vote == vote && flushed.last_log_id >= previous) {
            // Only Raft's own state is certain to include a vote that it has just granted.
            let (tx, current) = oneshot::channel();
            let asked = self.raft.external_request(move |state| {
                let _cancelled = tx.send(*state.vote_ref());
            });
            if asked.await.is_ok() && current.await == Ok(vote) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// A message for another node or of another cluster is refused: addresses are only hints.
    fn check(&self, cluster: &[u8], target: NodeId) -> Result<(), Status> {
        if target != self.node {
            let why = format!("this is node {}, the message is for {target}", self.node);
            return Err(refuse(ErrorCode::WrongMember, &why));
        }
        self.cluster.check(cluster)
    }

    fn open<T: DeserializeOwned>(&self, request: Request<Envelope>) -> Result<T, Status> {
        let e = request.into_inner();
        self.check(&e.cluster, e.target)?;
        codec::decode(&e.payload).map_err(|why| refuse(ErrorCode::InvalidArgument, &why))
    }

    fn vote_request(&self, request: Request<Envelope>) -> Result<VoteRequest<TypeConfig>, Status> {
        let candidate: Candidate = self.open(request)?;
        Ok(candidate.request(self.raft.server_metrics().borrow_watched().vote))
    }

    async fn receive(&self, mut pieces: Streaming<SnapshotPiece>) -> Result<Response<Envelope>, Status> {
        let bad = |why: &str| refuse(ErrorCode::InvalidArgument, why);
        let first = next_piece(&mut pieces).await?.ok_or_else(|| bad("the snapshot stream is empty"))?;
        self.check(&first.cluster, first.target)?;
        let head: Head = codec::decode(&first.head).map_err(|e| bad(&e))?;
        if head.len > crate::machine::MAX_SNAPSHOT {
            return Err(bad("the snapshot exceeds 16 GiB"));
        }
        let disk = |e: std::io::Error| refuse(ErrorCode::Internal, &e.to_string());
        let (path, file) = self.folder.temp().map_err(disk)?;
        let mut guard = Temp { folder: self.folder.clone(), path: Some(path.clone()) };
        let mut piece = first;
        let mut at = 0;
        loop {
            if piece.offset != at
                || piece.data.len() > SNAPSHOT_PIECE
                || at + piece.data.len() as u64 > head.len
            {
                return Err(bad("a snapshot piece is out of order or too large"));
            }
            if crc32c(&[&piece.data]) != piece.crc {
                return Err(bad("the checksum of a piece does not match"));
            }
            let len = piece.data.len() as u64;
            write(file.clone(), piece.data, at).await.map_err(disk)?;
            at += len;
            if piece.done {
                break;
            }
            piece = next_piece(&mut pieces).await?.ok_or_else(|| bad("the snapshot stream ended early"))?;
        }
        if at != head.len {
            return Err(bad("the snapshot's length differs from its header"));
        }
        // From here on the file belongs to the state machine, even when the sender hangs up.
        guard.path = None;
        let vote = head.vote;
        let snapshot =
            Snapshot { meta: head.meta, snapshot: SnapshotFile { path: path.clone(), file, len: at } };
        let result = self.raft.install_full_snapshot(vote, snapshot).await.map_err(|e| stopped(&e))?;
        // Not installed when it came from a past leader or is behind what is applied; else it has its final name by now.
        self.folder.discard(&path);
        answer(&result)
    }
}

/// Gives up on a sender that stalls, so that its partial file does not stay on the disk.
async fn next_piece(pieces: &mut Streaming<SnapshotPiece>) -> Result<Option<SnapshotPiece>, Status> {
    let stalled =
        |_| refuse(ErrorCode::DeadlineExceeded, &format!("no snapshot data arrived for {STALL_TIMEOUT:?}"));
    tokio::time::timeout(STALL_TIMEOUT, pieces.message()).await.map_err(stalled)?
}

async fn write(file: Arc<dyn File>, data: Bytes, at: u64) -> std::io::Result<()> {
    tidemill_runtime::work::blocking(move || file.write_at(&data, at)).await.map_err(std::io::Error::other)?
}

/// Removes a file whose transfer broke off.
struct Temp {
    folder: Arc<SnapshotFolder>,
    path: Option<std::path::PathBuf>,
}

impl Drop for Temp {
    fn drop(&mut self) {
        if let Some(path) = self.path.take() {
            self.folder.discard(&path);
        }
    }
}

#[tonic::async_trait]
impl Service for RaftService {
    async fn append_entries(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let rpc: AppendEntriesRequest<TypeConfig> = self.open(request)?;
        let (vote, previous, committed) = (rpc.vote, rpc.prev_log_id, rpc.leader_commit);
        let is_heartbeat = rpc.entries.is_empty();
        let response = tokio::select! {
            biased;
            response = self.raft.append_entries(rpc) => response.map_err(|e| stopped(&e))?.into(),
            () = self.heartbeat_is_confirmed(vote, previous), if is_heartbeat => Appended::Success,
        };
        if !matches!(response, Appended::HigherVote(_)) {
            let applied = self.raft.watch_apply_progress().get();
            let [committed, applied] = [committed, applied].map(|id| id.map_or(0, |id| id.index));
            self.contact.lock().heard(committed, applied, Instant::now());
        }
        answer(&response)
    }

    async fn vote(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let rpc = self.vote_request(request)?;
        answer(&self.raft.vote(rpc).await.map_err(|e| stopped(&e))?)
    }

    async fn pre_vote(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let rpc = self.vote_request(request)?;
        answer(&self.raft.pre_vote(rpc).await.map_err(|e| stopped(&e))?)
    }

    async fn transfer_leader(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let rpc: TransferLeaderRequest<TypeConfig> = self.open(request)?;
        if self.stopping.is_cancelled() {
            return Err(refuse(ErrorCode::NotReady, "this member is stopping too"));
        }
        answer(&self.raft.handle_transfer_leader(rpc).await.map_err(|e| stopped(&e))?)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotPiece>>,
    ) -> Result<Response<Envelope>, Status> {
        self.receive(request.into_inner()).await
    }
}
