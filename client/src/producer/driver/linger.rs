//! When an open batch is closed: once it is due, or else with the first answer after which it can be sent.
//!
//! One that would only stand in line stays open and grows. Closed on time, the batches of a producer that is ahead of its cluster get smaller the
//! longer the line is, down to one record each with many partitions, and the cluster gets slower with them.
//!
//! If only the stream is full, the lane joins the stream's line with its batch still open, and closes it at the front. A record then waits
//! in that line once, not first for the batch before it and then for its own.

use tokio::time::Instant;

use super::{Driver, Seat, Timer, link::LinkState};

impl Seat {
    /// Only while a delivery time-out is on its way, which ends the wait if nothing else does.
    fn holds_back(&self) -> bool {
        self.lane.is_backed_up() && self.deadline_armed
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
            self.close_or_hold(lane);
            let partition = &self.seats[lane].partition;
            partition.sticky.leave(partition.index);
        }
        self.collect(lane);
    }

    /// Every open batch is due: its memory is needed.
    pub(super) fn end_lingering(&mut self) {
        for lane in std::mem::take(&mut self.lingering) {
            self.close_or_hold(lane);
            self.collect(lane);
        }
    }

    fn close_or_hold(&mut self, lane: usize) {
        let seat = &self.seats[lane];
        if seat.holds_back() {
            seat.partition.acc.lock().hold();
        } else if let Some(link) = self.full_link(lane) {
            seat.partition.acc.lock().hold();
            self.join_line(lane, link);
        } else {
            seat.partition.acc.lock().close();
        }
    }

    /// Closes a batch that was held back, if it can go now.
    pub(super) fn release(&mut self, lane: usize) {
        if self.seats[lane].holds_back() {
            return;
        }
        match self.full_link(lane) {
            Some(link) => self.join_line(lane, link),
            None => self.close_held(lane),
        }
    }

    /// The lane's link, if other lanes wait for room on its stream. The next response or the stream's end moves that line.
    fn full_link(&self, lane: usize) -> Option<usize> {
        let (at, _) = self.seats[lane].route?;
        let link = &self.links[at];
        (matches!(link.state, LinkState::Up(..)) && !link.ready.is_empty()).then_some(at)
    }

    /// Puts the lane in the link's line if it holds a batch. The delivery timeout applies while it waits.
    fn join_line(&mut self, lane: usize, link: usize) {
        let seat = &mut self.seats[lane];
        let held = seat.partition.acc.lock().held_since();
        let Some(since) = held else { return };
        if !std::mem::replace(&mut seat.deadline_armed, true) {
            self.timers.at(since + self.shared.config.delivery_timeout, Timer::Deadline(lane));
        }
        if seat.queued.replace(link) != Some(link) {
            self.links[link].ready.push_back(lane);
        }
    }

    /// The lane has reached the front of the link's line. Closes the batch that waited for that.
    pub(super) fn close_at_front(&mut self, lane: usize, link: usize) {
        let seat = &self.seats[lane];
        if !seat.holds_back() && seat.route.is_some_and(|(to, _)| to == link) {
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
