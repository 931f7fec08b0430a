//! Removes dead segments, rewrites those with little left in them and sorts scattered ones (R21), slowly enough to leave the disk to adds.

use std::{sync::Arc, time::Duration};

use tidemill_runtime::{defaults, work};
use tidemill_storage::{Engine, SpaceState};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::sorting::{leaves_room_to_sort, sort, time_for};
use crate::{
    shared::{Core, Serving},
    space,
};

/// Between two looks.
const EVERY: Duration = Duration::from_secs(10);
/// The same on a full disk, where essential adds soon need the space of the segments that they have filled.
const EVERY_WHEN_FULL: Duration = Duration::from_secs(1);
/// The default rate limit protects producers. While a full disk stops them, it is this many times higher.
const SPEEDUP_WHEN_FULL: u64 = 8;
/// The throttle sleeps in pieces of this length, so that a stop is seen.
const NAP: Duration = Duration::from_millis(50);
/// The pause after a sort, before the next.
const BETWEEN_SORTS: Duration = Duration::from_millis(100);

/// Runs until the bookie stops. A rewrite that frees space is then finished without the rate limit, and a sort is abandoned.
pub(crate) async fn run(core: Arc<Core>, serving: Arc<Serving>) {
    let stop = core.sup.token().clone();
    let rate = core.config.rewrite_bytes_per_second;
    let sample = || (Instant::now(), serving.engine.stats().payload_bytes);
    let mut last = sample();
    let mut sorted = false;
    loop {
        let every = if space::is_read_only(&serving.engine.info()) { EVERY_WHEN_FULL } else { EVERY };
        let pause = if sorted { BETWEEN_SORTS } else { every };
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(pause.min(core.config.gc_pass())) => {}
            () = core.sealed.notified() => {}
        }
        let now = sample();
        let may_sort = leaves_room_to_sort(now.1 - last.1, now.0 - last.0, rate);
        last = now;
        let (engine, token, read_bytes) =
            (serving.engine.clone(), stop.clone(), core.counters.read_bytes.clone());
        let done = work::blocking(move || {
            let wait = |bytes| {
                throttle(bytes, rate, &token);
                !token.is_cancelled()
            };
            (free_space(&engine, rate, &token), sort(&engine, may_sort, &|| read_bytes.get(), &wait))
        });
        let segments;
        (segments, sorted) = done.await.unwrap_or_else(|error| {
            tracing::error!(%error, "segment maintenance failed");
            (0, false)
        });
        if segments > 0 {
            tracing::info!(segments, "segments were removed or rewritten");
        }
        if sorted {
            tracing::info!("sorted a segment by ledger");
        }
    }
}

/// Sleeps for as long as these bytes take at this rate, or until the bookie stops.
fn throttle(bytes: u64, rate: u64, stop: &CancellationToken) {
    let mut left = time_for(bytes, rate);
    while !left.is_zero() && !stop.is_cancelled() {
        let nap = left.min(NAP);
        if !work::pause(nap) {
            return;
        }
        left -= nap;
    }
}

/// A rate that the user has chosen always holds.
fn cleaning_rate(engine: &Engine, rate: u64) -> u64 {
    let is_full = || engine.info().lanes.iter().any(|lane| lane.space != SpaceState::ReadWrite);
    if rate == defaults::REWRITE_BYTES_PER_SECOND && is_full() { rate * SPEEDUP_WHEN_FULL } else { rate }
}

/// Rounds until there is nothing left to do. A failed sync has stopped the engine and told the supervisor already.
fn free_space(engine: &Engine, rate: u64, stop: &CancellationToken) -> usize {
    let mut done = 0;
    while !stop.is_cancelled() {
        match engine.maintain(&|bytes| throttle(bytes, cleaning_rate(engine, rate), stop)) {
            Ok(true) => done += 1,
            Ok(false) | Err(_) => break,
        }
    }
    done
}
