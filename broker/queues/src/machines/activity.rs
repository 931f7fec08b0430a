//! What the requests and tasks of one queue share at its coordinator. It exists only while one of them runs.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak, atomic::AtomicUsize},
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_broker_base::{
    coordinator::{handle::Handle, machine::Effects},
    deadline::Deadline,
    error::RequestError,
    memory::Charge,
    metadata::{Topic, name_of},
};
use tidemill_partition_log::PartitionLog;
use tidemill_queue::{Now, PartitionQueue, Store, keys};
use tidemill_types::{Epoch, ErrorCode, GroupName, PartitionId};
use tokio::sync::oneshot;

use super::{
    Machines,
    feeds::Feeds,
    machine::{Changes, Opening, QueueMachine, queue_time},
    polls::LinkWatches,
    redrives::Redrives,
    waiting::WaitingReceives,
    withheld::Withheld,
};
use crate::{
    catalog::{
        definition::{Definition, unknown_queue},
        storage::Storage,
    },
    state_topic,
};

/// Longest wait for a coordinator to be assigned or loaded.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);
/// The memory of a stored queue that is in use, with the task of one feed. A temporary queue has its own charge.
const ACTIVITY_BYTES: usize = 7 << 10;

pub(crate) struct Activity {
    pub(crate) name: GroupName,
    /// A queue that is created again under the name gets another activity.
    pub(crate) queue_id: u64,
    pub(crate) handle: Handle<QueueMachine>,
    pub(crate) storage: Storage,
    pub(crate) feeds: Mutex<Feeds>,
    /// Ends the long waits of feeds and polls when a partition is closed or opened again, or becomes or stops being a mirror.
    pub(crate) reopened: tokio::sync::watch::Sender<()>,
    pub(crate) link_watches: LinkWatches,
    pub(crate) withheld: Mutex<Withheld>,
    /// Only the holder fetches bodies, because others probably need the same records.
    pub(crate) reading: tokio::sync::Mutex<()>,
    /// Held by the task that moves messages.
    pub(crate) mover: Arc<tokio::sync::Mutex<()>>,
    /// Whether that task has found messages that cannot move until somebody changes the configuration.
    pub(crate) moves_blocked: tokio::sync::watch::Sender<bool>,
    /// The average size of the messages that were delivered last, or 0.
    pub(crate) message_bytes: AtomicUsize,
    pub(crate) waiting_receives: WaitingReceives,
    pub(crate) redrives: Redrives,
    _memory: Charge,
}

/// Runs an operation, unless the state under this name is that of another queue.
pub(crate) fn on_queue<T>(
    machine: &mut QueueMachine,
    (name, queue_id): (GroupName, u64),
    now: Now,
    operation: impl FnOnce(&mut QueueMachine, GroupName, Now) -> (Changes, T),
) -> (Changes, Option<T>) {
    let mut closed = None;
    if machine.store.belongs_to_another(&name, queue_id) {
        let changes = machine.recheck(&name);
        if machine.store.belongs_to_another(&name, queue_id) {
            return (changes, None);
        }
        closed = Some(changes);
    }
    let (changes, value) = operation(machine, name, now);
    let Some(mut closed) = closed else { return (changes, Some(value)) };
    closed.merge(changes);
    (closed, Some(value))
}

fn recreated() -> RequestError {
    RequestError::not_ready("the queue was deleted and created again")
}

impl Activity {
    /// Runs an operation on the state of this queue, and never on that of another with its name. Returns once the changes
    /// and everything before them are durable.
    pub(crate) async fn apply<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut QueueMachine, GroupName, Now) -> (Changes, T) + Send + 'static,
    ) -> Result<T, RequestError> {
        let (name, queue_id) = (self.name.clone(), self.queue_id);
        let applied = self.handle.apply(deadline, move |machine, now| {
            on_queue(machine, (name, queue_id), queue_time(now), operation)
        });
        applied.await?.ok_or_else(recreated)
    }

    /// [`Self::apply`], but it returns before the changes are durable. No client may get the result, and the caller must be a
    /// task that ends with the coordinator, because a failed write discards the changes.
    pub(crate) async fn apply_ahead<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut QueueMachine, GroupName, Now) -> (Changes, T) + Send + 'static,
    ) -> Result<T, RequestError> {
        let (id, (tx, rx)) = ((self.name.clone(), self.queue_id), oneshot::channel::<Option<T>>());
        self.handle.submit(move |machine, now| {
            let (changes, value) = on_queue(machine, id, queue_time(now), operation);
            // A send fails only if the caller has stopped waiting.
            drop(tx.send(value));
            changes
        })?;
        let applied = deadline.bound(rx).await.map_err(|_| RequestError::deadline_unknown())?;
        applied.map_err(|_| RequestError::not_ready("the coordinator moved"))?.ok_or_else(recreated)
    }

    pub(crate) fn opening(&self, queue: &Definition) -> Opening {
        Opening { queue_id: self.queue_id, fifo: queue.is_fifo(), revision: queue.revision }
    }

    /// Runs an operation on the queue, and returns once it and everything before it is durable.
    pub(crate) async fn update<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut Store, &GroupName, Now) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let applied = self.apply(deadline, move |machine, name, now| {
            let value = operation(&mut machine.store, &name, now);
            (Changes::of(machine.store.drain(&name), name), value)
        });
        applied.await
    }

    /// [`Self::update`] for an operation whose events follow from the partitions and the time, so that they can be derived
    /// again. While the disks are full, they stay in the journal.
    pub(crate) async fn observe<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut Store, &GroupName, Now) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        if !self.handle.disks_are_full() {
            return self.update(deadline, operation).await;
        }
        let applied = self.apply(deadline, move |machine, name, now| {
            (Changes::default(), operation(&mut machine.store, &name, now))
        });
        applied.await
    }

    /// [`Self::update`] for one partition. `None` if that is not open.
    pub(crate) async fn update_partition<T: Send + 'static>(
        &self,
        deadline: Deadline,
        id: PartitionId,
        operation: impl FnOnce(&mut PartitionQueue, Now) -> T + Send + 'static,
    ) -> Result<Option<T>, RequestError> {
        self.update(deadline, move |store, name, now| {
            store.partition_mut(name, id).map(|p| operation(p, now))
        })
        .await
    }
}

