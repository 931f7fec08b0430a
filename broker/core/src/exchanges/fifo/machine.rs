//! Connects the journal to the runner, limits its memory, and starts the delivery of what is durable.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use tidemill_broker_base::{
    api::fifo::{FifoMessage, FifoReceipt},
    coordinator::machine::{Pieces, StateMachine},
    error::RequestError,
    memory::Share,
};
use tidemill_fifo::{Change, Cursor, FifoTopic, ID_BYTES, Journal, Message, Pending};
use tidemill_group::Now;
use tidemill_partition_log::StoredBatch;
use tidemill_types::{Offset, PartitionId};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};

use super::{
    changes::Changes,
    deliver,
    message::Journaled,
    owed::{Owed, Report},
};
use crate::exchanges::Exchanges;

/// The most undelivered bytes of one topic, so that a topic with an unavailable queue leaves room for the others.
const MAX_BACKLOG_BYTES: usize = 16 << 20;
/// How often expired deduplication IDs are freed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);

/// The FIFO topics of one partition of the journal.
pub(crate) struct FifoMachine {
    pub(super) journal: Journal<Journaled>,
    exchanges: Arc<Exchanges>,
    partition: PartitionId,
    /// The inbox of the task that delivers each topic's messages.
    deliveries: BTreeMap<FifoTopic, mpsc::UnboundedSender<Arc<Owed>>>,
    /// They stop with this coordinator, and the next one starts them again.
    tasks: JoinSet<()>,
    reporter: mpsc::UnboundedSender<Report>,
    reports: mpsc::UnboundedReceiver<Report>,
    /// Reports that the journal does not have yet.
    reported: Vec<Report>,
    /// Who waits for each [`Change::Diverted`] that is not durable yet, in the order of the log.
    diverting: VecDeque<oneshot::Sender<()>>,
    next_expiry: Duration,
    /// Each topic with undelivered messages has its own share, so those that cannot deliver leave memory for the others.
    message_memory: BTreeMap<FifoTopic, Share>,
    id_memory: Share,
}

impl FifoMachine {
    pub(super) fn new(exchanges: Arc<Exchanges>, partition: PartitionId) -> Self {
        let (reporter, reports) = mpsc::unbounded_channel();
        Self {
            journal: Journal::default(),
            message_memory: BTreeMap::new(),
            id_memory: Share::new(exchanges.node.pools().deduplication.clone()),
            exchanges,
            partition,
            deliveries: BTreeMap::new(),
            tasks: JoinSet::new(),
            reporter,
            reports,
            reported: Vec::new(),
            diverting: VecDeque::new(),
            next_expiry: Duration::ZERO,
        }
    }

    /// Accepts all of these messages or none.
    pub(super) fn accept(
        &mut self,
        topic: &FifoTopic,
        messages: Vec<FifoMessage>,
        now: Now,
    ) -> (Changes, Result<Vec<FifoReceipt>, RequestError>) {
        let messages: Vec<_> = messages.into_iter().map(Journaled).collect();
        let (mut changes, count) = (Changes::default(), messages.len());
        let receipts = self.check_room(topic, &messages, now).map(|()| {
            let accept = |message| self.journal.accept(topic, message, now.wall_ms, &mut changes.0);
            messages.into_iter().map(accept).collect::<Vec<_>>()
        });
        if receipts.is_ok() {
            self.exchanges.node.metrics().queues.duplicates.inc_by((count - changes.0.len()) as u64);
        }
        self.count_memory(topic);
        (changes, receipts)
    }

    fn check_room(&self, topic: &FifoTopic, messages: &[Journaled], now: Now) -> Result<(), RequestError> {
        let new =
            messages.iter().filter(|message| self.journal.original(topic, message, now.wall_ms).is_none());
        let (count, bytes) = new.fold((0, 0), |(count, bytes), message| (count + 1, bytes + message.size()));
        if count == 0 {
            return Ok(());
        }
        let backlog = self.journal.backlogs().get(topic).copied().unwrap_or(0);
        let has_memory = match self.message_memory.get(topic) {
            Some(share) => share.can_add(bytes as u64),
            None => self.journal.pending_bytes() == 0 || self.empty_share().can_add(bytes as u64),
        };
        let why = if backlog + bytes > MAX_BACKLOG_BYTES || !has_memory {
            "too many messages wait for their queues"
        } else if !self.id_memory.can_add((ID_BYTES * count) as u64) {
            "its deduplication window is full. Publish again later, or raise memory-bytes of the brokers"
        } else {
            return Ok(());
        };
        Err(RequestError::overloaded(format!("FIFO topic {} takes no messages: {why}", topic.name)))
    }

    fn empty_share(&self) -> Share {
        Share::new(self.exchanges.node.pools().fifo_topics.clone())
    }

