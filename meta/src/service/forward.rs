//! A follower forwards the requests of a client that cannot reach the leader.

use std::{error::Error, time::Duration};

use tidemill_meta_client::forwarding::{FORWARD, FORWARDED, LEADER};
use tidemill_proto::{convert::code_of, meta::meta_client::MetaClient};
use tidemill_types::ErrorCode;
use tonic::{Request, Response, Status, metadata::MetadataValue, transport::Channel};

use super::{peers, propose, refuse, refuse_for_now};
use crate::{node::Node, types::NodeId};

/// How often a forwarded request checks that this member still hears from its leader.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// Retry hint, ms.
const AGAIN_MS: u64 = 100;

/// What a request may have done if its response is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// It can be repeated freely.
    None,
    /// It is a command of this size, which may have been applied.
    Command { bytes: usize },
}

/// The way to the leader for one request.
pub(super) struct Forward<'a> {
    node: &'a Node,
    leader: NodeId,
    address: String,
}

impl<'a> Forward<'a> {
    /// `None` unless the client asks for forwarding and this member hears from a leader.
    pub(super) fn of<Q>(node: &'a Node, request: &Request<Q>) -> Option<Self> {
        if !request.metadata().contains_key(FORWARD) {
            return None;
        }
        let (leader, address) = node.leader();
        Some(Self { node, leader, address }).filter(Self::is_open)
    }

    fn is_open(&self) -> bool {
        self.leader != self.node.id
            && !self.address.is_empty()
            && self.node.leader().0 == self.leader
            && self.node.quorum_silence() < self.node.config.election_timeout()
    }

    /// Returns the leader's response, marked with its address. The leader does not get [`FORWARD`], so there is at most one hop.
    pub(super) async fn send<Q, R, F>(
        self,
        request: Request<Q>,
        effect: Effect,
        rpc: impl FnOnce(MetaClient<Channel>, Request<Q>) -> F,
    ) -> Result<Response<R>, Status>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let _admitted = match effect {
            Effect::Command { bytes } => Some(propose::admit(self.node, bytes)?),
            Effect::None => None,
        };
        let stub = peers::stub(self.node, &self.address).map_err(|why| self.failed(Effect::None, &why))?;
        let mut request = Request::new(request.into_inner());
        request.metadata_mut().insert(FORWARDED, MetadataValue::from_static("1"));
        let closed = async {
            while self.is_open() {
                tokio::time::sleep(CHECK_EVERY).await;
            }
        };
        let result = tokio::select! {
            biased;
            result = Box::pin(rpc(stub, request)) => result,
            () = closed => return Err(self.failed(effect, "it no longer leads, or has stopped sending heartbeats")),
        };
        match result {
            Ok(response) => {
                let mut response = Response::new(response.into_inner());
                // Without the header, the client takes this member for the leader and is redirected once.
                if let Ok(address) = self.address.parse() {
                    response.metadata_mut().insert(LEADER, address);
                }
                Ok(response)
            }
            Err(status) if code_of(&status).is_some() => Err(status),
            Err(status) => {
                self.node.book.failed(&self.address);
                Err(self
                    .failed(if never_connected(&status) { Effect::None } else { effect }, status.message()))
            }
        }
    }

    fn failed(&self, effect: Effect, why: &str) -> Status {
        let why = format!("cannot forward the request to the leader at {}: {why}", self.address);
        match effect {
            Effect::None => refuse_for_now(ErrorCode::QuorumUnavailable, &why, AGAIN_MS),
            Effect::Command { .. } => refuse(ErrorCode::OutcomeUnknown, &why),
        }
    }
}

fn never_connected(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source())
        .any(<dyn Error>::is::<tonic::ConnectError>)
}
