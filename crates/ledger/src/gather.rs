//! What is asked of one bookie at nearly the same time shares a call: a call costs more than most of what it asks.

use std::{collections::HashMap, hash::Hash, sync::Arc, time::Duration};

use parking_lot::Mutex;

/// Most elements that a bookie takes in a call.
pub(crate) const MAX_CALL: usize = 1_000;
/// How long the first one waits for company.
const GATHER: Duration = Duration::from_millis(1);

/// Elements that wait for their call, by whom it goes to.
pub(crate) struct Gather<K, T> {
    waiting: Arc<Mutex<HashMap<K, Vec<T>>>>,
}

impl<K, T> Default for Gather<K, T> {
    fn default() -> Self {
        Self { waiting: Arc::default() }
    }
}

impl<K: Copy + Eq + Hash + Send + 'static, T: Send + 'static> Gather<K, T> {
    /// Adds an element. The `send` of the first one gets all, in their order, on a task of its own.
    pub(crate) fn join<F>(&self, to: K, element: T, send: impl FnOnce(Vec<T>) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        let mut waiting = self.waiting.lock();
        let list = waiting.entry(to).or_default();
        list.push(element);
        if list.len() > 1 {
            return;
        }
        drop(waiting);
        let waiting = self.waiting.clone();
        tokio::spawn(async move {
            tokio::time::sleep(GATHER).await;
            let list = waiting.lock().remove(&to).unwrap_or_default();
            send(list).await;
        });
    }
}
