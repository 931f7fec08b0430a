//! A channel to a broker that makes sure its address still leads to this cluster.
//!
//! A cached DNS answer or a reused pod IP can lead to a broker of another cluster, or to something that is no broker.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use tidemill_proto::{
    CLUSTER_ID,
    convert::{self, Details, code_of},
};
use tidemill_types::ErrorCode;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    transport::{Channel, Error},
};

use crate::security::{Token, Trust};

/// The id of the cluster that responded first.
pub(crate) type ClusterPin = Arc<OnceLock<http::HeaderValue>>;

/// A gRPC channel to one broker, with the TLS settings and the token of its client. See [`crate::Client::open_connection`].
#[derive(Clone, Debug)]
pub struct Connection {
    channel: Channel,
    cluster: ClusterPin,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    misdirected: AtomicBool,
    token: Option<Arc<Token>>,
    trust: Trust,
}

impl Connection {
    pub(crate) fn new(
        channel: Channel,
        cluster: ClusterPin,
        token: Option<Arc<Token>>,
        trust: Trust,
    ) -> Self {
        Self {
            channel,
            cluster,
            shared: Arc::new(Shared { misdirected: AtomicBool::new(false), token, trust }),
        }
    }

    /// Whether it reached the wrong server. Only a new connection resolves the address again.
    pub(crate) fn is_misdirected(&self) -> bool {
        self.shared.misdirected.load(Ordering::Relaxed)
    }
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<Self::Response, Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let sent = self.shared.token.as_ref().map(|token| token.header());
        if let Some(token) = &sent {
            request.headers_mut().insert(http::header::AUTHORIZATION, token.clone());
        }
        let cluster = self.cluster.get();
        if let Some(cluster) = cluster {
            request.headers_mut().insert(CLUSTER_ID, cluster.clone());
        }
        let is_pinned = cluster.is_some();
        let (response, shared) = (self.channel.call(request), self.shared.clone());
        Box::pin(async move {
            let response = match response.await {
                Ok(response) => response,
                Err(error) => return shared.trust.explain(&error).map(Status::into_http).ok_or(error),
            };
            shared.trust.responded();
            let status = Status::from_header_map(response.headers());
            if status.as_ref().is_some_and(|s| s.code() == Code::Unauthenticated)
                && shared.token.as_ref().zip(sent).is_some_and(|(token, sent)| token.has_replaced(&sent))
                && status
                    .as_ref()
                    .and_then(code_of)
                    .is_some_and(|(code, _)| code == ErrorCode::Unauthenticated)
            {
                let why = "the token was replaced during the request";
                return Ok(convert::status(ErrorCode::NotReady, why, Details::default()).into_http());
            }
            // Until a cluster has responded, a wrong server means a wrong configuration, which no retry fixes.
            if !is_pinned {
                return Ok(response);
            }
            let code = status.as_ref().and_then(code_of).map(|(code, _)| code);
            let unimplemented = code.is_none() && status.is_some_and(|s| s.code() == Code::Unimplemented);
            let no_broker = unimplemented || response.status() == http::StatusCode::NOT_FOUND;
            if no_broker || code == Some(ErrorCode::WrongCluster) {
                shared.misdirected.store(true, Ordering::Relaxed);
            }
            if no_broker {
                let why =
                    "the server at this address is not a Tidemill broker, or is too old for this request";
                return Ok(Status::unavailable(why).into_http());
            }
            Ok(response)
        })
    }
}
