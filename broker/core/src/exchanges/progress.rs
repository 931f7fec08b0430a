//! Collects the results of a publisher's copies, and reports one outcome for each message, in order.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tidemill_broker_base::{
    api::exchanges::{PublishEvent, PublishOutcome},
    error::RequestError,
    memory::Charge,
    metrics::exchanges::ExchangeMetrics,
};
use tidemill_types::Subcode;
use tokio::sync::{mpsc, watch};

/// Whether a copy was stored. It was not if its destination no longer exists or was skipped.
pub(super) type CopyResult = Result<bool, RequestError>;

pub(super) struct Progress {
    state: Mutex<State>,
    /// The number of messages that have been reported.
    reported: watch::Sender<u64>,
    /// A front limits its unfinished messages, and so the events.
    events: mpsc::UnboundedSender<PublishEvent>,
    metrics: ExchangeMetrics,
}

#[derive(Default)]
struct State {
    reported: u64,
    /// The messages after the reported ones.
    unfinished: VecDeque<Unfinished>,
    /// Their memory.
    bytes: usize,
    /// The number of [`Blocked`] guards.
    blocked: usize,
}

impl State {
    fn unfinished_mut(&mut self, sequence: u64) -> Option<&mut Unfinished> {
        let index = usize::try_from(sequence.checked_sub(self.reported + 1)?).ok()?;
        self.unfinished.get_mut(index)
    }
}

struct Unfinished {
    copies_left: usize,
    outcome: PublishOutcome,
    memory: Charge,
}

/// The publisher counts as blocked while one of these exists.
pub(super) struct Blocked<'a>(&'a Progress);

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.blocked -= 1;
        if state.blocked == 0 {
            self.0.metrics.blocked.dec();
            self.0.send(PublishEvent::Unblocked);
        }
    }
}

impl Progress {
    pub(super) fn new(metrics: ExchangeMetrics) -> (Self, mpsc::UnboundedReceiver<PublishEvent>) {
        let (events, receiver) = mpsc::unbounded_channel();
        (Self { state: Mutex::default(), reported: watch::Sender::new(0), events, metrics }, receiver)
    }

    /// Adds a message with this many copies, and returns its number. The first is 1.
    pub(super) fn begin(&self, copies: usize, memory: Charge) -> u64 {
        let mut state = self.state.lock();
        let outcome = PublishOutcome::Unroutable;
        state.bytes += memory.bytes();
        state.unfinished.push_back(Unfinished { copies_left: copies, outcome, memory });
        let sequence = state.reported + state.unfinished.len() as u64;
        self.report(&mut state);
        sequence
    }

    /// Adds copies to a message that has an unfinished one.
    pub(super) fn add_copies(&self, sequence: u64, copies: usize) {
        if let Some(message) = self.state.lock().unfinished_mut(sequence) {
            message.copies_left += copies;
        }
    }

    /// Takes the results of copies, each with the number of its message.
    pub(super) fn finish(&self, results: Vec<(u64, CopyResult)>) {
        let (mut state, mut stored) = (self.state.lock(), 0);
        for (sequence, result) in results {
            let Some(message) = state.unfinished_mut(sequence) else { continue };
            message.copies_left -= 1;
            stored += u64::from(matches!(result, Ok(true)));
            match (&message.outcome, result) {
                (PublishOutcome::Unroutable, Ok(true)) => message.outcome = PublishOutcome::Confirmed,
                // A full queue is expected, and must not hide a failure.
                (PublishOutcome::Refused(first), Err(_)) if !first.has_subcode(Subcode::QUEUE_FULL) => {}
                (_, Err(error)) => message.outcome = PublishOutcome::Refused(error),
                (_, Ok(_)) => {}
            }
        }
        self.metrics.copies.inc_by(stored);
        self.report(&mut state);
    }

