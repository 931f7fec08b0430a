//! Connects the pure state of queues to the runner.

mod changes;
mod reconcile;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemill_broker_base::{
    coordinator::machine::{Pieces, StateMachine},
    limits,
    memory::{Pool, Share},
    metadata::Metadata,
};
use tidemill_partition_log::StoredBatch;
use tidemill_queue::{Admission, Now, Options, PartitionQueue, Record, Store, keys};
use tidemill_record::Limits;
use tidemill_types::{
    GroupName, GroupRecord, Offset, PartitionId, Revision, SessionId, gate::Permit, give_up::GIVE_UP_LEVEL,
};
use tokio::sync::watch;

pub(crate) use self::changes::Changes;
use super::{
    Machines,
    activity::Activities,
    ends::KnownEnds,
    reports::{Report, Reports},
    sessions::Sessions,
    visits::Visits,
};
use crate::catalog::Catalog;

const LIMITS: Limits = Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT };
/// A batch takes no further record once it has this many bytes.
const BATCH_BYTES: usize = 2 << 20;

/// The limits of a partition's queue that uses `own`.
fn memory_limits(pool: &Pool, own: tidemill_queue::Footprint) -> tidemill_queue::Footprint {
    tidemill_queue::Footprint { index: pool.limit(own.index), deliveries: pool.limit(own.deliveries) }
}

pub(crate) fn queue_time(now: tidemill_group::Now) -> Now {
    Now { mono: now.mono, wall_ms: now.wall_ms, jump: now.jump }
}

/// What a queue's state keeps of its definition when it opens a partition.
#[derive(Clone, Copy)]
pub(crate) struct Opening {
    pub(crate) queue_id: u64,
    pub(crate) fifo: bool,
    pub(crate) revision: u64,
}

/// The queues of one partition of the state topic, or the temporary queues of this broker.
pub(crate) struct QueueMachine {
    pub(crate) store: Store,
    metadata: Arc<Metadata>,
    catalog: Arc<Catalog>,
    pool: Pool,
    ends: Arc<KnownEnds>,
    active: Arc<Activities>,
    reports: Arc<Reports>,
    /// The options of the queues in the store, each with the record that it was parsed from.
    options: BTreeMap<GroupName, (Arc<GroupRecord>, Options)>,
    /// The revision of the metadata that the store was last compared with. After `None`, every queue is compared.
    pub(super) reconciled: Option<u64>,
    /// The queues that have to be compared even if the metadata has not changed.
    unchecked: BTreeSet<GroupName>,
    /// The queues whose definitions were lost with the metadata, and whose state waits for a new one.
    undefined: BTreeSet<GroupName>,
    metadata_changes: watch::Receiver<Option<Revision>>,
    /// Whether the metadata is known to have changed since the last tick.
    needs_tick: bool,
    is_temporary: bool,
    sessions: Sessions,
    visits: Visits,
    /// The memory of all queues at their last visits, and of what they have read since.
    share: Share,
}

impl QueueMachine {
    pub(crate) fn new(machines: &Machines) -> Self {
        let share = Share::new(machines.pool.clone());
        Self {
            store: Store::default(),
            metadata: machines.metadata.clone(),
            catalog: machines.catalog.clone(),
            pool: machines.pool.clone(),
            ends: machines.ends.clone(),
            active: machines.active.clone(),
            reports: machines.reports.clone(),
            options: BTreeMap::new(),
            reconciled: None,
            unchecked: BTreeSet::new(),
            undefined: BTreeSet::new(),
            metadata_changes: machines.metadata.mirror().changed(),
            needs_tick: true,
            is_temporary: false,
            sessions: Sessions::default(),
            visits: Visits::default(),
            share,
        }
    }

    pub(crate) fn for_temporary(machines: &Machines) -> Self {
        Self { is_temporary: true, ..Self::new(machines) }
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.is_temporary
    }

    /// Runs an operation that adds messages to a partition, within the memory that is left. `None` if that is not open.
    pub(crate) fn with_memory<T>(
        &mut self,
        name: &GroupName,
        id: PartitionId,
        add: impl FnOnce(&mut PartitionQueue) -> T,
    ) -> Option<T> {
        let partition = self.store.partition_mut(name, id)?;
        let before = partition.memory();
        partition.limit_memory(memory_limits(&self.pool, before));
        let value = add(partition);
        self.share.add(partition.memory().index.saturating_sub(before.index));
        Some(value)
    }

