//! Tells a slow step from one that has stopped.

use std::time::Instant;

use anyhow::ensure;

use crate::machine::job::PATIENCE;

/// The most work that a step has had done, and since when.
pub(super) struct Progress {
    most: f64,
    since: Instant,
}

impl Progress {
    pub(super) fn new(now: Instant) -> Self {
        Self { most: 0.0, since: now }
    }

    /// Fails if `done` has reached no new maximum for [`PATIENCE`]. Work that is lost and done again is no progress.
    pub(super) fn check(&mut self, done: f64, now: Instant) -> anyhow::Result<()> {
        if done > self.most {
            self.most = done;
            self.since = now;
        }
        ensure!(now - self.since < PATIENCE, "no progress for {PATIENCE:?}");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_maximum_extends_the_deadline() {
        let start = Instant::now();
        let at = |halves: u32| start + PATIENCE / 2 * halves;
        let mut progress = Progress::new(start);
        for step in 1..=10 {
            progress.check(f64::from(step), at(step)).unwrap();
        }
        progress.check(3.0, at(11)).unwrap();
        assert!(progress.check(10.0, at(12)).is_err());
    }
}
