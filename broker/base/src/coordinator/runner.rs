//! The task of one coordinator.

use std::{sync::Arc, time::Duration};

use tidemill_group::Now;
use tidemill_partition_log::PartitionLog;
use tidemill_runtime::Clock;
use tidemill_types::Offset;
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::{
    handle::Stage,
    inbox::{Entry, Inbox, Operation},
    load::{LoadError, load},
    machine::StateMachine,
    snapshot::Snapshots,
    ticks::Ticks,
    writer::{Stop, Writer},
};

/// Operations have priority for this long after a tick. Without a limit, constant traffic would starve timeouts and inputs.
const PRIORITY: Duration = Duration::from_millis(500);
/// A tick that is this late means that the process was paused.
const STALL: Duration = Duration::from_secs(3);
/// How often abandoned parked requests are removed.
pub(super) const SWEEP: Duration = Duration::from_secs(1);

/// A state machine with its log.
pub(super) struct Runner<M: StateMachine> {
    machine: M,
    log: Arc<PartitionLog>,
    inbox: Inbox<M, M::Effects>,
    polls: mpsc::Receiver<Operation<M, M::Effects>>,
    clock: Arc<dyn Clock>,
    snapshots: Snapshots<M>,
    writer: Writer<M>,
}

pub(super) fn now(clock: &dyn Clock) -> Now {
    let (wall_ms, jump) = clock.realtime_and_jump();
    Now { mono: clock.boottime(), wall_ms, jump }
}

