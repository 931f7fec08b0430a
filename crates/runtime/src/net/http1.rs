//! Serves one HTTP/1.1 connection of a client. `axum::serve` cannot time out headers.

use std::{convert::Infallible, pin::pin, time::Duration};

use axum::{body::Body, extract::Request, response::Response};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

/// The read buffer of a connection, which also limits the request line and the headers.
pub const BUFFER_BYTES: usize = 64 << 10;
/// How long a connection may be idle. It is above the 60 to 90 s of clients and load balancers, so that they close it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Serves until `draining` is cancelled, then finishes the request in progress.
///
/// When the client closes the connection, the request in progress is dropped. That ends an abandoned long poll.
pub async fn serve<F: Future<Output = Result<Response, Infallible>>>(
    listener: &'static str,
    socket: impl AsyncRead + AsyncWrite + Unpin,
    draining: CancellationToken,
    handle: impl Fn(Request) -> F,
) {
    let service = service_fn(move |request: Request<Incoming>| handle(request.map(Body::new)));
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            // Otherwise hyper may copy a response into its own buffer, which the memory budget does not cover.
            .writev(true)
            .serve_connection(TokioIo::new(socket), service)
    );
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = draining.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, listener, "an HTTP connection ended");
    }
}
