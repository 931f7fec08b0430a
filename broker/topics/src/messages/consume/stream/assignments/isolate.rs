//! Finds a record that ends its consumer's process.
//!
//! Any unprocessed record of any partition may have caused a crash. So after repeated crashes at one offset, the whole stream delivers
//! one record at a time, and only the crashes during such a delivery count against a record.

use std::time::Duration;

use tidemill_group::Crashes;
use tidemill_types::{Offset, PartitionId};
use tokio::time::Instant;

use super::Assignments;
use crate::messages::consume::stream::slot::Slot;

/// The crashes at one offset after which records are isolated. A single one may have any cause.
const SUSPICIOUS_CRASHES: u32 = 2;
const ISOLATION_TIME: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Isolation {
    #[default]
    Off,
    /// The client still has earlier deliveries, or there is nothing to deliver yet.
    Starting,
    Until(Instant),
}

impl Assignments {
    /// Acts on what earlier members have left in a partition whose assignment has just started.
    pub(in crate::messages::consume::stream) fn suspect(&mut self, crashes: &Crashes) {
        let is_ahead = self.slot(crashes.partition).is_some_and(|slot| slot.next.0 <= crashes.offset);
        if is_ahead && (crashes.isolated > 0 || crashes.shared >= SUSPICIOUS_CRASHES) {
            self.isolation = Isolation::Starting;
        }
    }

    /// Whether deliveries must have one decoded record.
    pub(in crate::messages::consume::stream) fn is_isolating(&self) -> bool {
        self.isolation != Isolation::Off
    }

    /// Whether the next delivery waits for the client to process all earlier ones.
    pub(super) fn awaits_isolated(&self) -> bool {
        self.is_isolating() && self.slots.values().any(Slot::has_unprocessed)
    }

    /// An isolated delivery is about to be sent with `record`, if it has one.
    pub(in crate::messages::consume::stream) fn isolate(
        &mut self,
        partition: PartitionId,
        record: Option<Offset>,
        now: Instant,
    ) {
        if self.isolation == Isolation::Starting {
            self.isolation = Isolation::Until(now + ISOLATION_TIME);
        }
        if let Some(slot) = self.slots.get_mut(&partition) {
            slot.isolated = record;
        }
    }

    /// A record stays isolated until it is processed, however long that takes.
    pub(super) fn end_isolation(&mut self, now: Instant) {
        if matches!(self.isolation, Isolation::Until(at) if at <= now) && !self.awaits_isolated() {
            self.isolation = Isolation::Off;
        }
    }
}
