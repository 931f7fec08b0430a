//! Probes the network path to a bookie.

use std::time::Duration;

use futures::StreamExt;
use tidemill_types::BookieId;
use tokio::time::{Instant, timeout_at};

use super::shared::Shared;
use crate::core::path::Path;

/// Sends echo requests of these sizes one after the other, for at most `timeout` in all.
pub(super) async fn run(
    shared: &Shared,
    bookie: BookieId,
    sizes: &'static [usize],
    timeout: Duration,
) -> Path {
    let Some(target) = shared.target(bookie) else { return Path::Silent };
    let start = Instant::now();
    let mut responses = shared.transport.echo(target, sizes);
    let mut echoes = Vec::new();
    while let Ok(Some(())) = timeout_at(start + timeout, responses.next()).await {
        echoes.push(start.elapsed());
    }
    Path::of(&echoes, sizes.len())
}