    /// Opens a partition at an offset, unless it is open.
    pub(crate) fn open(
        &mut self,
        name: &GroupName,
        (id, start): (PartitionId, u64),
        opening: Opening,
        now: Now,
    ) {
        let revision = self.metadata.revision_offset() + opening.revision;
        self.store.open(name, id, opening.fifo, (start, revision), now);
        if let Some(partition) = self.store.partition_mut(name, id) {
            partition.identify(opening.queue_id, now);
            partition.store_tally(now);
        }
        self.apply_pause(name);
        self.unchecked.insert(name.clone());
    }

    /// Forgets the messages of a partition, and opens it again at another start. Returns the records that store this.
    pub(crate) fn reopen(
        &mut self,
        name: &GroupName,
        (id, start): (PartitionId, u64),
        opening: Opening,
        now: Now,
        _: Permit,
    ) -> Vec<tidemill_queue::Record> {
        let records = self.store.retire(name, id, false);
        self.open(name, (id, start), opening, now);
        records
    }

    /// Pauses or resumes the queue's state as the metadata says, and returns whether that is a change. Requests do not bring
    /// the pause with their options, because those may be older than it.
    pub(super) fn apply_pause(&mut self, name: &GroupName) -> bool {
        let paused = !self.is_temporary && (self.catalog.is_paused(name) || self.catalog.reads_mirror(name));
        let Some(queue) = self.store.queue_mut(name) else { return false };
        if self.metadata.level().is_at_least(GIVE_UP_LEVEL) {
            queue.partitions.values_mut().for_each(|p| p.store_clocks());
        }
        queue.set_paused(paused)
    }

    pub(crate) fn is_mirrored(&self, id: PartitionId) -> bool {
        !self.is_temporary && self.catalog.is_mirrored(id.topic)
    }

    /// Whether a deletion is checking the queue's conditions, so that it must take no new consumer.
    pub(crate) fn is_closing(&self, name: &GroupName) -> bool {
        let table = self.metadata.mirror().table();
        table.group(name).is_some_and(|queue| queue.config.settings.get(keys::CLOSING).is_some())
    }

    /// A revision of the metadata in which a broker has this session, unless the session has ended or is too new.
    pub(crate) fn live_at(&mut self, session: SessionId, now: Now) -> Option<u64> {
        if !self.sessions.live.contains(&session) {
            self.end_sessions(now);
        }
        self.sessions
            .live
            .contains(&session)
            .then_some(self.metadata.revision_offset() + self.sessions.revision)
    }

    /// Ends the consumers and leases of the sessions that have ended. The next tick stores that.
    fn end_sessions(&mut self, now: Now) {
        self.sessions.refresh(&self.metadata.mirror().table());
        if std::mem::replace(&mut self.sessions.are_applied, true) {
            return;
        }
        let offset = self.metadata.revision_offset();
        let linked =
            self.store.queues().filter(|(name, queue)| queue.has_links() && !self.undefined.contains(*name));
        for name in linked.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let Sessions { live, revision, are_applied } = &mut self.sessions;
            let found = self.store.queue_mut(&name).zip(self.options.get(&name));
            *are_applied &= found.is_some_and(|(queue, (_, options))| {
                queue.end_sessions(live, offset + *revision, options, now)
            });
        }
    }

    /// Frees the messages that have left the temporary queues.
    fn free_messages(&self, changes: &Changes) {
        let mut removed = BTreeMap::<&GroupName, Vec<u64>>::new();
        for record in &changes.records {
            removed.entry(&record.queue).or_default().extend(record.removed());
        }
        for (name, likely) in removed {
            if let Some(hosted) = self.catalog.hosted().get(name)
                && let Some(partition) = self.store.partition(name, hosted.partition())
            {
                hosted.messages.lock().free(partition, &likely);
            }
        }
    }
}

impl StateMachine for QueueMachine {
    type Effects = Changes;
    type Cursor = GroupName;
    const PAUSES_ON_FULL_DISKS: bool = true;

