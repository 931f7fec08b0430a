//! A coordinator without a log. Its state ends with the process, and the records of its operations are discarded.

use tidemill_runtime::Clock;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, MissedTickBehavior, interval},
};

use super::{
    handle::{Handle, Stage},
    inbox::{Entry, Inbox, QUEUE},
    machine::StateMachine,
    runner::{SWEEP, TICK, now},
};

/// Receives the operations of its handle. They wait until it runs.
pub(crate) struct Volatile<M: StateMachine> {
    inbox: Inbox<M, M::Effects>,
}

impl<M: StateMachine> Volatile<M> {
    pub(crate) fn new() -> (Self, Handle<M>) {
        let (operations, queue) = mpsc::channel(QUEUE);
        let stage = watch::channel(Stage::Serving).1;
        // Without a log there is no write for a poll to overtake.
        (
            Self { inbox: Inbox::new(queue) },
            Handle { log: None, polls: operations.clone(), operations, stage },
        )
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self, mut machine: M, clock: &dyn Clock) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut swept = Instant::now();
        loop {
            let mut entry = tokio::select! {
                biased;
                _ = ticks.tick() => Entry::from(machine.tick(now(clock), false)),
                Some(first) = self.inbox.queue.recv() => self.inbox.run(first, &mut machine, || now(clock)),
            };
            self.inbox.resume(&mut entry, &mut machine, || now(clock));
            self.inbox.wake(&mut entry, &machine);
            machine.durable(&entry.effects);
            for reply in entry.replies {
                reply(None);
            }
            if swept.elapsed() >= SWEEP {
                swept = Instant::now();
                self.inbox.sweep();
            }
        }
    }
}
