//! What the reconciles of one kind share.

use std::sync::Arc;

use kube::runtime::{
    reflector::{ObjectRef, Store},
    watcher::Event,
};
use tokio::sync::{mpsc::Sender, watch};

use super::{Kind, handover::Departures, history::History};
use crate::{context::Context, controller::parent::Parents};

/// The caches and the state of one kind's controller.
pub(crate) struct Shared<K: Kind> {
    pub(crate) context: Arc<Context>,
    pub(crate) parents: Parents,
    /// All watched objects of the kind.
    pub(crate) objects: Store<K>,
    pub(crate) state: K::State,
    pub(super) history: History,
    pub(super) departures: Departures,
    is_listed: watch::Sender<bool>,
    wake_ups: Sender<ObjectRef<K>>,
}

impl<K: Kind> Shared<K> {
    pub(super) fn new(
        context: Arc<Context>,
        parents: Parents,
        objects: Store<K>,
        wake_ups: Sender<ObjectRef<K>>,
    ) -> Self {
        Self {
            context,
            parents,
            objects,
            state: K::State::default(),
            history: History::default(),
            departures: Departures::default(),
            is_listed: watch::Sender::new(false),
            wake_ups,
        }
    }

    /// Waits until `objects` is complete. The store itself can wake only one task, which is the controller.
    pub(crate) async fn listed(&self) {
        let mut is_listed = self.is_listed.subscribe();
        // The sender is part of `self`, so this cannot fail.
        let _is_closed = is_listed.wait_for(|is_listed| *is_listed).await.is_err();
    }

    /// The objects for a trigger to yield. Their next reconcile is not mistaken for the echo of a status write.
    pub(crate) fn select(&self, is_wanted: &dyn Fn(&K) -> bool) -> Vec<ObjectRef<K>> {
        let mut selected = Vec::new();
        for object in self.objects.state_filter(is_wanted) {
            self.history.wake(object.object_key());
            selected.push(ObjectRef::from_obj(&*object));
        }
        selected
    }

    /// Requests a reconcile of the object with this namespace and name.
    pub(crate) fn wake(&self, (namespace, name): (&str, &str)) {
        self.history.wake((namespace, name));
        if let Err(error) = self.wake_ups.try_send(ObjectRef::new(name).within(namespace)) {
            tracing::debug!(kind = K::LABEL, namespace, name, %error, "an object has to wait for its next resync");
        }
    }

    /// Requests a reconcile of each wanted object.
    pub(crate) fn wake_all(&self, is_wanted: &dyn Fn(&K) -> bool) {
        for object in self.objects.state_filter(is_wanted) {
            self.wake(object.object_key());
        }
    }

    fn wake_successors(&self, former: &K) {
        self.wake_all(&|other| other.declares_same(former) && !other.is_deleted());
    }

    /// Handles an event that the cache already has.
    pub(super) fn observe(&self, event: &Event<K>) {
        match event {
            Event::Apply(object) => {
                if object.is_deleted() {
                    self.wake_successors(object);
                }
                object.changed(self);
            }
            Event::Delete(object) => {
                self.history.forget(object.object_key());
                self.departures.record(object.meta().uid.clone().unwrap_or_default());
                self.wake_successors(object);
                object.changed(self);
            }
            Event::InitDone => {
                // A watch that lists again has no events for the objects that were deleted meanwhile.
                self.history.retain(&|(namespace, name)| {
                    self.objects.get(&ObjectRef::new(name).within(namespace)).is_some()
                });
                // The reconciles that such a list has started may have read the cache before it was replaced.
                if self.is_listed.send_replace(true) {
                    self.wake_all(&|object| object.is_deleted() || !object.is_settled());
                }
            }
            Event::Init | Event::InitApply(_) => {}
        }
    }
}