    fn replay(&mut self, batch: &StoredBatch, from: Offset) -> Result<(), String> {
        let at = |e: &dyn std::fmt::Display| format!("batch at offset {}: {e}", batch.base_offset);
        tidemill_record::check_stored(&batch.bytes, &LIMITS).map_err(|e| at(&e))?;
        for record in tidemill_record::records(&batch.bytes, &LIMITS).map_err(|e| at(&e))? {
            let record = record.map_err(|e| at(&e))?;
            if batch.base_offset.0 + i64::from(record.offset_delta) >= from.0 {
                self.store.replay(Record::decode(&record.value.unwrap_or_default()).map_err(|e| at(&e))?);
            }
        }
        Ok(())
    }

    fn start(&mut self, now: tidemill_group::Now) -> Changes {
        self.store.start(queue_time(now));
        self.reconcile()
    }

    /// It only wakes an idle coordinator. The metadata is compared on ticks, which bounds the work while many queues are created.
    async fn input_changed(&mut self) -> bool {
        if self.needs_tick {
            return std::future::pending().await;
        }
        self.metadata_changes.changed().await.is_ok()
    }

    fn apply_input(&mut self, _: tidemill_group::Now) -> Changes {
        self.needs_tick = true;
        Changes::default()
    }

    /// It takes all events that are not stored yet, as the snapshot that may follow requires.
    fn tick(&mut self, now: tidemill_group::Now, _stalled: bool) -> Changes {
        let now = queue_time(now);
        self.metadata_changes.mark_unchanged();
        self.needs_tick = false;
        let mut changes = self.reconcile();
        self.end_sessions(now);
        self.visits.wake_due(&mut self.store, now);
        let records = self.store.sweep(|name, queue| {
            let mut report = |report| changes.reports.push((name.clone(), report));
            if !self.is_temporary {
                report(Report::Changed);
            }
            // State that was stored below feature level 11 has no tally yet.
            queue.partitions.values_mut().for_each(|p| p.store_tally(now));
            if self.metadata.level().is_at_least(GIVE_UP_LEVEL) {
                queue.partitions.values_mut().for_each(|p| p.store_clocks());
            }
            let mut memory = 0;
            for partition in queue.partitions.values_mut().filter(|p| !p.is_empty()) {
                let used = partition.memory();
                memory += used.index + used.deliveries;
                partition.limit_memory(memory_limits(&self.pool, used));
                if partition.admission() != Admission::All {
                    report(Report::Restricted);
                }
            }
            let Some((_, options)) = self.options.get(name) else {
                return self.visits.note(name, memory, None);
            };
            if queue.expire(options, now) {
                report(Report::Abandoned);
            }
            if queue.partitions.values().any(|p| !p.is_empty()) {
                queue.dispatch(options, now);
                if queue.partitions.values().any(|p| p.has_pending()) {
                    report(Report::MovesDue);
                }
                changes.touched.push(name.clone());
            }
            queue.note_progress(now);
            self.visits.note(name, memory, queue.next_visit(options, now));
        });
        self.share.set(self.visits.total_memory());
        changes.records.extend(records);
        changes
    }

    fn is_idle(&self) -> bool {
        let has_work = self.needs_tick || !self.unchecked.is_empty() || !self.sessions.are_applied;
        !has_work && self.store.is_idle() && self.visits.is_idle()
    }

    fn durable(&mut self, changes: &Changes) {
        if self.is_temporary {
            self.free_messages(changes);
        }
        for (name, report) in &changes.reports {
            self.reports.add(name, *report);
        }
    }

    fn snapshot_size(&self) -> Option<u64> {
        Some(self.store.snapshot_size())
    }

    fn snapshot_part(
        &self,
        after: Option<&GroupName>,
        max_bytes: usize,
    ) -> (Pieces<'_, Changes>, Option<GroupName>) {
        let (mut records, next) = self.store.snapshot_records(after, max_bytes);
        let pieces = std::iter::from_fn(move || {
            let (mut piece, mut bytes) = (Changes::default(), 0);
            while bytes < BATCH_BYTES
                && let Some(record) = records.next()
            {
                bytes += record.size();
                piece.records.push(record);
            }
            (bytes > 0).then_some(piece)
        });
        (Box::new(pieces), next)
    }
}