impl<M: StateMachine> Runner<M> {
    pub(super) fn new(
        machine: M,
        log: Arc<PartitionLog>,
        inbox: Inbox<M, M::Effects>,
        polls: mpsc::Receiver<Operation<M, M::Effects>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            machine,
            writer: Writer::new(log.clone()),
            log,
            inbox,
            polls,
            clock,
            snapshots: Snapshots::new(),
        }
    }

    /// Runs until the partition is released, or the coordinator has to be loaded again.
    pub(super) async fn run(mut self, stage: watch::Sender<Stage>) {
        let (began, log) = (Instant::now(), self.log.clone());
        // No data ever arrives at this offset, so the wait ends with the log.
        let log_ended = || log.wait_for_data(Offset(i64::MAX));
        match load(&log, &mut self.machine).await {
            Ok(bytes) => self.snapshots.log_bytes = bytes,
            Err(LoadError::NotOwner) => return,
            Err(LoadError::Broken(why)) => {
                tracing::error!(partition = %log.id(), why, "a coordinator cannot serve");
                stage.send_replace(Stage::Broken(why));
                return log_ended().await;
            }
        }
        let effects = self.machine.start(now(&*self.clock));
        let submitted = self.commit(effects.into()).await;
        if self.writer.flush(&mut self.machine).await.and(submitted).is_err() {
            return;
        }
        tracing::debug!(partition = %log.id(), took = ?began.elapsed(), "a coordinator is loaded");
        stage.send_replace(Stage::Serving);
        tokio::select! {
            () = log_ended() => {}
            _stopped = self.serve() => {}
        }
        stage.send_replace(Stage::Loading);
        // K3: the next load must not miss an entry that is still in flight.
        let _stopped = self.writer.flush(&mut self.machine).await;
    }

    async fn serve(&mut self) -> Result<(), Stop> {
        let mut ticks = Ticks::new();
        let (mut tick_began, mut drained, mut swept) = (Instant::now(), Instant::now(), Instant::now());
        // The number of the entry after that of the last tick.
        let mut ticked = 0;
        loop {
            self.writer.wait_for_room(&mut self.machine).await?;
            // Clients are silent while they wait for a stalled log. Ticks wait too, so the next one notices the stall.
            let can_tick = self.writer.pipeline.has_reached(ticked);
            let takes_requests = !can_tick || drained.elapsed() < PRIORITY;
            tokio::select! {
                biased;
                completed = self.writer.completed() => self.writer.complete(completed, &mut self.machine)?,
                // It takes the polls that wait now and no later ones, and then one entry of operations, so that neither starves
                // the other.
                first = self.polls.recv(), if takes_requests => {
                    self.answer_polls(first.ok_or(Stop)?).await?;
                    self.writer.wait_for_room(&mut self.machine).await?;
                    let entry = self.inbox.run_some(&mut 1, &mut self.machine, || now(&*self.clock));
                    if let Some(entry) = entry {
                        self.commit(entry).await?;
                    }
                }
                first = self.inbox.queue.recv(), if takes_requests => {
                    let entry = self.inbox.run(first.ok_or(Stop)?, &mut self.machine, || now(&*self.clock));
                    self.commit(entry).await?;
                }
                alive = self.machine.input_changed() => {
                    if !alive {
                        return Err(Stop);
                    }
                    let effects = self.machine.apply_input(now(&*self.clock));
                    self.commit(effects.into()).await?;
                }
                () = ticks.tick(), if can_tick => {
                    let (as_of, gap) = (now(&*self.clock), tick_began.elapsed());
                    tick_began = Instant::now();
                    // A heartbeat may be queued behind many commits. Apply all that has arrived before any timeout.
                    self.drain().await?;
                    drained = Instant::now();
                    if swept.elapsed() >= SWEEP {
                        swept = Instant::now();
                        self.inbox.sweep();
                    }
                    self.tick(as_of, gap).await?;
                    ticked = self.writer.pipeline.next_number();
                    // After a slow tick, operations have no priority, and would wait for the whole rest.
                    let was_quick = drained.elapsed() < PRIORITY / 2;
                    if was_quick && self.machine.is_idle() && !self.snapshots.is_in_progress() {
                        ticks.rest(&*self.clock);
                    }
                }
            }
        }
    }

    /// Checks `first` and the polls that are queued now, in an entry without records.
    async fn answer_polls(&mut self, first: Operation<M, M::Effects>) -> Result<(), Stop> {
        let (mut entry, at) = (Entry::<M::Effects>::default(), now(&*self.clock));
        self.inbox.add(first, &mut entry, &mut self.machine, at);
        for _ in 0..self.polls.len() {
            let Ok(poll) = self.polls.try_recv() else { break };
            self.inbox.add(poll, &mut entry, &mut self.machine, at);
        }
        self.commit(entry).await
    }

    /// Applies the operations that are queued now.
    async fn drain(&mut self) -> Result<(), Stop> {
        let mut left = self.inbox.queue.len();
        loop {
            self.writer.wait_for_room(&mut self.machine).await?;
            let entry = self.inbox.run_some(&mut left, &mut self.machine, || now(&*self.clock));
            let Some(entry) = entry else { return Ok(()) };
            self.commit(entry).await?;
        }
    }

    async fn tick(&mut self, as_of: Now, gap: Duration) -> Result<(), Stop> {
        if M::PAUSES_ON_FULL_DISKS && self.log.disks_are_full() {
            return Ok(());
        }
        let stalled = gap > STALL;
        if stalled {
            tracing::warn!(partition = %self.log.id(), ?gap, "a coordinator was paused; its timeouts start again");
        }
        let effects = self.machine.tick(if stalled { now(&*self.clock) } else { as_of }, stalled);
        self.commit(effects.into()).await?;
        if !self.snapshots.is_due(&self.machine, self.log.ledger_count()) {
            return Ok(());
        }
        // K4
        self.writer.flush(&mut self.machine).await?;
        self.snapshots.step(&mut self.machine, &self.log, self.clock.realtime_ms()).await.map_err(|why| {
            tracing::debug!(partition = %self.log.id(), why, "a coordinator stops: cannot write a snapshot");
            Stop
        })
    }

    /// Submits an entry. The writer sends its responses once it is durable.
    async fn commit(&mut self, mut entry: Entry<M::Effects>) -> Result<(), Stop> {
        self.inbox.resume(&mut entry, &mut self.machine, || now(&*self.clock));
        self.inbox.wake(&mut entry, &self.machine);
        self.snapshots.log_bytes +=
            self.writer.submit(entry, &mut self.machine, self.clock.realtime_ms()).await?;
        Ok(())
    }
}
