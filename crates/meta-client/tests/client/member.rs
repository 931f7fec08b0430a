//! One member of a quorum: the quorum's state machine and codec, no log. Faults are set by the test.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use futures::StreamExt;
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_metadata::{State, codec};
use tidemill_proto::{
    convert::{Details, status},
    meta::{
        AttendRequest, AttendResponse, ChangeMembersRequest, ChangeMembersResponse, InitializeRequest,
        InitializeResponse, LeaderHint, ProposeRequest, ProposeResponse, RaiseFeatureLevelRequest,
        RaiseFeatureLevelResponse, ReadRequest, ReadResponse, RenewRequest, RenewResponse, StatusRequest,
        StatusResponse, WatchEvent, WatchRequest, attend_response,
        meta_server::{Meta, MetaServer},
        propose_response, read_response, renew_response, watch_event,
    },
};
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::{
    ClusterId, Endpoint, ErrorCode, Incarnation, MemberId, MemberRole, RequestId, Revision, SessionId,
    meta::{Command, MemberSpec, Request as Sent, Watched},
};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming, transport::Server};
use uuid::Uuid;

pub(crate) const CLUSTER: ClusterId = ClusterId(Uuid::from_u128(77));

/// What happens to the next proposal.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Applied, but the answer is lost.
    LoseAnswer,
    /// Not applied, and said so.
    NotReady,
}

#[derive(Default)]
pub(crate) struct Inner {
    pub(crate) state: State,
    pub(crate) revision: u64,
    pub(crate) faults: VecDeque<Fault>,
    /// Makes it a follower, which knows of no session and sends everybody there.
    pub(crate) leader: Option<LeaderHint>,
    /// Proposals as they came.
    pub(crate) proposals: Vec<Sent>,
    /// Connections that were accepted.
    pub(crate) connections: usize,
    events: Vec<Watched>,
    /// From-revisions of the watches that were opened.
    pub(crate) watches: Vec<u64>,
    streams: Vec<mpsc::Sender<Result<WatchEvent, Status>>>,
}

impl Inner {
    pub(crate) fn apply(&mut self, request: &Sent) -> tidemill_metadata::Applied {
        self.revision += 1;
        let applied = self.state.apply(Revision(self.revision), request);
        if !applied.changes.is_empty() {
            let w = Watched { revision: Revision(self.revision), changes: applied.changes.clone() };
            let event = changes(&w);
            self.streams.retain(|tx| tx.try_send(Ok(event.clone())).is_ok());
            self.events.push(w);
        }
        applied
    }

    /// Breaks all watches off.
    pub(crate) fn cut_watches(&mut self) {
        self.streams.clear();
    }
}

fn changes(w: &Watched) -> WatchEvent {
    let bytes = codec::encode_watched(w).unwrap();
    WatchEvent { event: Some(watch_event::Event::Changes(bytes.into())), more: false }
}

#[derive(Clone, Default)]
pub(crate) struct Member {
    pub(crate) inner: Arc<Mutex<Inner>>,
    /// What brokers did with their streams, in order.
    pub(crate) attendance: Arc<watch::Sender<Vec<String>>>,
}

#[tonic::async_trait]
impl Meta for Member {
    type WatchStream = ReceiverStream<Result<WatchEvent, Status>>;
    type ExportStream = futures::stream::Empty<Result<tidemill_proto::meta::ExportResponse, Status>>;
    type AttendStream = ReceiverStream<Result<AttendResponse, Status>>;

    async fn propose(&self, r: Request<ProposeRequest>) -> Result<Response<ProposeResponse>, Status> {
        let request = codec::decode_request(&r.into_inner().request).unwrap();
        let mut s = self.inner.lock().unwrap();
        s.proposals.push(request.clone());
        if let Some(hint) = s.leader.clone() {
            let outcome = Some(propose_response::Outcome::Leader(hint));
            return Ok(Response::new(ProposeResponse { outcome, revision: 0 }));
        }
        let fault = s.faults.pop_front();
        if matches!(fault, Some(Fault::NotReady)) {
            return Err(status(ErrorCode::NotReady, "later", Details::default()));
        }
        let result = codec::encode_result(&s.apply(&request).result).unwrap();
        if fault.is_some() {
            return Err(Status::unavailable("the connection broke"));
        }
        let outcome = Some(propose_response::Outcome::Result(result));
        Ok(Response::new(ProposeResponse { outcome, revision: s.revision }))
    }

    async fn read(&self, r: Request<ReadRequest>) -> Result<Response<ReadResponse>, Status> {
        let query = codec::decode_query(&r.into_inner().query).unwrap();
        let s = self.inner.lock().unwrap();
        let answer = codec::encode_answer(&s.state.query(&query)).unwrap();
        let outcome = Some(read_response::Outcome::Answer(answer));
        Ok(Response::new(ReadResponse { outcome, revision: s.revision, last_change: 0 }))
    }

