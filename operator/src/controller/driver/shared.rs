//! What the reconciles of one kind share.

use std::sync::Arc;

use kube::runtime::{
    reflector::{ObjectRef, Store},
    watcher::Event,
};
use tokio::sync::mpsc::Sender;

use super::{Kind, history::History};
use crate::{context::Context, controller::parent::Parents};

/// The caches and the state of one kind's controller.
pub(crate) struct Shared<K: Kind> {
    pub(crate) context: Arc<Context>,
    pub(crate) parents: Parents,
    /// All watched objects of the kind.
    pub(crate) objects: Store<K>,
    pub(crate) state: K::State,
    pub(super) history: History,
    wake_ups: Sender<ObjectRef<K>>,
}

impl<K: Kind> Shared<K> {
    pub(super) fn new(
        context: Arc<Context>,
        parents: Parents,
        objects: Store<K>,
        wake_ups: Sender<ObjectRef<K>>,
    ) -> Self {
        Self { context, parents, objects, state: K::State::default(), history: History::default(), wake_ups }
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

    /// Handles an event that the cache already has.
    pub(super) fn observe(&self, event: &Event<K>) {
        match event {
            Event::Apply(object) => object.changed(self),
            Event::Delete(object) => {
                self.history.forget(object.object_key());
                object.changed(self);
            }
            // A watch that lists again has no events for the objects that were deleted meanwhile.
            Event::InitDone => self.history.retain(&|(namespace, name)| {
                self.objects.get(&ObjectRef::new(name).within(namespace)).is_some()
            }),
            Event::Init | Event::InitApply(_) => {}
        }
    }
}
