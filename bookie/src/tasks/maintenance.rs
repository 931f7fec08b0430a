//! Removes dead segments, rewrites those with little left in them and sorts scattered ones (R21), slowly enough to leave the disk to adds.

use std::{cell::Cell, sync::Arc, time::Duration};

use tidemill_runtime::work;
use tidemill_storage::Engine;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    shared::{Core, Serving},
    space,
};

/// Between two looks.
const EVERY: Duration = Duration::from_secs(10);
/// The same on a full disk, where essential adds soon need the space of the segments that they have filled.
const EVERY_WHEN_FULL: Duration = Duration::from_secs(1);
/// The throttle sleeps in pieces of this length, so that a stop is seen.
const NAP: Duration = Duration::from_millis(50);
/// The pause after a sort, before the next.
const BETWEEN_SORTS: Duration = Duration::from_millis(100);
/// A sort pauses after this many bytes, not after each small read.
const PACE_BYTES: u64 = 256 << 10;
/// Writes slow a sort down to at most one part in this many of the rate limit. It has to end, because it delays the freeing of space.
const MAX_SLOWDOWN: u64 = 4;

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
        }
        let now = sample();
        let may_sort = leaves_room_to_sort(now.1 - last.1, now.0 - last.0, rate);
        last = now;
        let (engine, token) = (serving.engine.clone(), stop.clone());
        let done = work::blocking(move || {
            (free_space(&engine, rate, &token), may_sort && sort(&engine, rate, &token))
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

fn time_for(bytes: u64, rate: u64) -> Duration {
    Duration::from_micros(bytes.saturating_mul(1_000_000) / rate)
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

/// Rounds until there is nothing left to do. A failed sync has stopped the engine and told the supervisor already.
fn free_space(engine: &Engine, rate: u64, stop: &CancellationToken) -> usize {
    let mut done = 0;
    while !stop.is_cancelled() {
        match engine.maintain(&|bytes| throttle(bytes, rate, stop)) {
            Ok(true) => done += 1,
            Ok(false) | Err(_) => break,
        }
    }
    done
}

/// Whether writes left at least the share of the rate limit that a sort takes at its slowest.
fn leaves_room_to_sort(written: u64, elapsed: Duration, rate: u64) -> bool {
    time_for(written, rate - rate / MAX_SLOWDOWN) <= elapsed
}

/// The bytes that a step of a sort has to wait for: its own, and what was written meanwhile.
fn charge(own: u64, written: u64) -> u64 {
    own + written.min(own * (MAX_SLOWDOWN - 1))
}

/// Sorts with the part of the rate limit that writes leave. Returns whether there may be more to sort.
fn sort(engine: &Engine, rate: u64, stop: &CancellationToken) -> bool {
    let (own, payload) = (Cell::new(0), Cell::new(engine.stats().payload_bytes));
    let pace = |bytes: u64| {
        own.set(own.get() + bytes);
        if own.get() >= PACE_BYTES {
            let now = engine.stats().payload_bytes;
            throttle(charge(own.take(), now - payload.replace(now)), rate, stop);
        }
        !stop.is_cancelled()
    };
    // A failed sync has stopped the engine and told the supervisor already.
    engine.sort(&pace).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u64 = 32 << 20;

    #[test]
    fn no_sort_starts_under_heavy_writes() {
        let second = Duration::from_secs(1);
        assert!(leaves_room_to_sort(0, Duration::ZERO, RATE));
        assert!(leaves_room_to_sort(24 << 20, second, RATE));
        assert!(!leaves_room_to_sort(25 << 20, second, RATE));
    }

    #[test]
    fn a_sort_gets_what_writes_leave_and_at_least_a_quarter() {
        let sort_rate = |write_rate: f64| {
            let mut pause = Duration::ZERO;
            for _ in 0..100 {
                #[expect(
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    reason = "small and positive"
                )]
                let written = (pause.as_secs_f64() * write_rate * f64::from(1 << 20)) as u64;
                pause = time_for(charge(1 << 20, written), RATE);
            }
            (1.0 / pause.as_secs_f64()).round()
        };
        assert_eq!([0.0, 10.0, 20.0, 500.0].map(sort_rate), [32.0, 22.0, 12.0, 8.0]);
    }
}
