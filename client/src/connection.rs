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

use tidemill_proto::{CLUSTER_ID, convert::code_of};
use tidemill_types::ErrorCode;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    transport::{Channel, Error},
};

/// The id of the cluster that responded first.
pub(crate) type ClusterPin = Arc<OnceLock<http::HeaderValue>>;

#[derive(Clone, Debug)]
pub(crate) struct Connection {
    channel: Channel,
    cluster: ClusterPin,
    misdirected: Arc<AtomicBool>,
}

impl Connection {
    pub(crate) fn new(channel: Channel, cluster: ClusterPin) -> Self {
        Self { channel, cluster, misdirected: Arc::default() }
    }

    /// Whether it reached the wrong server. Only a new connection resolves the address again.
    pub(crate) fn is_misdirected(&self) -> bool {
        self.misdirected.load(Ordering::Relaxed)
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
        // Until a cluster has responded, a wrong server means a wrong configuration, which no retry fixes.
        let Some(cluster) = self.cluster.get() else { return Box::pin(self.channel.call(request)) };
        request.headers_mut().insert(CLUSTER_ID, cluster.clone());
        let (response, misdirected) = (self.channel.call(request), self.misdirected.clone());
        Box::pin(async move {
            let response = response.await?;
            let status = Status::from_header_map(response.headers());
            let code = status.as_ref().and_then(code_of).map(|(code, _)| code);
            let unimplemented = code.is_none() && status.is_some_and(|s| s.code() == Code::Unimplemented);
            let no_broker = unimplemented || response.status() == http::StatusCode::NOT_FOUND;
            if no_broker || code == Some(ErrorCode::WrongCluster) {
                misdirected.store(true, Ordering::Relaxed);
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
