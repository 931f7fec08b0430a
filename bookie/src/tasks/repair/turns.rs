//! Repairs take turns with each other and with writers, because what they copy goes through the same lanes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::Semaphore, time::Instant};

use super::{AT_ONCE, meter::Meter, pace::Pace};
use crate::{config::BookieConfig, write_latency::WriteLatency};

/// The largest piece, in bytes. It fills a commit group.
const LARGEST: usize = 4 << 20;
/// While nobody writes, one piece waits behind the one that a disk is syncing. Beside writers, a piece takes both slots.
const SLOTS_PER_DISK: u32 = 2;
/// Beside writers, repairs rest this long and this often, to learn the latency without them. The load may have changed.
const REST: Duration = Duration::from_secs(1);
const REST_EVERY: Duration = Duration::from_secs(20);
/// Under a rate limit, pieces take about a quarter of a second, but have at least this many bytes.
const LEAST_LIMITED: u32 = 64 << 10;

/// Whose turn it is, for all repairs of a bookie together.
#[derive(Debug)]
pub(super) struct Turns {
    latency: Arc<Mutex<WriteLatency>>,
    copy_rate: Arc<AtomicU64>,
    slots: Semaphore,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    pace: Pace,
    meter: Meter,
    /// The configured limits of everything, and of moves.
    all: Limit,
    moves: Limit,
    /// The end of the current pause or rest.
    not_before: Instant,
    /// When the last rest began, and when the last piece ended.
    rested: Option<Instant>,
    written: Option<Instant>,
}

#[derive(Debug)]
struct Limit {
    /// 0 is no limit.
    bytes_per_second: u64,
    next: Instant,
}

impl Limit {
    /// Returns when these bytes may be written.
    fn reserve(&mut self, bytes: usize) -> Instant {
        let due = self.next.max(Instant::now());
        let micros = (bytes as u64).saturating_mul(1_000_000).checked_div(self.bytes_per_second);
        self.next = due + Duration::from_micros(micros.unwrap_or(0));
        due
    }

    fn piece(&self) -> u32 {
        match self.bytes_per_second {
            0 => u32::MAX,
            rate => u32::try_from(rate / 4).unwrap_or(u32::MAX).max(LEAST_LIMITED),
        }
    }
}

impl State {
    fn limited(&self, bytes: u32, is_move: bool) -> u32 {
        bytes.min(self.all.piece()).min(if is_move { self.moves.piece() } else { u32::MAX })
    }
}

/// Ends a copy for [`WriteLatency`], also if the repair is dropped.
struct Copying<'a>(&'a Mutex<WriteLatency>);

impl Drop for Copying<'_> {
    fn drop(&mut self) {
        self.0.lock().copy_ends(Instant::now());
    }
}

impl Turns {
    /// The measured rate is stored in `copy_rate`.
    pub(super) fn new(
        config: &BookieConfig,
        latency: Arc<Mutex<WriteLatency>>,
        copy_rate: Arc<AtomicU64>,
    ) -> Self {
        let now = Instant::now();
        // All repairs together hold at most half as much as a disk's queue.
        let largest = (config.add_queue_bytes / (2 * AT_ONCE)).min(LARGEST);
        let state = State {
            pace: Pace::new(u32::try_from(largest).unwrap_or(u32::MAX)),
            meter: Meter::default(),
            all: Limit { bytes_per_second: config.repair_bytes_per_second, next: now },
            moves: Limit { bytes_per_second: config.balance_bytes_per_second, next: now },
            not_before: now,
            rested: None,
            written: None,
        };
        let slots = Semaphore::new(config.data_dirs.len().max(1) * SLOTS_PER_DISK as usize);
        Self { latency, copy_rate, slots, state: Mutex::new(state) }
    }

    fn has_writers(&self) -> bool {
        self.latency.lock().has_writers(Instant::now())
    }

    /// The most bytes to read at once. A move only improves the placement of a ledger that has all its replicas.
    pub(super) fn read_bytes(&self, is_move: bool) -> u32 {
        let has_writers = self.has_writers();
        let state = self.state.lock();
        state.limited(state.pace.read_bytes(has_writers), is_move)
    }

    pub(super) fn has_read(&self, took: Duration) {
        self.state.lock().pace.has_read(took);
    }

    /// The most bytes to write at once.
    pub(super) fn piece(&self, is_move: bool) -> u32 {
        let has_writers = self.has_writers();
        let state = self.state.lock();
        state.limited(state.pace.piece(has_writers), is_move)
    }

