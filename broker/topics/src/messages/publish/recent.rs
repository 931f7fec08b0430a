//! A map that forgets its oldest entries.

use std::{collections::HashMap, hash::Hash};

/// Keeps at least the `N` entries that were inserted last, and at most twice as many.
pub(super) struct Recent<K, V, const N: usize>([HashMap<K, V>; 2]);

impl<K, V, const N: usize> Default for Recent<K, V, N> {
    fn default() -> Self {
        Self([HashMap::new(), HashMap::new()])
    }
}

impl<K: Eq + Hash, V, const N: usize> Recent<K, V, N> {
    pub(super) fn insert(&mut self, key: K, value: V) {
        if self.0[0].len() >= N {
            self.0.swap(0, 1);
            self.0[0].clear();
        }
        self.0[0].insert(key, value);
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.0[0].get(key).or_else(|| self.0[1].get(key))
    }
}
