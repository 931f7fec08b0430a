//! How requests reach the coordinators of this broker.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::future::BoxFuture;
use parking_lot::RwLock;
use tidemill_group::Now;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_runtime::Opaque;
use tidemill_types::{Epoch, ErrorCode, PartitionId};
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    inbox::{Deferred, Operation, Reply, Waiter},
    machine::{Effects, StateMachine},
};
use crate::{deadline::Deadline, error::RequestError, metadata::Metadata, ownership::Ownership};

/// The state of a coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Loading,
    Serving,
    /// The log cannot be replayed. Every request gets this reason.
    Broken(String),
}

/// One running coordinator.
pub struct Handle<M: StateMachine> {
    /// `None` for a [volatile](super::volatile) coordinator.
    pub(super) log: Option<Arc<PartitionLog>>,
    pub(super) operations: mpsc::Sender<Operation<M, M::Effects>>,
    /// Parked requests that the runner checks before it applies the waiting `operations`.
    pub(super) polls: mpsc::Sender<Operation<M, M::Effects>>,
    pub(super) stage: watch::Receiver<Stage>,
}

impl<M: StateMachine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self {
            log: self.log.clone(),
            operations: self.operations.clone(),
            polls: self.polls.clone(),
            stage: self.stage.clone(),
        }
    }
}

type Response<T> = oneshot::Sender<Result<T, RequestError>>;

fn reply<T: Send + 'static>(tx: Response<T>, value: T) -> Reply {
    // A send fails only if the caller has stopped waiting.
    Box::new(move |failed| drop(tx.send(failed.map_or(Ok(value), Err))))
}

/// A client must retry while the state is loading. It must never conclude that something, such as a committed offset, is absent.
fn loading(partition: impl std::fmt::Display) -> RequestError {
    RequestError::not_ready(&format!("the coordinator in {partition} is loading"))
}

impl<M: StateMachine> Handle<M> {
    /// Whether it has finished loading.
    pub fn is_serving(&self) -> bool {
        *self.stage.borrow() == Stage::Serving
    }

