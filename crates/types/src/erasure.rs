//! The time within which deleted records are erased, and how the stages share it.
//!
//! ```text
//! deleted   the owner rewrites   the old ledger is gone   bookies rewrite, objects are deleted   erased
//!    |------ wait ------|- work -|-- collection --|------ wait ------|----------- work -----------|
//!    0                 1/4      3/8              1/2                3/4                           1
//! ```
//!
//! A stage waits so that one rewrite erases many deletions. After a restart, it takes the earliest time of deletion that is possible.

use std::{ops::RangeInclusive, time::Duration};

/// The longest time from the deletion of a record until no bookie and no object has its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErasureTime(Duration);

impl ErasureTime {
    /// The default of `erasure-time-ms`: the shortest of 7, 14 and 30 days that adds under 10% to the writes of the storage
    /// engine's simulated month.
    pub const DEFAULT_MS: u64 = 30 * 86_400_000;

    /// The values of `erasure-time-ms` other than 0. In a shorter time, the stages cannot do their work.
    pub const RANGE_MS: RangeInclusive<u64> = 30_000..=36_600 * 86_400_000;

    /// `None` for 0, which turns erasure off.
    #[must_use]
    pub fn from_ms(ms: u64) -> Option<Self> {
        (ms > 0).then(|| Self(Duration::from_millis(ms)))
    }

    /// Validates a value of `erasure-time-ms`.
    ///
    /// # Errors
    /// What is allowed.
    pub fn check_ms(ms: u64) -> Result<(), &'static str> {
        if ms == 0 || Self::RANGE_MS.contains(&ms) {
            Ok(())
        } else {
            Err("expected 30s to 36600d, or 0 for none")
        }
    }

    /// How long a stage leaves dead bytes alone.
    #[must_use]
    pub fn wait(self) -> Duration {
        self.0 / 4
    }

    /// How long an owner leaves them alone if retention then removes their ledger, which needs no work.
    #[must_use]
    pub fn wait_for_retention(self) -> Duration {
        self.0 * 3 / 8
    }

    /// Whether a broker or a bookie that has kept dead bytes for `age` has used more than its half of the time.
    #[must_use]
    pub fn is_overdue(self, age: Duration) -> bool {
        age > self.0 / 2
    }

    /// The longest interval of a task that looks for dead bytes or hands them on.
    #[must_use]
    pub fn interval(self) -> Duration {
        self.0 / 32
    }

    /// `interval`, or less if the erasure time needs that.
    #[must_use]
    pub fn limit(time: Option<Self>, interval: Duration) -> Duration {
        time.map_or(interval, |time| interval.min(time.interval()))
    }
}