    /// Call it after each change of a topic.
    fn count_memory(&mut self, topic: &FifoTopic) {
        self.id_memory.set(self.journal.id_bytes() as u64);
        let share = self.message_memory.remove(topic);
        if let Some(bytes) = self.journal.backlogs().get(topic).copied() {
            let mut share = share.unwrap_or_else(|| self.empty_share());
            share.set(bytes as u64);
            self.message_memory.insert(topic.clone(), share);
        }
    }

    fn send(&self, inbox: &mpsc::UnboundedSender<Arc<Owed>>, pending: Pending<Journaled>) {
        // If the task has failed, the next tick starts another.
        drop(inbox.send(Owed::new(pending, self.partition, self.reporter.clone())));
    }

    /// Starts a task at the topic's first undelivered message.
    fn start_delivery(&mut self, topic: &FifoTopic) {
        let (inbox, messages) = mpsc::unbounded_channel();
        for pending in self.journal.deliverable(topic) {
            self.send(&inbox, pending.clone());
        }
        self.tasks.spawn(deliver::run(self.exchanges.clone(), topic.name.clone(), messages));
        self.deliveries.insert(topic.clone(), inbox);
    }

    /// Starts the deliveries that have not begun, or have failed.
    fn resume_deliveries(&mut self) {
        let is_stopped =
            |topic: &&FifoTopic| self.deliveries.get(*topic).is_none_or(mpsc::UnboundedSender::is_closed);
        let stopped: Vec<FifoTopic> = self.journal.backlogs().keys().filter(is_stopped).cloned().collect();
        for topic in &stopped {
            self.count_memory(topic);
            self.start_delivery(topic);
        }
    }
}

impl StateMachine for FifoMachine {
    type Effects = Changes;
    type Cursor = Cursor;
    const PAUSES_ON_FULL_DISKS: bool = true;

    fn replay(&mut self, batch: &StoredBatch, from: Offset) -> Result<(), String> {
        let changes =
            Changes::read(batch, from).map_err(|e| format!("batch at offset {}: {e}", batch.base_offset))?;
        for change in &changes.0 {
            self.journal.replay(change);
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Changes {
        self.tick(now, false)
    }

    async fn input_changed(&mut self) -> bool {
        let report = self.reports.recv().await;
        self.reported.extend(report);
        true
    }

    fn apply_input(&mut self, _now: Now) -> Changes {
        while let Ok(report) = self.reports.try_recv() {
            self.reported.push(report);
        }
        let (mut changes, mut delivered) = (Changes::default(), BTreeMap::new());
        for report in std::mem::take(&mut self.reported) {
            match report {
                Report::Delivered(topic, sequence) => {
                    delivered.insert(topic, sequence);
                }
                Report::Diverted(topic, sequence, lane, done) => {
                    self.journal.record(Change::Diverted(topic.clone(), sequence, lane), &mut changes.0);
                    self.diverting.push_back(done);
                    self.count_memory(&topic);
                }
            }
        }
        for (topic, sequence) in delivered {
            self.journal.record(Change::Delivered(topic.clone(), sequence), &mut changes.0);
            self.count_memory(&topic);
            if !self.journal.backlogs().contains_key(&topic) {
                self.deliveries.remove(&topic);
            }
        }
        changes
    }

    fn tick(&mut self, now: Now, _stalled: bool) -> Changes {
        while let Some(ended) = self.tasks.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(partition = %self.partition, %error, "the delivery of a FIFO topic failed");
            }
        }
        self.resume_deliveries();
        if now.mono >= self.next_expiry {
            self.next_expiry = now.mono + EXPIRY_INTERVAL;
            self.journal.forget_old_ids(now.wall_ms);
            self.id_memory.set(self.journal.id_bytes() as u64);
        }
        Changes::default()
    }

    fn is_idle(&self) -> bool {
        self.deliveries.is_empty()
    }

    fn durable(&mut self, changes: &Changes) {
        for change in &changes.0 {
            match change {
                Change::Accepted(entry) => {
                    self.journal.mark_durable(entry.sequence);
                    match self.deliveries.get(&entry.topic) {
                        Some(inbox) => {
                            self.send(inbox, Pending { entry: entry.clone(), diverted: BTreeSet::new() });
                        }
                        None => self.start_delivery(&entry.topic),
                    }
                }
                Change::Diverted(..) => {
                    // A send fails only if the lane has stopped waiting.
                    let _waits = self.diverting.pop_front().is_some_and(|done| done.send(()).is_ok());
                }
                Change::Delivered(..) | Change::Remembered(..) | Change::Reached(_) => {}
            }
        }
    }

    fn snapshot_size(&self) -> Option<u64> {
        Some((self.journal.id_bytes() + self.journal.pending_bytes()) as u64)
    }

    fn snapshot_part(
        &self,
        after: Option<&Cursor>,
        max_bytes: usize,
    ) -> (Pieces<'_, Changes>, Option<Cursor>) {
        let (part, next) = self.journal.snapshot_part(after, max_bytes);
        (Box::new(std::iter::once(Changes(part))), next)
    }
}
