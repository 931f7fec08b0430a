//! Parsed schemas, of which the least recently used are dropped.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidemill_metadata::SchemaTable;
use tidemill_types::{Version, schema::SchemaId};

use crate::{api::schema_records::RecordCodec, memory::Charge};

/// The memory of an entry besides its schema.
const ENTRY_BYTES: usize = 1 << 10;
/// The schemas of one key and one value are kept whatever their size.
const MIN_ENTRIES: usize = 2;

/// A schema, or why it cannot be parsed.
pub(super) type Parsed = Result<Arc<dyn RecordCodec>, String>;
pub(super) type Key = (Version, SchemaId);

/// An erased id can be imported with other content, but only in a later generation.
pub(super) fn key(table: &SchemaTable, id: SchemaId) -> Key {
    (table.position().generation, id)
}

pub(super) struct Cache {
    max_bytes: usize,
    state: Mutex<State>,
}

struct State {
    entries: BTreeMap<Key, Entry>,
    uses: u64,
    charge: Charge,
}

struct Entry {
    parsed: Parsed,
    bytes: usize,
    last_use: u64,
}

impl Cache {
    pub(super) fn new(charge: Charge, max_bytes: usize) -> Self {
        Self { max_bytes, state: Mutex::new(State { entries: BTreeMap::new(), uses: 0, charge }) }
    }

    pub(super) fn get(&self, key: Key) -> Option<Parsed> {
        let state = &mut *self.state.lock();
        let entry = state.entries.get_mut(&key)?;
        state.uses += 1;
        entry.last_use = state.uses;
        Some(entry.parsed.clone())
    }

    pub(super) fn insert(&self, key: Key, parsed: Parsed) -> Parsed {
        let bytes = ENTRY_BYTES + parsed.as_ref().map_or_else(String::len, |codec| codec.memory_bytes());
        // It is declared first, so that the schemas are freed after the lock.
        let mut dropped = Vec::new();
        let state = &mut *self.state.lock();
        state.uses += 1;
        let replaced =
            state.entries.insert(key, Entry { parsed: parsed.clone(), bytes, last_use: state.uses });
        let mut total = state.charge.bytes() + bytes - replaced.map_or(0, |entry| entry.bytes);
        while total > self.max_bytes
            && state.entries.len() > MIN_ENTRIES
            && let Some((&oldest, _)) = state.entries.iter().min_by_key(|(_, entry)| entry.last_use)
            && let Some(entry) = state.entries.remove(&oldest)
        {
            total -= entry.bytes;
            dropped.push(entry);
        }
        state.charge.set(total);
        parsed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Pool;

    #[test]
    fn the_least_recently_used_schemas_make_room() {
        let (pool, key) = (Pool::fixed(1 << 20), |id| (Version(0), SchemaId(id)));
        let cache = Cache::new(pool.empty(None), 3 * ENTRY_BYTES);
        let insert = |id, bytes| drop(cache.insert(key(id), Err("x".repeat(bytes))));
        let kept = || (1..=5).filter(|id| cache.get(key(*id)).is_some()).collect::<Vec<_>>();
        for id in [1, 2, 3, 3] {
            insert(id, 0);
        }
        assert!(cache.get(key(1)).is_some());
        insert(4, 0);
        assert_eq!((kept(), pool.used()), (vec![1, 3, 4], 3 * ENTRY_BYTES as u64));
        insert(5, 10 * ENTRY_BYTES);
        assert_eq!((kept(), pool.used()), (vec![4, 5], 12 * ENTRY_BYTES as u64));
    }
}
