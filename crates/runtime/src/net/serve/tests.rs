//! Over real sockets.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use tokio::{io::ReadBuf, net::TcpStream, sync::Notify, task::JoinHandle, time::timeout};
use tonic::transport::Channel;

use super::*;
use crate::net::{self, Socket};

/// Longer than this is a hang.
const LIMIT: Duration = Duration::from_secs(120);

fn on_bulk() -> bool {
    crate::bulk::is_current()
}

/// Tells on which threads it was written last.
struct Telling(Socket, Arc<Mutex<bool>>);

impl Connected for Telling {
    type ConnectInfo = u8;

    fn connect_info(&self) -> u8 {
        7
    }
}

impl AsyncRead for Telling {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Telling {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        *self.1.lock() = on_bulk();
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Answers `/N` with N bytes, and `/held` when it is let go.
struct Server {
    address: SocketAddr,
    channel: Channel,
    written_on_bulk: Arc<Mutex<bool>>,
    holds: Arc<Notify>,
    let_go: Arc<Notify>,
    end: CancellationToken,
    serving: JoinHandle<()>,
}

impl Server {
    async fn start() -> Self {
        crate::bulk::tests::start_once();
        let listener = net::bind("test", "127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr();
        let (written_on_bulk, end) = (Arc::<Mutex<bool>>::default(), CancellationToken::new());
        let (holds, let_go) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (written, signals) = (written_on_bulk.clone(), (holds.clone(), let_go.clone()));
        let service = tower::service_fn(move |request: Request<Body>| {
            let (holds, let_go) = signals.clone();
            async move {
                assert!(!on_bulk(), "calls stay at home");
                assert_eq!(request.extensions().get(), Some(&7_u8));
                let bytes = request.uri().path()[1..].parse().unwrap_or(0);
                if request.uri().path() == "/held" {
                    holds.notify_one();
                    let_go.notified().await;
                }
                Ok(Response::new(Body::new(axum::body::Body::from(vec![0x5a_u8; bytes]))))
            }
        });
        let incoming = listener.incoming().map(move |io| io.map(|io| Telling(io, written.clone())));
        let serving = tokio::spawn(serve(incoming, service, 8, end.clone().cancelled_owned()));
        let endpoint = net::endpoint(&address.to_string()).unwrap();
        let channel = net::connect(&endpoint.keep_alive_timeout(LIMIT)).await.unwrap();
        Self { address, channel, written_on_bulk, holds, let_go, end, serving }
    }

    /// Asks for answers of one size until the connection is written by those threads.
    async fn until_on_bulk(&self, wanted: bool, bytes: usize) {
        let asking = async {
            loop {
                assert!(get(self.channel.clone(), format!("/{bytes}")).await == vec![0x5a; bytes]);
                if *self.written_on_bulk.lock() == wanted {
                    return;
                }
            }
        };
        timeout(LIMIT, asking).await.unwrap();
    }
}

async fn get(channel: Channel, path: String) -> bytes::Bytes {
    let answer = channel.oneshot(Request::post(path).body(Body::empty()).unwrap()).await.unwrap();
    axum::body::to_bytes(axum::body::Body::new(answer.into_body()), usize::MAX).await.unwrap()
}

#[tokio::test]
async fn a_connection_is_on_the_bulk_threads_while_it_carries_much() {
    let server = Server::start().await;
    for _ in 0..200 {
        get(server.channel.clone(), "/30000".into()).await;
        assert!(!*server.written_on_bulk.lock(), "small answers never add up");
    }
    for _ in 0..2 {
        server.until_on_bulk(true, bulk::MOVE_BYTES).await;
        server.until_on_bulk(false, 10).await;
    }
}

#[tokio::test]
async fn the_end_closes_the_port_and_waits_for_calls_also_of_a_connection_that_has_moved() {
    let server = Server::start().await;
    let held = tokio::spawn(get(server.channel.clone(), "/held".into()));
    server.holds.notified().await;
    server.until_on_bulk(true, bulk::MOVE_BYTES).await;
    server.end.cancel();
    let closed = async { while TcpStream::connect(server.address).await.is_ok() {} };
    timeout(LIMIT, closed).await.unwrap();
    assert!(!server.serving.is_finished());
    server.let_go.notify_one();
    assert!(held.await.unwrap().is_empty());
    timeout(LIMIT, server.serving).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_never_finishes_its_preface_is_sent_away() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (mut peer, accepted) = tokio::io::duplex(1 << 10);
    let incoming = futures::stream::iter([Ok(accepted)]).chain(futures::stream::pending());
    tokio::spawn(serve(incoming, tonic::service::Routes::default(), 8, std::future::pending()));
    peer.write_all(b"PRI * HTTP").await.unwrap();
    timeout(LIMIT, peer.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
}

/// Returns how long, on the paused clock, a server keeps a peer that completes its handshake and then answers no ping.
async fn silent_peer_is_kept(for_clients: bool) -> Duration {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    const EMPTY_SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    let (mut peer, accepted) = tokio::io::duplex(1 << 10);
    let routes = tonic::service::Routes::default();
    if for_clients {
        tokio::spawn(serve_client(accepted, routes, 8, CancellationToken::new()));
    } else {
        let incoming = futures::stream::iter([Ok(accepted)]).chain(futures::stream::pending());
        tokio::spawn(serve(incoming, routes, 8, std::future::pending()));
    }
    let start = tokio::time::Instant::now();
    peer.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", EMPTY_SETTINGS].concat()).await.unwrap();
    timeout(LIMIT + defaults::CLIENT_PING_TIMEOUT, peer.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_is_disconnected_when_its_ping_times_out() {
    assert_eq!(silent_peer_is_kept(false).await.as_secs(), 80);
    assert_eq!(silent_peer_is_kept(true).await.as_secs(), 320);
}
