//! How long each partition of a [`crate::Load`] goes without an acknowledgement.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// The waits of all partitions since the last [`Waits::restart`].
#[derive(Debug)]
pub struct Waits(Mutex<Vec<Partition>>);

#[derive(Clone, Copy, Debug)]
struct Partition {
    started_at: Instant,
    acknowledged_at: Instant,
    longest: Duration,
    /// Whether a record that was sent after `started_at` has been acknowledged.
    has_written: bool,
}

impl Partition {
    fn new() -> Self {
        let now = Instant::now();
        Self { started_at: now, acknowledged_at: now, longest: Duration::ZERO, has_written: false }
    }

    fn longest(&self) -> Duration {
        self.longest.max(self.acknowledged_at.elapsed())
    }
}

impl Waits {
    pub(crate) fn new(partitions: u32) -> Self {
        Self(Mutex::new((0..partitions).map(|_| Partition::new()).collect()))
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Partition>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn acknowledged(&self, partition: u32, sent_at: Instant) {
        let partition = &mut self.lock()[partition as usize];
        partition.longest = partition.longest();
        partition.acknowledged_at = Instant::now();
        partition.has_written |= sent_at > partition.started_at;
    }

    /// Forgets everything so far.
    pub fn restart(&self) {
        self.lock().fill(Partition::new());
    }

    /// The longest wait of any partition, including those that have not ended.
    #[must_use]
    pub fn longest(&self) -> Duration {
        self.lock().iter().map(Partition::longest).max().unwrap_or_default()
    }

    /// The partitions that have acknowledged no record that was sent after the restart.
    #[must_use]
    pub fn stalled(&self) -> Vec<usize> {
        self.lock().iter().enumerate().filter(|(_, p)| !p.has_written).map(|(index, _)| index).collect()
    }
}
