//! The counts that, together with the [`Totals`], account for every message.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

use crate::{Counts, Totals};

/// The messages that have entered a partition's queue, and the details of how they left. The order of the fields is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tally {
    /// Every record that the queue has read, and every offset that was removed before it could read it.
    pub accepted: u64,
    /// Moved to another queue by a redrive.
    pub redriven: u64,
    /// Skipped by the filter.
    pub filtered: u64,
    /// Removed by a purge or a reset.
    pub purged: u64,
    /// Dropped at the end of their time to live.
    pub expired: u64,
    /// Dropped at the delivery limit.
    pub delivery_limit: u64,
    /// Dropped because a worker rejected them.
    pub rejected: u64,
    /// Dropped because retention, a truncation or the deletion of the topic removed their records.
    pub deleted: u64,
    /// Dropped because their records were compacted, lost or malformed.
    pub unreadable: u64,
}

impl Tally {
    /// The part of [`Totals::dropped`] whose reason is known. The rest was dropped before reasons were stored.
    #[must_use]
    pub fn explained(&self) -> u64 {
        self.expired + self.delivery_limit + self.rejected + self.deleted + self.unreadable
    }
}

impl Counts {
    /// The messages in every state and with every outcome. It always equals [`Tally::accepted`].
    #[must_use]
    pub fn accounted(&self) -> u64 {
        let (totals, tally) = (&self.totals, &self.tally);
        let held = self.available + self.in_flight + self.delayed + self.moving;
        let settled = totals.acknowledged + totals.dead_lettered + totals.dropped;
        held + settled + tally.redriven + tally.filtered + tally.purged
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.redriven += other.redriven;
        self.filtered += other.filtered;
        self.purged += other.purged;
        self.expired += other.expired;
        self.delivery_limit += other.delivery_limit;
        self.rejected += other.rejected;
        self.deleted += other.deleted;
        self.unreadable += other.unreadable;
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.dead_lettered += other.dead_lettered;
        self.dropped += other.dropped;
    }
}
