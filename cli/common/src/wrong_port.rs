//! Recognises an address in `--server` that serves another protocol, where retrying until `--timeout` cannot help.

use std::io;

use futures::future::join_all;
use tidemill_client::ClientConfig;
use tidemill_runtime::net::Dialer;
use tidemill_types::ErrorCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    error::{CliError, Exit},
    global::Global,
    reachability::{QUIET, without_scheme},
};

/// What to do about an address that is not a broker's gRPC port.
pub(super) const HELP: &str =
    "give a broker's gRPC address (port 7450 by default) with --server or TIDEMILL_SERVER";

/// Kafka's `ApiVersions` request, version 0, with the correlation id `tdml`. It needs no login. AMQP and HTTP servers reject it
/// in their own protocols.
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0tdml\xff\xff";
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Bytes of a response that tell the protocols apart.
const RESPONSE_BYTES: u64 = 8;

/// Returns only if every server speaks another protocol. The caller drops it once connected.
pub(super) async fn detect(global: &Global, config: &ClientConfig) -> CliError {
    tokio::time::sleep(QUIET).await;
    let Some(dialer) = crate::security::dialer(global) else { return std::future::pending().await };
    let probes =
        config.servers.iter().map(|server| describe(&dialer, without_scheme(config.reached(server))));
    let found: Option<Vec<String>> = join_all(probes).await.into_iter().collect();
    let Some(found) = found else { return std::future::pending().await };
    let why = format!("{}, but this command uses gRPC", found.join(", "));
    // Scripts know this exit code for a server at which no broker responds.
    CliError::new("connect", why, ErrorCode::Unsupported).help(HELP).exit(Exit::TimedOut)
}

async fn describe(dialer: &Dialer, address: &str) -> Option<String> {
    Some(format!("{address} is {}", other_port(dialer, address).await?))
}

/// What kind of port this is, or `None` if it may serve gRPC.
async fn other_port(dialer: &Dialer, address: &str) -> Option<&'static str> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok()?;
    match response(dialer, host, port, API_VERSIONS).await.ok()?.as_slice() {
        [_, _, _, _, b't', b'd', b'm', b'l'] => Some("a Kafka port"),
        [b'A', b'M', b'Q', b'P', ..] => Some("an AMQP port"),
        // A proxy may serve HTTP/2 as well. With TLS it does so only after ALPN, which this probe does not offer.
        [b'H', b'T', b'T', b'P', ..] if !dialer.is_encrypted() => {
            let second = response(dialer, host, port, HTTP2_PREFACE).await.ok()?;
            (second.is_empty() || second.starts_with(b"HTTP/1.")).then_some("an HTTP/1 port")
        }
        _ => None,
    }
}

/// The first bytes with which a new connection responds to `request`.
async fn response(dialer: &Dialer, host: &str, port: u16, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = dialer.stream(host, port).await?;
    stream.write_all(request).await?;
    stream.flush().await?;
    let mut bytes = Vec::new();
    stream.take(RESPONSE_BYTES).read_to_end(&mut bytes).await?;
    Ok(bytes)
}