    /// Whether an operation with records would fail with `DISK_FULL`, and make the coordinator load its state again.
    pub fn disks_are_full(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.disks_are_full())
    }

    fn has_epoch(&self, epoch: Epoch) -> bool {
        self.log.as_ref().is_some_and(|log| log.epoch() == epoch)
    }

    /// Applies an operation and returns its result once its records are durable. An operation without records returns after
    /// an ownership check that began after it arrived.
    ///
    /// # Errors
    /// `OUTCOME_UNKNOWN` and `DEADLINE_EXCEEDED` mean that it may have been applied. After other errors it was not.
    pub async fn apply<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut M, Now) -> (M::Effects, T) + Send + 'static,
    ) -> Result<T, RequestError> {
        let (tx, rx) = oneshot::channel();
        self.enqueue(Operation::Apply(Box::new(move |machine, now| {
            let (effects, value) = operation(machine, now);
            (effects, reply(tx, value))
        })))?;
        let response = deadline.bound(rx).await.map_err(|_| RequestError::deadline_unknown())?;
        response.map_err(|_| RequestError::outcome_unknown("the coordinator stopped"))?
    }

    /// [`Self::apply`] once `is_ready` holds, in the same entry as the change that makes it hold. That saves the write which
    /// [`Self::park`] would wait for. The operations of one `key` take turns, so they must wait for the same condition.
    ///
    /// Returns `None` if the operation was not applied before `until` resolved or the coordinator stopped.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub async fn apply_when<T: Send + 'static>(
        &self,
        deadline: Deadline,
        until: BoxFuture<'_, ()>,
        key: <M::Effects as Effects>::Key,
        is_ready: impl Fn(&M) -> bool + Send + 'static,
        operation: impl FnOnce(&mut M, Now) -> (M::Effects, T) + Send + 'static,
    ) -> Result<Option<T>, RequestError> {
        let (tx, mut rx) = oneshot::channel::<Result<T, RequestError>>();
        let claimed = Arc::new(AtomicBool::new(false));
        self.enqueue(Operation::Defer(
            key,
            Deferred {
                is_ready: Box::new(is_ready),
                apply: Box::new(move |machine, now| {
                    let (effects, value) = operation(machine, now);
                    (effects, reply(tx, value))
                }),
                claimed: Arc::downgrade(&claimed),
            },
        ))?;
        let early = tokio::select! {
            biased;
            response = &mut rx => Some(response),
            () = until => None,
        };
        if !claimed.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        let response = match early {
            Some(response) => response,
            None => deadline.bound(rx).await.map_err(|_| RequestError::deadline_unknown())?,
        };
        response.map_err(|_| RequestError::outcome_unknown("the coordinator stopped"))?.map(Some)
    }

    /// Queues an operation whose outcome nobody waits for.
    pub fn submit(
        &self,
        operation: impl FnOnce(&mut M, Now) -> M::Effects + Send + 'static,
    ) -> Result<(), RequestError> {
        self.enqueue(Operation::Apply(Box::new(move |machine, now| {
            (operation(machine, now), Box::new(drop))
        })))
    }

    /// Whether both handles lead to the same state in memory.
    pub fn is_same(&self, other: &Self) -> bool {
        self.operations.same_channel(&other.operations)
    }

    /// Resolves once the coordinator has stopped.
    pub async fn stopped(&self) {
        self.operations.closed().await;
    }

    /// Reads the latest state.
    pub async fn query<T: Send + 'static>(
        &self,
        deadline: Deadline,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.apply(deadline, |machine, _| (M::Effects::default(), read(machine))).await
    }

    /// Parks a request until `condition` returns a value, and returns that once the state it saw is durable. The condition is
    /// checked on arrival and after every change that touches `key`. Dropping the future withdraws the request.
    pub async fn park<T: Send + 'static>(
        &self,
        key: <M::Effects as Effects>::Key,
        condition: impl FnMut(&M) -> Option<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        let (tx, rx) = oneshot::channel();
        self.enqueue(Operation::Park(key, Box::new(Parked { tx: Some(tx), condition })))?;
        // Waiting changes nothing, so a retry is safe however the coordinator stopped.
        let moved = || RequestError::new(ErrorCode::NotReady, "the coordinator moved");
        rx.await.map_err(|_| moved())?.map_err(|_| moved())
    }

    /// [`Self::park`] that continues after each value, until the receiver is dropped or the coordinator stops. `condition` must
    /// limit the number of values. The first check overtakes the operations that are not applied yet, and does not wait for their
    /// write.
    pub fn watch<T: Send + 'static>(
        &self,
        key: <M::Effects as Effects>::Key,
        condition: impl FnMut(&M) -> Option<T> + Send + 'static,
    ) -> Result<mpsc::UnboundedReceiver<T>, RequestError> {
        let (tx, rx) = mpsc::unbounded_channel();
        self.enqueue_in(&self.polls, Operation::Park(key, Box::new(Watching { tx, condition })))?;
        Ok(rx)
    }

    fn enqueue(&self, operation: Operation<M, M::Effects>) -> Result<(), RequestError> {
        self.enqueue_in(&self.operations, operation)
    }

    fn enqueue_in(
        &self,
        queue: &mpsc::Sender<Operation<M, M::Effects>>,
        operation: Operation<M, M::Effects>,
    ) -> Result<(), RequestError> {
        queue.try_send(operation).map_err(|e| match e {
            mpsc::error::TrySendError::Full(_) => {
                RequestError::overloaded("too many requests are waiting for this coordinator")
            }
            mpsc::error::TrySendError::Closed(_) => {
                self.log.as_ref().map_or_else(RequestError::stopping, |log| loading(log.id()))
            }
        })
    }
}

struct Parked<T, F> {
    tx: Option<Response<T>>,
    condition: F,
}

impl<M, T: Send + 'static, F: FnMut(&M) -> Option<T> + Send> Waiter<M> for Parked<T, F> {
    fn check(&mut self, machine: &M) -> Option<Reply> {
        let value = (self.condition)(machine)?;
        Some(reply(self.tx.take()?, value))
    }

    fn is_abandoned(&self) -> bool {
        self.tx.as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}

