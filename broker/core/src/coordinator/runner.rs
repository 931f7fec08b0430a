//! The task of one coordinator.

use std::{sync::Arc, time::Duration};

use tidemill_group::Now;
use tidemill_partition_log::{PartitionLog, ProduceError};
use tidemill_runtime::Clock;
use tidemill_types::{ErrorCode, Offset};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::{
    handle::Stage,
    inbox::{Entry, Inbox, Operation},
    load::{LoadError, load},
    machine::{Effects, StateMachine},
    snapshot::Snapshots,
    ticks::Ticks,
};
use crate::error::RequestError;

/// Operations have priority for this long after a tick. Without a limit, constant traffic would starve timeouts and inputs.
const PRIORITY: Duration = Duration::from_millis(500);
/// A tick that is this late means that the process was paused.
const STALL: Duration = Duration::from_secs(3);
/// How often abandoned parked requests are removed.
pub(super) const SWEEP: Duration = Duration::from_secs(1);

/// The coordinator must stop, because its state in memory may be ahead of its log.
struct Stop;

/// A state machine with its log.
pub(super) struct Runner<M: StateMachine> {
    machine: M,
    log: Arc<PartitionLog>,
    inbox: Inbox<M, M::Effects>,
    polls: mpsc::Receiver<Operation<M, M::Effects>>,
    clock: Arc<dyn Clock>,
    snapshots: Snapshots<M>,
}

pub(super) fn now(clock: &dyn Clock) -> Now {
    Now { mono: clock.boottime(), wall_ms: clock.realtime_ms() }
}

impl<M: StateMachine> Runner<M> {
    pub(super) fn new(
        machine: M,
        log: Arc<PartitionLog>,
        inbox: Inbox<M, M::Effects>,
        polls: mpsc::Receiver<Operation<M, M::Effects>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { machine, log, inbox, polls, clock, snapshots: Snapshots::new() }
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
        if self.commit(effects.into()).await.is_err() {
            return;
        }
        tracing::debug!(partition = %log.id(), took = ?began.elapsed(), "a coordinator is loaded");
        stage.send_replace(Stage::Serving);
        tokio::select! {
            () = log_ended() => {}
            _stopped = self.serve() => {}
        }
        stage.send_replace(Stage::Loading);
    }

    async fn serve(&mut self) -> Result<(), Stop> {
        let mut ticks = Ticks::new();
        let (mut tick_began, mut drained, mut swept) = (Instant::now(), Instant::now(), Instant::now());
        loop {
            tokio::select! {
                biased;
                // Between two entries, all that a poll can see is durable. It takes the polls that wait now and no later
                // ones, and then one entry of operations, so that neither starves the other.
                first = self.polls.recv(), if drained.elapsed() < PRIORITY => {
                    self.answer_polls(first.ok_or(Stop)?).await?;
                    let entry = self.inbox.run_some(&mut 1, &mut self.machine, || now(&*self.clock));
                    if let Some(entry) = entry {
                        self.commit(entry).await?;
                    }
                }
                first = self.inbox.queue.recv(), if drained.elapsed() < PRIORITY => {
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
                () = ticks.tick() => {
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
        self.snapshots.step(&mut self.machine, &self.log, self.clock.realtime_ms()).await.map_err(|why| {
            tracing::debug!(partition = %self.log.id(), why, "a coordinator stops: cannot write a snapshot");
            Stop
        })
    }

    /// Makes an entry durable, then sends its responses.
    async fn commit(&mut self, mut entry: Entry<M::Effects>) -> Result<(), Stop> {
        self.inbox.resume(&mut entry, &mut self.machine, || now(&*self.clock));
        self.inbox.wake(&mut entry, &self.machine);
        let error = self.append(&mut entry).await.err();
        for reply in entry.replies {
            reply(error.clone());
        }
        if let Some(error) = error {
            tracing::debug!(partition = %self.log.id(), %error, "a coordinator stops");
            return Err(Stop);
        }
        self.machine.durable(&entry.effects);
        Ok(())
    }

    /// Appends the entry's records. For responses without records, it checks ownership instead.
    async fn append(&mut self, entry: &mut Entry<M::Effects>) -> Result<(), RequestError> {
        let batches = entry.effects.encode(self.clock.realtime_ms());
        let batches =
            batches.map_err(|why| RequestError::internal("encode a coordinator's records", &why))?;
        if batches.is_empty() && !entry.replies.is_empty() {
            let confirmed = self.log.confirm_ownership().await;
            return confirmed.map_err(|e| RequestError::new(e.code(), format!("the coordinator moved: {e}")));
        }
        for batch in batches {
            let bytes = batch.bytes.len() as u64;
            self.log.produce(vec![batch]).await.map_err(|e| append_error(&e))?;
            self.snapshots.log_bytes += bytes;
        }
        Ok(())
    }
}

fn append_error(e: &ProduceError) -> RequestError {
    let code = match e {
        ProduceError::Unknown => ErrorCode::OutcomeUnknown,
        ProduceError::NotOwner | ProduceError::NotWritten | ProduceError::Overloaded { .. } => {
            ErrorCode::NotReady
        }
        ProduceError::DiskFull { .. } => ErrorCode::DiskFull,
        _ => ErrorCode::Internal,
    };
    RequestError::new(code, format!("the coordinator cannot write its log: {e}"))
}
