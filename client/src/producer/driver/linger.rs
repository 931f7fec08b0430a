//! When an open batch is closed: once it is due, or else with the first answer after which it can be sent.
//!
//! One that would only stand in line stays open and grows. Closed on time, the batches of a producer that is ahead of its cluster get smaller the
//! longer the line is, down to one record each with many partitions, and the cluster gets slower with them.

use tokio::time::Instant;

use super::{Driver, Seat, Timer};

impl Seat {
    /// Only while a delivery time-out is on its way, which ends the wait if nothing else does.
    fn holds_back(&self) -> bool {
        self.lane.is_backed_up() && self.deadline_armed
    }

    fn close_or_hold(&self) {
        let mut acc = self.partition.acc.lock();
        if self.holds_back() { acc.hold() } else { acc.close() }
    }
}

impl Driver {
    /// The lane has an open batch whose time counts from `since`.
    pub(super) fn linger(&mut self, lane: usize, since: Instant) {
        self.lingering.insert(lane);
        if !std::mem::replace(&mut self.seats[lane].linger_armed, true) {
            self.timers.at(since + self.shared.config.linger, Timer::Linger(lane));
        }
    }

    pub(super) fn linger_over(&mut self, lane: usize, now: Instant) {
        self.lingering.remove(&lane);
        let seat = &mut self.seats[lane];
        seat.linger_armed = false;
        let since = seat.partition.acc.lock().lingers_since();
        if since.is_some_and(|since| since + self.shared.config.linger <= now) {
            seat.close_or_hold();
            seat.partition.sticky.leave(seat.partition.index);
        }
        self.collect(lane);
    }

    /// Every open batch is due: its memory is needed.
    pub(super) fn end_lingering(&mut self) {
        for lane in std::mem::take(&mut self.lingering) {
            self.seats[lane].close_or_hold();
            self.collect(lane);
        }
    }

    /// Closes a batch that was held back, if it can go now.
    pub(super) fn release(&mut self, lane: usize) {
        if !self.seats[lane].holds_back() {
            self.close_held(lane);
        }
    }

    pub(super) fn close_held(&mut self, lane: usize) {
        let closed = self.seats[lane].partition.acc.lock().close_held();
        if closed {
            self.collect(lane);
        }
    }
}
