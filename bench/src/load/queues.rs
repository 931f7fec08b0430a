//! Load on one work queue, through each system's own client.

use std::time::Duration;

use tokio::runtime::Runtime;

use super::native_queues::{self, IN_FLIGHT, MESSAGE_BYTES, Timing};
use crate::{args::Args, outcome::Printed, system::Running};

/// Measures latency at `rate`, or throughput if that is 0. Tidemill must be empty; a peer gets a new queue named `peer_queue`.
pub(crate) fn load(args: &Args, running: &Running, peer_queue: &str, rate: u64) -> anyhow::Result<Printed> {
    let timing = Timing { warmup: args.time(), measured: args.time() };
    if running.has_java_client() {
        peer_load(running, peer_queue, rate, timing)
    } else if rate == 0 {
        Runtime::new()?.block_on(native_queues::throughput(&running.address, timing))
    } else {
        Runtime::new()?.block_on(native_queues::latency(&running.address, rate, timing))
    }
}

fn peer_load(running: &Running, queue: &str, rate: u64, timing: Timing) -> anyhow::Result<Printed> {
    running.call(&format!("{queue} create queue=1 partitions=1"), Duration::ZERO)?.finish(|| false)?;
    let line = format!(
        "{queue} {} queue=1 partitions=1 rate={rate} bytes={MESSAGE_BYTES} inFlightRecords={IN_FLIGHT} warmupMs={} ms={}",
        if rate == 0 { "cycle" } else { "e2e" },
        timing.warmup.as_millis(),
        timing.measured.as_millis()
    );
    running.call(&line, timing.warmup + timing.measured)?.finish(|| false)?.printed()
}
