//! The HTTP port of a role: `/metrics`, `/livez`, `/readyz`, `/`.

use std::net::SocketAddr;

use axum::{Router, extract::State, http::StatusCode, http::header, response::IntoResponse, routing::get};
use axum::{extract::connect_info::Connected, serve::IncomingStream};
use futures::StreamExt;

use crate::{
    health::Health,
    net::{self, ConnectionInfo, tls::Protocol},
    shutdown::Supervisor,
    telemetry::Metrics,
};

/// Delay after a failed accept, which usually means that the process is out of file descriptors.
const ACCEPT_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

#[derive(Clone)]
struct Pages {
    health: Health,
    metrics: Metrics,
    title: String,
}

/// Serves until the supervisor stops. Returns the bound address.
///
/// # Errors
/// The address cannot be bound.
pub async fn serve(
    sup: &Supervisor,
    listen: SocketAddr,
    title: &str,
    health: Health,
    metrics: Metrics,
) -> Result<SocketAddr, net::BindError> {
    serve_with(sup, listen, title, health, metrics, Router::new()).await
}

/// Like [`serve`], with further routes.
///
/// # Errors
/// The address cannot be bound.
pub async fn serve_with(
    sup: &Supervisor,
    listen: SocketAddr,
    title: &str,
    health: Health,
    metrics: Metrics,
    routes: Router,
) -> Result<SocketAddr, net::BindError> {
    let listener = net::bind("http", listen).await?.with_tls(Protocol::Monitoring);
    let addr = listener.local_addr();
    let app = Router::new()
        .route("/", get(index))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/metrics", get(scrape))
        .with_state(Pages { health, metrics, title: title.to_owned() })
        .merge(routes)
        .into_make_service_with_connect_info::<ConnectionInfo>();
    let listener = Port { incoming: listener.incoming(), addr };
    let token = sup.token().clone();
    sup.spawn("http", async move {
        let done = axum::serve(listener, app).with_graceful_shutdown(async move { token.cancelled().await });
        if let Err(e) = done.await {
            tracing::warn!(error = %e, "the HTTP server stopped");
        }
    });
    Ok(addr)
}

struct Port {
    incoming: net::Incoming,
    addr: SocketAddr,
}

impl axum::serve::Listener for Port {
    type Io = net::Socket;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (net::Socket, SocketAddr) {
        loop {
            match self.incoming.next().await {
                // Handlers get the peer's address from `ConnectionInfo`.
                Some(Ok(socket)) => return (socket, self.addr),
                Some(Err(error)) => tracing::warn!(%error, "cannot accept an HTTP connection"),
                None => std::future::pending().await,
            }
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Ok(self.addr)
    }
}

impl Connected<IncomingStream<'_, Port>> for ConnectionInfo {
    fn connect_info(stream: IncomingStream<'_, Port>) -> Self {
        stream.io().info()
    }
}

async fn index(State(p): State<Pages>) -> String {
    format!("{}\n/metrics /livez /readyz\n", p.title)
}

async fn livez(State(p): State<Pages>) -> impl IntoResponse {
    match p.health.death() {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("dead: {why}\n")),
    }
}

async fn readyz(State(p): State<Pages>) -> impl IntoResponse {
    if p.health.is_ready() {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    let mut text = String::new();
    if let Some(why) = p.health.death() {
        text.push_str(&format!("dead: {why}\n"));
    }
    for (what, why) in p.health.waiting() {
        text.push_str(&format!("waiting for {what}: {why}\n"));
    }
    (StatusCode::SERVICE_UNAVAILABLE, text)
}

async fn scrape(State(p): State<Pages>) -> impl IntoResponse {
    (
        [(header::CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")],
        p.metrics.encode(),
    )
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn get_page(addr: SocketAddr, path: &str) -> String {
        let mut s = tokio::net::TcpStream::connect(addr).await.unwrap();
        s.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut out = String::new();
        s.read_to_string(&mut out).await.unwrap();
        out
    }

    #[tokio::test]
    async fn pages_tell_the_truth() {
        let health = Health::new();
        let sup = Supervisor::new(health.clone());
        health.waits_for("quorum", "no leader yet");
        let addr =
            serve(&sup, "127.0.0.1:0".parse().unwrap(), "t", health.clone(), Metrics::new()).await.unwrap();
        assert!(get_page(addr, "/readyz").await.contains("waiting for quorum: no leader yet"));
        assert!(get_page(addr, "/livez").await.starts_with("HTTP/1.1 200"));
        health.has("quorum");
        assert!(get_page(addr, "/readyz").await.starts_with("HTTP/1.1 200"));
        assert!(get_page(addr, "/metrics").await.contains("# EOF"));
        health.die("disk");
        assert!(get_page(addr, "/livez").await.contains("dead: disk"));
        sup.stop().await;
    }
}
