//! Tells the user why the first connection is taking long. The client keeps retrying until `--timeout`, so a command
//! still survives a failover or a cluster that is starting.

use std::{convert::Infallible, time::Duration};

use futures::future::join_all;
use tidemill_client::ClientConfig;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::{output, progress::span};

/// What to do when no server responds.
pub(super) const HELP: &str =
    "start a cluster with `tidemill up`, or give its address with --server or TIDEMILL_SERVER";

/// A connection that succeeds within this time needs no message.
pub(super) const QUIET: Duration = Duration::from_millis(500);
/// Time limit of the TCP probe.
const PROBE: Duration = Duration::from_secs(1);
/// Extra patience for a server that accepts connections.
const SLOW: Duration = Duration::from_secs(5);

/// Prints one warning, and never returns: the caller drops it once connected.
pub(super) async fn report(config: &ClientConfig) -> Infallible {
    sleep(QUIET).await;
    let failures: Option<Vec<String>> =
        join_all(config.servers.iter().map(|server| failure(config.reached(server))))
            .await
            .into_iter()
            .collect();
    let limit = span(config.timeout);
    if let Some(failures) = failures {
        output::note(&format!(
            "warning: cannot connect to {}; retrying for up to {limit}",
            failures.join(", ")
        ));
        output::note(&format!("help: {HELP}"));
    } else {
        sleep(SLOW).await;
        output::note(&format!(
            "warning: no broker is ready at {}; retrying for up to {limit}",
            config.servers.join(", ")
        ));
    }
    std::future::pending().await
}

pub(super) fn without_scheme(server: &str) -> &str {
    server.split_once("://").map_or(server, |(_, address)| address).trim_end_matches('/')
}

/// The address and why it accepts no connection, or `None` if it does.
async fn failure(server: &str) -> Option<String> {
    let address = without_scheme(server);
    let why = match timeout(PROBE, TcpStream::connect(address)).await {
        Ok(Ok(_)) => return None,
        Ok(Err(e)) if e.raw_os_error().is_some() => e.kind().to_string(),
        Ok(Err(_)) => "the host name cannot be resolved".to_owned(),
        Err(_) => "no response".to_owned(),
    };
    Some(format!("{address} ({why})"))
}
