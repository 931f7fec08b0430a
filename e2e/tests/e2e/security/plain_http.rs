//! TLS, credentials, grants, quotas and audit lines of plain HTTP on the gRPC port.

use std::{
    future::poll_fn,
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use axum::http::Request;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject},
};
use tidemill_e2e::security::SecureCluster;
use tidemill_proto::v1;
use tonic::{body::Body, codegen::Service};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);
const WRITE: &str = "POST /v1/topics/t/records";
const READ: &str = "GET /v1/topics/t/records";

fn connect(secure: &SecureCluster) -> Result<TcpStream> {
    let stream = TcpStream::connect(secure.cluster.address())?;
    stream.set_read_timeout(Some(LIMIT))?;
    Ok(stream)
}

/// A connection whose handshake offers only HTTP/1.1.
fn connect_tls(secure: &SecureCluster) -> Result<impl Read + Write + use<>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(secure.ca_file())?)?;
    let mut config =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let connection = ClientConnection::new(Arc::new(config), secure.cluster.address().ip().into())?;
    Ok(StreamOwned::new(connection, connect(secure)?))
}

/// Sends a request. The broker closes the connection after the response.
fn send(stream: &mut impl Write, line: &str, token: &str, body: &str) -> Result<()> {
    let authorization =
        if token.is_empty() { String::new() } else { format!("authorization: Bearer {token}\r\n") };
    let head = format!(
        "host: broker.example\r\nconnection: close\r\ncontent-type: application/json\r\n{authorization}"
    );
    let request = format!("{line} HTTP/1.1\r\n{head}content-length: {}\r\n\r\n{body}", body.len());
    Ok(stream.write_all(request.as_bytes())?)
}

fn exchange(mut stream: impl Read + Write, line: &str, token: &str, body: &str) -> Result<String> {
    send(&mut stream, line, token, body)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

#[track_caller]
fn assert_response(response: &str, status: u16, text: &str) {
    assert!(response.starts_with(&format!("HTTP/1.1 {status} ")) && response.contains(text), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_requests_follow_the_rules_of_grpc() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let call = |line: &str, token: &str, body: &str| exchange(connect_tls(&secure)?, line, token, body);
    let create = "POST /tidemill.v1.Admin/CreateTopic";
    assert_response(&call(create, &secure.admin, r#"{"name":"t","partitions":1}"#)?, 200, r#""name":"t""#);
    let writer = secure.user("writer", &["write:topic:t"]).await?;
    let reader = secure.user("reader", &["read:topic:t"]).await?;

    assert_response(&exchange(connect(&secure)?, WRITE, &writer, "v")?, 401, "requires TLS");
    assert_response(&call(WRITE, "", "v")?, 401, "www-authenticate: Bearer");
    assert_response(&call(READ, "tm_wrong", "")?, 401, "UNAUTHENTICATED");
    // The body of a stranger is not parsed.
    assert_response(&call(create, "", "{")?, 401, "requires a token");
    assert_response(&call(WRITE, &reader, "v")?, 403, "write:topic:t");
    assert_response(&call(READ, &writer, "")?, 403, "read:topic:t");
    assert_response(&call(WRITE, &writer, "v")?, 200, r#""offset":"0""#);

    let request = Request::post("/v1/topics/t/records")
        .header("authorization", format!("Bearer {writer}"))
        .body(Body::new("over HTTP/2".to_owned()))?;
    let mut channel = secure.channel().await?;
    poll_fn(|cx| channel.poll_ready(cx)).await?;
    assert_eq!(channel.call(request).await?.status(), 200);

    // A stream ends when its token is replaced.
    let mut stream = connect_tls(&secure)?;
    send(&mut stream, READ, &reader, "")?;
    let mut events = Vec::new();
    while !String::from_utf8_lossy(&events).contains("over HTTP/2") {
        let mut buffer = [0; 1_024];
        let read = stream.read(&mut buffer)?;
        ensure!(read > 0, "the stream ended: {}", String::from_utf8_lossy(&events));
        events.extend_from_slice(&buffer[..read]);
    }
    secure.user("reader", &["read:topic:t"]).await?;
    let mut rest = String::new();
    stream.read_to_string(&mut rest)?;
    assert!(rest.contains("event: failure") && rest.contains("AUTHENTICATION_EXPIRED"), "{rest}");

    // Malformed bodies use up a quota too.
    let quotas = Some(v1::UserQuotas { bytes_in_per_second: 1_000, ..Default::default() });
    let limited =
        secure.apply_user(v1::User { name: "limited".to_owned(), quotas, ..Default::default() }).await?;
    let began = Instant::now();
    let refused = loop {
        let response = call("POST /tidemill.v1.Messages/Publish", &limited.token, &"x".repeat(100_000))?;
        if !response.contains("invalid JSON") || began.elapsed() > LIMIT {
            break response;
        }
    };
    assert_response(&refused, 429, "QUOTA_EXCEEDED");
    assert_response(&refused, 429, "retry-after: ");

    secure.cluster.await_line(&["audit", "allowed", "admin", "Admin/CreateTopic"])?;
    secure.cluster.await_line(&["audit", "denied", "reader", "Messages/Publish"])?;
    secure.cluster.await_line(&["audit", "denied", "writer", "Messages/Consume"])?;
    secure.cluster.await_line(&["audit", "authentication failed", "not valid"])?;
    Ok(())
}
