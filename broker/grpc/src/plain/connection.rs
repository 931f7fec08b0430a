//! Tells HTTP/1 from HTTP/2 by the first bytes of a connection, and gRPC from plain HTTP by the type of a request.

use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use http::{Request, Response, header};
use tidemill_broker_core::listener::ClientSocket;
use tidemill_runtime::net::{self, http1};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tonic::{body::Body, transport::server::Connected};
use tower::Service;

use super::{Plain, exchange::Grpc};
use crate::liveness::{LastRead, client_gone};

/// The start of HTTP/2's preface. No method of HTTP/1 is shorter.
const PREFACE_START: &[u8] = b"PRI";
/// How long a new connection may be silent.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves one connection. `grpc` must always be ready for a request.
pub(crate) async fn serve<S>(mut socket: ClientSocket, mut grpc: S, plain: Plain, max_streams: u32)
where
    S: Service<
            Request<Body>,
            Response = Response<Body>,
            Error = Infallible,
            Future = BoxFuture<'static, Result<Response<Body>, Infallible>>,
        > + Clone
        + Send
        + Sync
        + 'static,
{
    let draining = plain.session.draining().clone();
    let mut start = Vec::new();
    let reading = tokio::time::timeout(START_TIMEOUT, read_start(&mut socket, &mut start));
    match draining.run_until_cancelled(reading).await {
        Some(Ok(Err(error))) => return tracing::debug!(%error, "a connection ended before its first request"),
        Some(Err(_)) => return tracing::debug!("closing a connection that has sent no request"),
        Some(Ok(Ok(()))) | None => {}
    }
    let is_http1 = !PREFACE_START.starts_with(&start) && start.iter().all(u8::is_ascii_uppercase);
    let socket = Rewound { start, socket, last_read: LastRead::now() };
    let plain = Arc::new(plain);
    if is_http1 {
        let handle = move |request| plain.clone().handle(request, Grpc::new(grpc.clone())).map(Ok);
        return http1::serve("grpc", socket, draining, handle).boxed().await;
    }
    let (session, go_away) = (plain.session.clone(), draining.child_token());
    let service = tower::service_fn(move |request: Request<Body>| {
        if is_grpc(&request) {
            return grpc.call(request);
        }
        let response = plain.clone().handle(request.map(axum::body::Body::new), Grpc::new(grpc.clone()));
        response.map(|response| Ok(response.map(Body::new))).boxed()
    });
    let gone = client_gone(socket.socket.get_ref().tcp(), socket.last_read.clone()).boxed();
    tokio::select! {
        biased;
        () = net::serve_client(socket, service, max_streams, go_away.clone()).boxed() => {}
        () = gone => {}
        () = session.renew(&go_away).then(|()| std::future::pending::<()>()) => {}
    }
}

/// Reads as many bytes as [`PREFACE_START`] has. It is safe to cancel.
async fn read_start(socket: &mut ClientSocket, start: &mut Vec<u8>) -> io::Result<()> {
    let mut buffer = [0; PREFACE_START.len()];
    while start.len() < buffer.len() {
        match socket.read(&mut buffer[start.len()..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => start.extend_from_slice(&buffer[start.len()..][..read]),
        }
    }
    Ok(())
}

/// A page of another origin cannot send this content type unless a preflight request has allowed it.
fn is_grpc(request: &Request<Body>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// A socket that returns the bytes in `start` first, and records when it receives more.
struct Rewound {
    start: Vec<u8>,
    socket: ClientSocket,
    last_read: LastRead,
}

impl Connected for Rewound {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Rewound {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.start.is_empty() {
            let read = ready!(Pin::new(&mut self.socket).poll_read(cx, buf));
            self.last_read.update();
            return Poll::Ready(read);
        }
        let count = self.start.len().min(buf.remaining());
        buf.put_slice(self.start.drain(..count).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Rewound {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
