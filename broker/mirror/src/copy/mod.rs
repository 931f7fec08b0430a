//! Copies the records of the partitions that this broker owns.
//!
//! ```text
//! copier ── lanes ──> round ── requests ──> source
//!    │                  └──> follower (decides) ──> partition ──> log
//!    └──> routes ──> source
//! ```

mod backlog;
mod batches;
mod copier;
mod follower;
mod growths;
mod identity;
mod lag;
mod lanes;
mod partition;
mod rate;
mod requests;
mod round;
mod routes;

use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_core::{Broker, Mirrors, Node, api::MirrorWork};
use tokio::{sync::watch, time::Instant};

use self::rate::Rate;
use crate::{
    Timing,
    client::{Pool, Source},
    metrics::FetchMetrics,
};

/// What the rounds of one mirror share.
struct Context {
    node: Arc<Node>,
    mirrors: Arc<Mirrors>,
    pool: Pool,
    /// The id of the source cluster.
    cluster: String,
    rate: Mutex<Rate>,
    metrics: FetchMetrics,
    timing: Timing,
}

/// Copies the partitions in `work` from the cluster with the id `cluster`, until the future is dropped.
pub(crate) fn run(
    broker: &Broker,
    source: Arc<Source>,
    cluster: String,
    work: watch::Receiver<MirrorWork>,
    metrics: FetchMetrics,
    timing: Timing,
) -> BoxFuture<'static, ()> {
    let context = Context {
        node: broker.node().clone(),
        mirrors: broker.mirrors().clone(),
        pool: Pool::new(source, Some(cluster.clone())),
        cluster,
        rate: Mutex::new(Rate::new(None, Instant::now())),
        metrics,
        timing,
    };
    Box::pin(copier::run(Arc::new(context), work))
}
