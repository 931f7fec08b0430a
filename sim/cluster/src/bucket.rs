//! The object store of a run: when it fails, and what it must hold at the end.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_offload::{Faults, MemoryStore};

use crate::{fault::Fault, schedule::FAULTS_FOR};

/// The store that brokers reach as `memory://bucket`. Clones share it.
#[derive(Clone)]
pub struct Bucket(pub(crate) MemoryStore);

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0.location())
    }
}

impl Bucket {
    pub(crate) fn new() -> Self {
        Self(MemoryStore::named("bucket"))
    }

    /// A run that offloaded nothing has not tested offloading.
    pub(crate) fn check_used(&self) -> Result<()> {
        ensure!(!self.0.keys().is_empty(), "no ledger was offloaded");
        Ok(())
    }
}

/// The store's state changes every few seconds. It has its own random numbers, so the other faults of a seed stay the same.
pub(crate) fn faults(seed: u64) -> Vec<(Duration, Fault)> {
    let mut rng = StdRng::seed_from_u64(seed ^ 0x6275_636b_6574);
    let (mut all, mut at) = (Vec::new(), Duration::ZERO);
    while at < FAULTS_FOR {
        let healthy = Faults { latency: Duration::from_millis(20), seed: rng.random(), ..Faults::default() };
        let faults = match rng.random_range(0..8) {
            0 => Faults { down: true, ..healthy },
            1 => Faults { latency: Duration::from_millis(rng.random_range(200..2_000)), ..healthy },
            2 => Faults { fail_permille: 300, ..healthy },
            3 => Faults { lose_response_permille: 500, ..healthy },
            4 => Faults { corrupt_permille: 200, truncate_permille: 200, ..healthy },
            _ => healthy,
        };
        all.push((at, Fault::Bucket(faults)));
        at += Duration::from_millis(rng.random_range(1_000..4_000));
    }
    all
}
