//! Remembers small results that were computed from stored schemas.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidemill_metadata::SchemaTable;
use tidemill_types::{Version, schema::MAX_VERSIONS};

/// A schema never changes within a generation of the table. It holds at most one result for each version.
pub(super) struct Memo<K, V>(Mutex<(Version, BTreeMap<K, V>)>);

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(Mutex::new((Version(0), BTreeMap::new())))
    }
}

impl<K: Ord, V: Clone> Memo<K, V> {
    pub(super) fn get(&self, table: &SchemaTable, key: &K) -> Option<V> {
        let (generation, known) = &*self.0.lock();
        known.get(key).filter(|_| *generation == table.position().generation).cloned()
    }

    pub(super) fn insert(&self, table: &SchemaTable, key: K, value: V) -> V {
        let (generation, known) = &mut *self.0.lock();
        if *generation != table.position().generation || known.len() >= MAX_VERSIONS {
            *generation = table.position().generation;
            known.clear();
        }
        known.insert(key, value.clone());
        value
    }
}
