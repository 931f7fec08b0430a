//! How fast segments are sorted. Those with the smallest batches keep up with writes, and others get what clients leave of the rate limit.

use std::{cell::Cell, time::Duration};

use tidemill_storage::Engine;

/// A sort pauses after this many bytes, not after each small read.
const PACE_BYTES: u64 = 256 << 10;
/// Writes and reads slow a sort down to at most one part in this many of the rate limit. It has to end, because it delays the freeing of space.
const MAX_SLOWDOWN: u64 = 4;
/// An urgent sort may exceed the rate limit by this many bytes for each byte written. It reads and writes each byte once, and the
/// rest lets it catch up.
const URGENT_CREDIT: u64 = 3;

pub(super) fn time_for(bytes: u64, rate: u64) -> Duration {
    Duration::from_micros(bytes.saturating_mul(1_000_000) / rate)
}

/// Whether writes left at least the share of the rate limit that a sort takes at its slowest.
pub(super) fn leaves_room_to_sort(written: u64, elapsed: Duration, rate: u64) -> bool {
    time_for(written, rate - rate / MAX_SLOWDOWN) <= elapsed
}

/// Sorts urgent segments, or else others if there is `spare_capacity`. Returns whether there may be more to sort.
///
/// `read_bytes` counts what the bookie has sent to readers. `wait` sleeps for as long as the given bytes take at the rate limit, and
/// returns whether to continue.
pub(super) fn sort(
    engine: &Engine,
    spare_capacity: bool,
    read_bytes: &dyn Fn() -> u64,
    wait: &dyn Fn(u64) -> bool,
) -> bool {
    sort_urgent(engine, wait) || (spare_capacity && sort_others(engine, read_bytes, wait))
}

fn sort_urgent(engine: &Engine, wait: &dyn Fn(u64) -> bool) -> bool {
    // With the padding, because the sort reads that too.
    let written = Cell::new(engine.stats().bytes_written);
    let credit = Cell::new(0_u64);
    let pace = in_steps(wait, |own| {
        let now = engine.stats().bytes_written;
        let earned = credit.get() + URGENT_CREDIT * (now - written.replace(now));
        credit.set(earned.saturating_sub(own));
        own.saturating_sub(earned)
    });
    // A failed sync has stopped the engine and told the supervisor already.
    engine.sort_urgent(&pace).unwrap_or(false)
}

fn sort_others(engine: &Engine, read_bytes: &dyn Fn() -> u64, wait: &dyn Fn(u64) -> bool) -> bool {
    let traffic = || engine.stats().payload_bytes + read_bytes();
    let last = Cell::new(traffic());
    let pace = in_steps(wait, |own| {
        let now = traffic();
        charge(own, now - last.replace(now))
    });
    engine.sort(&pace).unwrap_or(false)
}

/// Adds up the bytes of a sort, and after each step waits for as many as `cost` makes of them.
fn in_steps(wait: &dyn Fn(u64) -> bool, cost: impl Fn(u64) -> u64) -> impl Fn(u64) -> bool {
    let own = Cell::new(0);
    move |bytes| {
        own.set(own.get() + bytes);
        wait(if own.get() >= PACE_BYTES { cost(own.take()) } else { 0 })
    }
}

/// The bytes that a step of a sort has to wait for: its own, and what clients wrote and read meanwhile.
fn charge(own: u64, traffic: u64) -> u64 {
    own + traffic.min(own * (MAX_SLOWDOWN - 1))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use tidemill_runtime::io::SimDisk;
    use tidemill_storage::{AddKind, AddOutcome, Completion, Driver, EngineConfig, FinishBoot};
    use tidemill_types::{ClusterId, Entry, EntryId, Incarnation, LedgerId};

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

    const SEGMENT: u64 = 2 << 20;

    /// Writes ten segments at 20 MiB/s to a bookie that has no spare capacity. Time passes only as the bytes that are written while
    /// the sort waits, so the rates are those of the product. Returns the most segments that were unsorted, with the active one.
    fn write_segments(entry_bytes: usize) -> (Engine, u64) {
        let mut config = EngineConfig::new(vec!["/lane".into()]);
        config.segment_bytes = SEGMENT;
        config.group_bytes = 256 << 10;
        config.max_entry_bytes = 64 << 10;
        // The equal bodies would pack to almost nothing.
        config.pack_entries = false;
        config.driver = Driver::Inline { wake: Arc::new(|| {}) };
        config.clock = tidemill_runtime::ManualClock::new(0);
        let mut scanned = Engine::open_scan(Arc::new(SimDisk::new(1, 1 << 32)), config).unwrap();
        scanned.write_pending(ClusterId(uuid::Uuid::from_u128(1)), Incarnation(1)).unwrap();
        let engine = scanned.finish(FinishBoot { limbo: false, mark: Some(LedgerId(0)) }).unwrap();
        let (count, most, body) = (Cell::new(0_i64), Cell::new(0), [Bytes::from(vec![7; entry_bytes])]);
        let write = |bytes: u64| {
            let mut queued = 0;
            while queued < bytes {
                let n = count.replace(count.get() + 1);
                let ledger = LedgerId(1 + n.unsigned_abs() % 20);
                let entry = Entry::encode(ledger, EntryId(n / 20), EntryId::NONE, 0, b"", &body).unwrap();
                queued += entry.bytes().len() as u64;
                let done = Completion::new(|outcome| assert_eq!(outcome, AddOutcome::Ok));
                engine.add(entry.bytes().clone(), AddKind::Normal, done);
            }
            engine.step();
            most.set(most.get().max(engine.unsorted_segments() + 1));
        };
        let wait = |bytes: u64| {
            write(bytes * (20 << 20) / RATE);
            true
        };
        while engine.stats().sealed_segments < 10 {
            if !sort(&engine, false, &|| 0, &wait) {
                write(64 << 10);
            }
        }
        (engine, most.get())
    }

    #[test]
    fn single_records_are_sorted_as_fast_as_they_are_written() {
        assert_eq!(write_segments(400).1, 3);
        assert_eq!(write_segments(16 << 10).1, 11, "larger batches wait for spare capacity");
    }

    #[test]
    fn a_sort_of_large_batches_yields_to_a_replay() {
        let waited_for = |read_per_step: u64| {
            let ((engine, _), read, waited) = (write_segments(16 << 10), Cell::new(0), Cell::new(0));
            let wait = |bytes: u64| {
                waited.update(|sum| sum + bytes);
                true
            };
            sort(&engine, true, &|| read.replace(read.get() + read_per_step), &wait);
            waited.get()
        };
        let alone = waited_for(0);
        assert!(alone >= SEGMENT, "{alone}");
        assert_eq!(waited_for(1 << 30), MAX_SLOWDOWN * alone);
    }
}
