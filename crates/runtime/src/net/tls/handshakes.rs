//! The connections of a listener that have not finished their handshake. Their number and their time are bounded.

use std::{
    collections::VecDeque,
    io,
    net::SocketAddr,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use tokio::{
    net::TcpStream,
    task::{AbortHandle, JoinSet},
    time::timeout,
};

use super::Acceptor;
use crate::net::Socket;

/// Time for the first byte, and then again for the handshake.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Beyond this many, the oldest is dropped, so that silent connections cannot lock others out.
const MAX_PENDING: usize = 4_096;
/// Minimum time between two warnings about failed handshakes.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

pub(in crate::net) struct Handshakes {
    acceptor: Acceptor,
    running: JoinSet<(SocketAddr, io::Result<Socket>)>,
    /// Oldest first.
    order: VecDeque<AbortHandle>,
    warned: Option<Instant>,
}

impl Handshakes {
    pub(in crate::net) fn new(acceptor: Acceptor) -> Self {
        Self { acceptor, running: JoinSet::new(), order: VecDeque::new(), warned: None }
    }

    pub(in crate::net) fn start(&mut self, stream: TcpStream, remote: SocketAddr) {
        if self.order.len() >= MAX_PENDING {
            self.order.retain(|task| !task.is_finished());
        }
        if self.order.len() >= MAX_PENDING
            && let Some(oldest) = self.order.pop_front()
        {
            oldest.abort();
        }
        let acceptor = self.acceptor.clone();
        self.order.push_back(self.running.spawn(async move { (remote, accept(&acceptor, stream).await) }));
    }

    /// The next connection that is ready. It does not wake the caller if none is under way.
    pub(in crate::net) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Socket> {
        while let Some(ended) = ready!(self.running.poll_join_next(cx)) {
            while self.order.pop_front_if(|task| task.is_finished()).is_some() {}
            match ended {
                Ok((_, Ok(socket))) => return Poll::Ready(socket),
                Ok((remote, Err(error))) => self.report(remote, &error),
                Err(error) => tracing::debug!(%error, "dropped a connection before its handshake"),
            }
        }
        Poll::Pending
    }

    fn report(&mut self, remote: SocketAddr, error: &io::Error) {
        // Probes open a connection and close it at once.
        let is_probe = matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset);
        if is_probe || self.warned.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return tracing::debug!(%remote, %error, "refused a connection");
        }
        self.warned = Some(Instant::now());
        tracing::warn!(%remote, %error, "refused a connection");
    }
}

async fn accept(acceptor: &Acceptor, stream: TcpStream) -> io::Result<Socket> {
    let Ok(is_tls) = timeout(TIMEOUT, Acceptor::is_tls(&stream)).await else {
        return acceptor.silent(stream);
    };
    if !is_tls? {
        return acceptor.plaintext(stream).await;
    }
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out");
    timeout(TIMEOUT, Box::pin(acceptor.handshake(stream))).await.map_err(timed_out)?.map_err(explain)
}

/// The client gets only an alert, so the log has to say what to do.
fn explain(error: io::Error) -> io::Error {
    // rustls has no variant for this error of its verifier.
    if !error.to_string().contains("UnsupportedCertVersion") {
        return error;
    }
    let why = "the client's certificate has an outdated X.509 version: reissue it as version 3, for example by signing it with the \
               extension extendedKeyUsage=clientAuth";
    io::Error::new(error.kind(), why)
}