    fn report(&self, state: &mut State) {
        let before = state.reported;
        while state.unfinished.front().is_some_and(|first| first.copies_left == 0)
            && let Some(Unfinished { outcome, memory, .. }) = state.unfinished.pop_front()
        {
            state.reported += 1;
            state.bytes -= memory.bytes();
            match outcome {
                PublishOutcome::Confirmed => self.metrics.confirmed.inc(),
                PublishOutcome::Unroutable => self.metrics.unroutable.inc(),
                PublishOutcome::Refused(_) => self.metrics.refused.inc(),
            };
            self.send(PublishEvent::Finished { sequence: state.reported, outcome });
        }
        if state.reported > before {
            self.reported.send_replace(state.reported);
        }
    }

    pub(super) fn unfinished_bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// The number of the first message that has not been reported.
    pub(super) fn oldest_unfinished(&self) -> Option<u64> {
        let state = self.state.lock();
        (!state.unfinished.is_empty()).then_some(state.reported + 1)
    }

    /// Resolves once the first `count` messages have been reported.
    pub(super) async fn reported(&self, count: u64) {
        let mut reported = self.reported.subscribe();
        // The sender is in `self`, so it is not dropped.
        let _open = reported.wait_for(|reported| *reported >= count).await.is_ok();
    }

    pub(super) fn block(&self, cause: &RequestError) -> Blocked<'_> {
        let mut state = self.state.lock();
        state.blocked += 1;
        if state.blocked == 1 {
            self.metrics.blocked.inc();
            self.send(PublishEvent::Blocked(cause.clone()));
        }
        Blocked(self)
    }

    fn send(&self, event: PublishEvent) {
        // Accepted messages are stored even if their client has gone.
        let _gone = self.events.send(event);
    }
}

#[cfg(test)]
mod tests {
    use super::{PublishOutcome::*, *};

    fn events(receiver: &mut mpsc::UnboundedReceiver<PublishEvent>) -> Vec<PublishEvent> {
        std::iter::from_fn(|| receiver.try_recv().ok()).collect()
    }

    fn finished(sequence: u64, outcome: PublishOutcome) -> PublishEvent {
        PublishEvent::Finished { sequence, outcome }
    }

    #[test]
    fn every_outcome_takes_one_path_and_waits_for_the_earlier_ones() {
        let (progress, mut receiver) = Progress::new(ExchangeMetrics::default());
        assert_eq!([2, 0, 1, 1].map(|copies| progress.begin(copies, Charge::default())), [1, 2, 3, 4]);
        progress.finish(vec![(1, Ok(true)), (3, Ok(false))]);
        assert_eq!(events(&mut receiver), []);
        progress.finish(vec![(1, Ok(false))]);
        assert_eq!(
            events(&mut receiver),
            [finished(1, Confirmed), finished(2, Unroutable), finished(3, Unroutable)]
        );
        assert_eq!(progress.begin(0, Charge::default()), 5);
        progress.finish(vec![(4, Ok(true))]);
        assert_eq!(events(&mut receiver), [finished(4, Confirmed), finished(5, Unroutable)]);
    }

    #[test]
    fn a_full_queue_does_not_hide_a_failure() {
        let (progress, mut receiver) = Progress::new(ExchangeMetrics::default());
        let full = RequestError::overloaded("full").with_subcode(Subcode::QUEUE_FULL);
        let lost = RequestError::outcome_unknown("lost");
        progress.begin(4, Charge::default());
        progress.finish(
            [Err(full.clone()), Err(lost.clone()), Err(full), Ok(true)].map(|result| (1, result)).into(),
        );
        assert_eq!(events(&mut receiver), [finished(1, Refused(lost))]);
    }

    #[test]
    fn a_publisher_is_blocked_until_the_last_cause_ends() {
        let (progress, mut receiver) = Progress::new(ExchangeMetrics::default());
        let cause = RequestError::overloaded("no memory");
        let (first, second) = (progress.block(&cause), progress.block(&cause));
        drop(first);
        assert_eq!(events(&mut receiver), [PublishEvent::Blocked(cause)]);
        drop(second);
        assert_eq!(events(&mut receiver), [PublishEvent::Unblocked]);
    }
}
