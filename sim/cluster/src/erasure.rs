//! The erasure scenario: ledgers are rewritten without their deleted records, and a long chain is merged, during the usual faults.

use std::time::Duration;

use rand::{SeedableRng, rngs::StdRng};
use tidemill_types::erasure::ErasureTime;

use crate::{
    bucket,
    plan::Plan,
    schedule::{self, FAULTS_FOR},
};

/// The time in which a chain gets almost long enough to be merged.
const BEFORE_MERGES: Duration = Duration::from_secs(120);
/// The first deletions are due for erasure after this time.
const BEFORE_ERASURES: Duration = Duration::from_secs(8);

/// The value of `erasure-time-ms`.
pub(crate) fn time_ms(is_on: bool) -> u64 {
    if is_on { *ErasureTime::RANGE_MS.start() } else { 0 }
}

impl Plan {
    /// The erasure scenario of a seed. Even seeds offload. Odd ones run until a chain is merged.
    #[must_use]
    pub fn erasure(seed: u64, faults: bool) -> Self {
        let offload = seed.is_multiple_of(2);
        let calm = if offload { BEFORE_ERASURES } else { BEFORE_MERGES };
        let mut plan = Self {
            bookies: 4,
            brokers: 2,
            partitions: 1,
            producers: 1,
            pause: Duration::from_millis(250),
            roll: Duration::from_secs(1),
            members: 0,
            keys: 10,
            // Only truncations delete.
            kept_bytes: 1 << 24,
            operators: false,
            offload,
            erasure: true,
            heal_at: FAULTS_FOR,
            ..Self::new(seed, false)
        };
        if faults {
            plan.faults = schedule::faults(&plan, StdRng::seed_from_u64(seed ^ 0x6572_6173));
            if offload {
                plan.faults.extend(bucket::faults(seed));
            }
            plan.faults.sort_by_key(|(at, _)| *at);
        }
        plan.faults.iter_mut().for_each(|(at, _)| *at += calm);
        plan.heal_at += calm;
        plan
    }
}