    async fn watch(&self, r: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let from = r.into_inner().from_revision;
        let (tx, rx) = mpsc::channel(64);
        let mut s = self.inner.lock().unwrap();
        s.watches.push(from);
        if from == 0 {
            let view = codec::encode_view(&s.state.view()).unwrap();
            let event = WatchEvent { event: Some(watch_event::Event::View(view.into())), more: false };
            tx.try_send(Ok(event)).unwrap();
        } else {
            for w in s.events.iter().filter(|w| w.revision.0 > from) {
                tx.try_send(Ok(changes(w))).unwrap();
            }
        }
        s.streams.push(tx);
        Ok(Response::new(ReceiverStream::new(rx)))
    }

    async fn renew(&self, r: Request<RenewRequest>) -> Result<Response<RenewResponse>, Status> {
        let s = self.inner.lock().unwrap();
        let outcome = if let Some(hint) = s.leader.clone() {
            renew_response::Outcome::Leader(hint)
        } else if s.state.is_live(SessionId(r.into_inner().session)) {
            renew_response::Outcome::TtlMs(3_000)
        } else {
            renew_response::Outcome::Expired(true)
        };
        Ok(Response::new(RenewResponse {
            outcome: Some(outcome),
            quorum_wall_ms: 1_234,
            ..RenewResponse::default()
        }))
    }

    async fn attend(
        &self,
        r: Request<Streaming<AttendRequest>>,
    ) -> Result<Response<Self::AttendStream>, Status> {
        let (member, mut requests) = (self.clone(), r.into_inner());
        let first = requests.message().await?.ok_or_else(|| Status::invalid_argument("no first message"))?;
        let session = SessionId(first.session);
        let (tx, rx) = mpsc::channel(1);
        let outcome = Some(attend_response::Outcome::Attended(true));
        tx.try_send(Ok(AttendResponse { outcome })).unwrap();
        member.attendance.send_modify(|all| all.push(format!("{session} attends")));
        tokio::spawn(async move {
            let how = if matches!(requests.message().await, Ok(None)) { "leaves" } else { "breaks off" };
            member.attendance.send_modify(|all| all.push(format!("{session} {how}")));
            drop(tx);
        });
        Ok(Response::new(ReceiverStream::new(rx)))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        Ok(Response::new(StatusResponse { role: "leader".into(), ..StatusResponse::default() }))
    }

    async fn initialize(
        &self,
        _: Request<InitializeRequest>,
    ) -> Result<Response<InitializeResponse>, Status> {
        Err(Status::unimplemented("not part of these tests"))
    }

    async fn change_members(
        &self,
        _: Request<ChangeMembersRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        Err(Status::unimplemented("not part of these tests"))
    }

    async fn raise_feature_level(
        &self,
        _: Request<RaiseFeatureLevelRequest>,
    ) -> Result<Response<RaiseFeatureLevelResponse>, Status> {
        Err(Status::unimplemented("not part of these tests"))
    }

    async fn export(
        &self,
        _: Request<tidemill_proto::meta::ExportRequest>,
    ) -> Result<Response<Self::ExportStream>, Status> {
        Err(Status::unimplemented("not used by these tests"))
    }
}

/// A member with an initialised cluster, serving.
pub(crate) async fn serve() -> (Member, SocketAddr) {
    let member = Member::default();
    let init =
        Sent { session: SessionId::NONE, request: RequestId(0), command: Command::Init { cluster: CLUSTER } };
    member.inner.lock().unwrap().apply(&init).result.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let service = MetaServer::new(member.clone());
    let counted = member.clone();
    let connections =
        TcpListenerStream::new(listener).inspect(move |_| counted.inner.lock().unwrap().connections += 1);
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(connections));
    (member, addr)
}

/// A client of these addresses that renews often. A busy machine may let some renewals time out.
pub(crate) fn client(addresses: &[String]) -> MetaClient {
    let session_renewal = std::time::Duration::from_millis(20);
    connect(MetaClientConfig { session_renewal, ..MetaClientConfig::new(addresses.to_vec()) })
}

pub(crate) fn connect(config: MetaClientConfig) -> MetaClient {
    MetaClient::connect(config, &Supervisor::new(Health::new()))
}

/// A broker that opens its session.
pub(crate) fn broker(incarnation: u64) -> MemberSpec {
    MemberSpec {
        cluster: None,
        id: MemberId(Uuid::from_u128(5)),
        role: MemberRole::Broker,
        name: "broker-0".into(),
        incarnation: Incarnation(incarnation),
        endpoint: Endpoint { host: "127.0.0.1".into(), port: 1 },
        zone: String::new(),
        free_bytes: 0,
        read_only: false,
    }
}
