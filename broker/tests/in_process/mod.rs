//! A real quorum, bookies and brokers in the test's process, on free ports.
//!
//! The tests of the gRPC, AMQP and mirror fronts and of the CLI include this module with `#[path]`. It is too small to be worth a
//! crate, which would also need an exception from the layers.
#![allow(dead_code, unused_imports, reason = "each test binary uses a part of it")]

mod blocking;
mod cluster;
mod node;

use std::time::Duration;

use tidemill_runtime::Metrics;

pub(crate) use blocking::BlockingCluster;
pub(crate) use cluster::Cluster;
pub(crate) use node::Node;

/// What has not happened by then never will.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
pub(crate) const ANY_PORT: &str = "127.0.0.1:0";

pub(crate) async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.unwrap_or_else(|_| panic!("{what}: not in time"))
}

/// The value of the first series whose line is `wanted`.
pub(crate) fn series(metrics: &Metrics, wanted: impl Fn(&str) -> bool) -> Option<String> {
    let text = metrics.encode();
    let line = text.lines().find(|line| !line.starts_with('#') && wanted(line))?;
    line.rsplit(' ').next().map(str::to_owned)
}
