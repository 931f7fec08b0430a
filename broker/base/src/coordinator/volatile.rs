//! A coordinator without a log. Its state ends with the process, and the records of its operations are discarded.

use tidemill_runtime::Clock;
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::{
    handle::{Handle, Stage},
    inbox::{Entry, Inbox, QUEUE},
    machine::StateMachine,
    runner::{SWEEP, now},
    ticks::Ticks,
};

/// Receives the operations of its handle. They wait until it runs.
pub struct Volatile<M: StateMachine> {
    inbox: Inbox<M, M::Effects>,
}

impl<M: StateMachine> Volatile<M> {
    /// The coordinator, and the handle that queues operations for it.
    pub fn new() -> (Self, Handle<M>) {
        let (operations, queue) = mpsc::channel(QUEUE);
        let stage = watch::channel(Stage::Serving).1;
        // Without a log there is no write for a poll to overtake.
        (
            Self { inbox: Inbox::new(queue) },
            Handle { log: None, polls: operations.clone(), operations, stage },
        )
    }

    /// Runs until it is dropped.
    pub async fn run(mut self, mut machine: M, clock: &dyn Clock) {
        let mut ticks = Ticks::new();
        let mut swept = Instant::now();
        loop {
            let (mut entry, is_tick) = tokio::select! {
                biased;
                () = ticks.tick() => (Entry::from(machine.tick(now(clock), false)), true),
                Some(first) = self.inbox.queue.recv() => (self.inbox.run(first, &mut machine, || now(clock)), false),
            };
            self.inbox.resume(&mut entry, &mut machine, || now(clock));
            self.inbox.wake(&mut entry, &machine);
            machine.durable(&entry.effects);
            for reply in entry.replies {
                reply(None);
            }
            if is_tick && machine.is_idle() {
                ticks.rest(clock);
            }
            if swept.elapsed() >= SWEEP {
                swept = Instant::now();
                self.inbox.sweep();
            }
        }
    }
}