/// The error of an operation that has to store the state of a queue.
pub(crate) fn disk_full(name: &GroupName) -> RequestError {
    let why = format!("the bookies' disks are full, so the state of queue {name} cannot be stored");
    RequestError::new(ErrorCode::DiskFull, why)
}

/// The queues that have a request or a task running here.
pub(super) type Activities = Mutex<BTreeMap<GroupName, Weak<Activity>>>;

impl Machines {
    /// The activity of a queue that this broker coordinates. After an error nothing was done.
    pub(crate) async fn activity(
        &self,
        name: &GroupName,
        deadline: Deadline,
    ) -> Result<Arc<Activity>, RequestError> {
        if self.catalog.host_session(name).is_some() {
            return self.temporary_activity(name);
        }
        self.groups.restoring.check(name)?;
        let deadline = deadline.at_most(COORDINATOR_TIMEOUT);
        let (topic, log) = self.state_log(name, deadline).await?;
        match self.coordinators.get(&log, &name_of(&topic, log.id()), deadline).await {
            Ok(handle) => Ok(self.activity_at(&handle, name)),
            // A coordinator that has something to store at its start cannot finish loading.
            Err(e) if e.code() == ErrorCode::NotReady && log.disks_are_full() => Err(disk_full(name)),
            Err(e) => Err(e),
        }
    }

    /// The state topic, and its partition that holds a queue which this broker coordinates.
    pub(crate) async fn state_log(
        &self,
        name: &GroupName,
        deadline: Deadline,
    ) -> Result<(Topic, Arc<PartitionLog>), RequestError> {
        let topic =
            self.metadata.topic(state_topic::NAME).map_err(|e| RequestError::not_ready(&e.to_string()))?;
        let id = state_topic::partition_of(&topic, name);
        let log =
            self.ownership.ready_log(&topic, id, Epoch(0), deadline.at_most(COORDINATOR_TIMEOUT)).await?;
        Ok((topic, log))
    }

    pub(crate) fn activity_at(&self, handle: &Handle<QueueMachine>, name: &GroupName) -> Arc<Activity> {
        let stored =
            self.metadata.mirror().table().group(name).and_then(|g| g.config.settings.parse(keys::ID));
        self.activity_of(handle, name, stored.unwrap_or(0), Storage::Log)
    }

    fn activity_of(
        &self,
        handle: &Handle<QueueMachine>,
        name: &GroupName,
        queue_id: u64,
        storage: Storage,
    ) -> Arc<Activity> {
        let mut active = self.active.lock();
        let found = active.get(name).and_then(Weak::upgrade);
        if let Some(activity) = found.filter(|a| a.queue_id == queue_id && a.handle.is_same(handle)) {
            return activity;
        }
        let activity = Arc::new(Activity {
            name: name.clone(),
            queue_id,
            handle: handle.clone(),
            _memory: self.node.pools().objects.count(None, storage.hosted().map_or(ACTIVITY_BYTES, |_| 0)),
            storage,
            feeds: Mutex::default(),
            reopened: tokio::sync::watch::Sender::new(()),
            link_watches: LinkWatches::default(),
            withheld: Mutex::default(),
            reading: tokio::sync::Mutex::default(),
            mover: Arc::default(),
            moves_blocked: tokio::sync::watch::Sender::new(false),
            message_bytes: AtomicUsize::new(0),
            waiting_receives: WaitingReceives::default(),
            redrives: Redrives::default(),
        });
        active.insert(name.clone(), Arc::downgrade(&activity));
        activity
    }

    /// Runs a task of a queue until it ends or the coordinator stops.
    pub(crate) fn spawn_for(&self, activity: &Activity, task: impl Future<Output = ()> + Send + 'static) {
        let (handle, stopping, task) =
            (activity.handle.clone(), self.node.stopping().clone(), Box::pin(task));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = stopping.cancelled() => {}
                () = handle.stopped() => {}
                () = task => {}
            }
        });
    }

    /// The queue that `activity` belongs to, unless it was deleted since.
    pub(crate) fn definition_for(&self, activity: &Activity) -> Result<Definition, RequestError> {
        let queue = self.catalog.definition(&activity.name)?;
        if queue.options.id == activity.queue_id { Ok(queue) } else { Err(unknown_queue(&activity.name)) }
    }

    /// The activity of a temporary queue that this broker holds.
    pub(crate) fn temporary_activity(&self, name: &GroupName) -> Result<Arc<Activity>, RequestError> {
        let queue = self.catalog.temporary_definition(name).filter(|queue| queue.storage.hosted().is_some());
        let queue = queue.ok_or_else(|| unknown_queue(name))?;
        Ok(self.activity_of(&self.temporary, name, queue.options.id, queue.storage))
    }
}