struct Watching<T, F> {
    tx: mpsc::UnboundedSender<T>,
    condition: F,
}

impl<M, T: Send + 'static, F: FnMut(&M) -> Option<T> + Send> Waiter<M> for Watching<T, F> {
    fn check(&mut self, machine: &M) -> Option<Reply> {
        if self.tx.is_closed() {
            return None;
        }
        let (value, tx) = ((self.condition)(machine)?, self.tx.clone());
        Some(Box::new(move |failed| {
            // After a failure the coordinator stops, which closes the channel. A send fails only if the receiver is gone.
            if failed.is_none() {
                drop(tx.send(value));
            }
        }))
    }

    fn is_abandoned(&self) -> bool {
        self.tx.is_closed()
    }

    fn repeats(&self) -> bool {
        true
    }
}

/// All coordinators of one kind on this broker.
pub struct Coordinators<M: StateMachine> {
    handles: Opaque<RwLock<HashMap<PartitionId, Handle<M>>>>,
    changed: watch::Sender<()>,
}

impl<M: StateMachine> Default for Coordinators<M> {
    fn default() -> Self {
        Self { handles: Opaque::new(RwLock::default()), changed: watch::Sender::new(()) }
    }
}

impl<M: StateMachine> Coordinators<M> {
    /// The coordinator on a log that this broker serves. Waits for it to start and load. `name` names the partition in errors.
    pub async fn get(
        &self,
        log: &PartitionLog,
        name: &str,
        deadline: Deadline,
    ) -> Result<Handle<M>, RequestError> {
        let mut changed = self.changed.subscribe();
        let handle = loop {
            changed.mark_unchanged();
            let found = self.handles.read().get(&log.id()).filter(|h| h.has_epoch(log.epoch())).cloned();
            if let Some(handle) = found {
                break handle;
            }
            if !matches!(deadline.bound(changed.changed()).await, Ok(Ok(()))) {
                return Err(loading(name));
            }
        };
        let mut stage = handle.stage.clone();
        let loaded = deadline.bound(stage.wait_for(|s| *s != Stage::Loading)).await;
        match loaded.map(|r| r.map(|s| s.clone())) {
            Ok(Ok(Stage::Serving)) => Ok(handle),
            Ok(Ok(Stage::Broken(why))) => Err(RequestError::new(ErrorCode::Corrupt, why)),
            _ => Err(loading(name)),
        }
    }

    /// Each coordinator with the index of its partition.
    pub fn all(&self) -> Vec<(u32, Handle<M>)> {
        self.handles.read().iter().map(|(id, h)| (id.index, h.clone())).collect()
    }

    /// The partitions of the topic `name` whose logs this broker serves, but not their coordinators, each with the reason.
    pub fn stopped(
        &self,
        metadata: &Metadata,
        ownership: &Ownership,
        name: &str,
    ) -> Vec<(PartitionId, String)> {
        let Ok(topic) = metadata.topic(name) else { return Vec::new() };
        let is_served =
            |id: &PartitionId| ownership.owned().log(*id).is_some_and(|log| log.state() == LogState::Serving);
        let why = |id: &PartitionId| {
            // The handle of a task that has panicked stays.
            let handle = self.handles.read().get(id).filter(|h| !h.operations.is_closed()).cloned();
            match handle.map(|handle| handle.stage.borrow().clone()) {
                Some(Stage::Serving) => None,
                Some(Stage::Loading) => Some("the coordinator is still loading".to_owned()),
                Some(Stage::Broken(why)) => Some(why),
                None => Some("the coordinator has stopped; the broker's log has the reason".to_owned()),
            }
        };
        topic.partitions().filter(is_served).filter_map(|id| Some((id, why(&id)?))).collect()
    }

    pub(super) fn insert(&self, id: PartitionId, handle: Handle<M>) {
        self.handles.write().insert(id, handle);
        self.changed.send_replace(());
    }

    pub(super) fn remove(&self, id: PartitionId, epoch: Epoch) {
        let mut handles = self.handles.write();
        if handles.get(&id).is_some_and(|h| h.has_epoch(epoch)) {
            handles.remove(&id);
        }
        drop(handles);
        self.changed.send_replace(());
    }
}
