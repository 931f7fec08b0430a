//! The HTTP/2 connections of a gRPC server. tonic's own server would do, but keeps each on the threads that accepted it: see [`crate::bulk`].

#[cfg(test)]
mod tests;

use std::{convert::Infallible, future::Future, io, pin::pin, time::Duration};

use futures::{FutureExt, Stream, StreamExt};
use hyper::{Request, Response, body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    runtime::Handle,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{body::Body, transport::server::Connected};
use tower::{Service, ServiceExt};

use super::{
    bulk::{self, On},
    coalesced::Coalesced,
    watched::{Sent, Watched},
};
use crate::defaults;

/// Header list of one request, bytes. It has room for the largest token, which is 16 KiB, and for a proxy's cookies.
const MAX_HEADER_LIST: u32 = 32 << 10;
/// After a connection could not be accepted: without a descriptor to spare the next try would fail at once, too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves what comes in until `end`, then closes `incoming` and waits for the calls under way. Dropped, it lets them end by themselves.
///
/// A connection has at most `max_streams` calls at once, and each request carries its [`Connected::ConnectInfo`]. `grpc-timeout` is left
/// to `service`; a call whose caller gives up is dropped.
pub async fn serve<I, S>(
    incoming: impl Stream<Item = io::Result<I>>,
    service: S,
    max_streams: u32,
    end: impl Future<Output = ()>,
) where
    I: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    // The clients send frequent pings of their own, so these only have to free the connections of those that have gone.
    let settings = settings(max_streams, defaults::BUSY_PING_TIMEOUT);
    let (open, ending) = (TaskTracker::new(), CancellationToken::new());
    {
        let _ends = ending.clone().drop_guard();
        let mut incoming = pin!(incoming.take_until(end));
        while let Some(accepted) = incoming.next().await {
            match accepted {
                Ok(io) => drop(open.spawn(connection(&settings, io, service.clone(), ending.child_token()))),
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {
                    tracing::debug!(%error, "a connection was closed before it was accepted");
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
    open.close();
    open.wait().await;
}

/// Serves one connection of a port that applications connect to. It waits [`defaults::CLIENT_PING_TIMEOUT`] for the reply to a ping, so
/// the caller must notice a dead peer sooner. After `ending`, the connection is closed once its requests have ended.
pub fn serve_client<I, S>(
    io: I,
    service: S,
    max_streams: u32,
    ending: CancellationToken,
) -> impl Future<Output = ()> + Send + use<I, S>
where
    I: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    connection(&settings(max_streams, defaults::CLIENT_PING_TIMEOUT), Coalesced::new(io), service, ending)
}

fn settings(max_streams: u32, ping_timeout: Duration) -> http2::Builder<On> {
    let mut settings = http2::Builder::new(On(Handle::current()));
    settings
        .timer(TokioTimer::new())
        .initial_stream_window_size(defaults::STREAM_WINDOW)
        .initial_connection_window_size(defaults::CONNECTION_WINDOW)
        .max_frame_size(defaults::FRAME_BYTES)
        .max_concurrent_streams(max_streams)
        .max_header_list_size(MAX_HEADER_LIST)
        // Counted over the whole life of a connection, and late data of a call that has ended is one.
        .max_local_error_reset_streams(None)
        // A broker cancels many forwarded requests at once when their client leaves. The default of 20 would close the connection.
        .max_pending_accept_reset_streams(max_streams as usize)
        .keep_alive_interval(defaults::CLIENT_KEEP_ALIVE)
        .keep_alive_timeout(ping_timeout);
    settings
}

/// Until the peer goes; after `ending` only until its calls have ended.
fn connection<I, S>(
    settings: &http2::Builder<On>,
    io: I,
    service: S,
    ending: CancellationToken,
) -> impl Future<Output = ()> + Send + use<I, S>
where
    I: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    let (info, sent) = (io.connect_info(), Sent::default());
    let calls = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(info.clone());
        service.clone().oneshot(request.map(Body::new))
    });
    let mut connection = settings.serve_connection(TokioIo::new(Watched::new(io, sent.clone())), calls);
    let life = async move {
        let ended = tokio::select! {
            biased;
            ended = &mut connection => ended,
            () = ending.cancelled() => {
                std::pin::Pin::new(&mut connection).graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a connection ended");
        }
    };
    bulk::drive(life.boxed(), sent)
}