    /// Writes a piece when its turn has come.
    pub(super) async fn take<T>(&self, bytes: usize, is_move: bool, write: impl Future<Output = T>) -> T {
        let ready = Instant::now();
        if is_move {
            let due = self.state.lock().moves.reserve(bytes);
            wait_until(due).await;
        }
        let due = self.state.lock().all.reserve(bytes);
        wait_until(due).await;
        let has_writers = self.has_writers();
        let _slots = self.slots.acquire_many(if has_writers { SLOTS_PER_DISK } else { 1 }).await;
        if has_writers {
            wait_until(self.next_beside_writers()).await;
        }
        self.latency.lock().copy_begins();
        let (copying, began) = (Copying(&self.latency), Instant::now());
        let written = write.await;
        drop(copying);

        let (now, beside) = (Instant::now(), self.latency.lock().take_observed());
        let (took, usual_p99) = (now.saturating_duration_since(began), self.latency.lock().usual_p99());
        let mut state = self.state.lock();
        let pause = state.pace.has_written(bytes, took, beside);
        tracing::debug!(bytes, ?took, ?pause, ?usual_p99, beside.fast, beside.slow, "copied a piece");
        (state.not_before, state.written) = (state.not_before.max(now + pause), Some(now));
        if !is_move && let Some(rate) = state.meter.record(bytes, ready, now) {
            self.copy_rate.store(rate, Ordering::Relaxed);
        }
        written
    }

    /// Starts a rest if one is due. Returns the end of the pause or rest.
    fn next_beside_writers(&self) -> Instant {
        let (now, is_known) = (Instant::now(), self.latency.lock().usual_p99().is_some());
        let mut state = self.state.lock();
        if is_known && state.written.is_none_or(|at| at + REST <= now) {
            state.rested = Some(now);
        } else if state.rested.is_none_or(|at| at + REST_EVERY <= now) {
            (state.rested, state.not_before) = (Some(now), now + REST);
        }
        state.not_before
    }
}

/// A timer would round even a past time up to the next millisecond.
async fn wait_until(due: Instant) {
    if due > Instant::now() {
        tokio::time::sleep_until(due).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn turns(repair_bytes_per_second: u64) -> Turns {
        let config = BookieConfig { repair_bytes_per_second, ..BookieConfig::default() };
        Turns::new(&config, Arc::new(Mutex::new(WriteLatency::new())), Arc::default())
    }

    /// Ten writes that have each taken this long.
    fn write(turns: &Turns, took: Duration) {
        let now = Instant::now();
        for _ in 0..10 {
            turns.latency.lock().record(now, now + took);
        }
    }

    /// Copies to a disk of 250 MiB/s for a while, beside writes of this latency. Returns the MiB per second.
    async fn copied(turns: &Turns, is_move: bool, latency: Option<Duration>) -> u64 {
        let (end, mut bytes) = (Instant::now() + Duration::from_secs(100), 0);
        while Instant::now() < end {
            let piece = u64::from(turns.piece(is_move));
            let copy = async {
                tokio::time::sleep(Duration::from_millis(4 * piece / MIB)).await;
                if let Some(took) = latency {
                    write(turns, took);
                }
            };
            turns.take(usize::try_from(piece).unwrap(), is_move, copy).await;
            bytes += piece;
        }
        (bytes + 50 * MIB) / (100 * MIB)
    }

    #[tokio::test(start_paused = true)]
    async fn a_repair_slows_down_only_while_writers_suffer() {
        let (turns, ms) = (turns(0), Duration::from_millis);
        assert!(copied(&turns, false, None).await > 230);
        assert!((230..=250).contains(&(turns.copy_rate.load(Ordering::Relaxed) / MIB)));
        tokio::time::sleep(REST).await;
        for _ in 0..10 {
            write(&turns, ms(4));
        }
        for (latency, expected) in [(5, 210..250), (9, 4..40), (5, 210..250)] {
            let rate = copied(&turns, false, Some(ms(latency))).await;
            assert!(expected.contains(&rate), "{rate} MiB/s beside writes of {latency} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn configured_rates_are_limits() {
        for (limit, is_move, expected) in [(8, false, 8), (8, true, 8), (0, true, 32)] {
            assert_eq!(copied(&turns(limit * MIB), is_move, None).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn beside_writers_one_piece_is_written_at_a_time() {
        let (turns, writing) = (turns(0), Cell::new(0));
        write(&turns, Duration::ZERO);
        let copy = || async {
            writing.set(writing.get() + 1);
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(writing.replace(writing.get() - 1), 1);
        };
        tokio::join!(turns.take(1, false, copy()), turns.take(1, false, copy()));
    }
}
