//! What a coordinator does when memory is short.
//!
//! A client that invents an id for every run leaves ids behind that would be kept for days. They differ only in digits, so they
//! form a *family*. The members of a large family are refused and forgotten first, which spares the ids of other applications.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use crate::{Coordinator, TransactionError, TransactionalId, log::Record};

/// An id is never forgotten sooner after its last use. Kafka's clients repeat a request for at most this long by default.
pub const MIN_IDLE_MS: i64 = 2 * 60_000;
/// A family is large if it has a quarter of the ids, and at least this many.
const LARGE_FAMILY: usize = 32;
/// A transaction may have this many participants however short memory is.
const FEW_PARTICIPANTS: usize = 16;

/// How short memory is. Each level includes the rules of those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pressure {
    /// Nothing is refused.
    #[default]
    None,
    /// Large families get no new ids.
    Low,
    /// Transactions get only a few participants, and those of large families no more.
    High,
    /// No new id fits.
    Full,
}

impl Pressure {
    /// The level at which ids use `used` bytes, and could get `room` more.
    #[must_use]
    pub fn of(used: u64, room: u64) -> Self {
        match room {
            0 => Self::Full,
            _ if room < used / 8 => Self::High,
            _ if room < used / 4 => Self::Low,
            _ => Self::None,
        }
    }
}

/// Equal for ids that differ only in hexadecimal digits, as those with a counter, a time or a UUID do.
fn family(id: &TransactionalId) -> u64 {
    let mut hasher = DefaultHasher::new();
    id.as_str().bytes().filter(|byte| !byte.is_ascii_hexdigit()).for_each(|byte| byte.hash(&mut hasher));
    hasher.finish()
}

impl Coordinator {
    /// Sets the level for the following operations.
    pub fn set_pressure(&mut self, pressure: Pressure) {
        self.pressure = pressure;
    }

    /// Whether it has the most ids that its settings allow.
    #[must_use]
    pub fn has_most_ids(&self) -> bool {
        self.entries().len() >= self.settings.max_ids
    }

    /// Finds the large families. It visits every id, so call it at intervals, and only under pressure.
    pub fn find_large_families(&mut self) {
        let mut sizes: BTreeMap<u64, usize> = BTreeMap::new();
        for (id, _) in self.entries() {
            *sizes.entry(family(id)).or_default() += 1;
        }
        let large = LARGE_FAMILY.max(self.entries().len().div_ceil(4));
        self.large_families =
            sizes.into_iter().filter(|(_, size)| *size >= large).map(|(key, _)| key).collect();
    }

    /// Forgets up to an eighth of the ids, those that were idle the longest, and returns their number. If there are large
    /// families, it forgets only their members. `wall_ms` must be a time that has certainly passed.
    pub fn forget_idle_ids(&mut self, wall_ms: i64) -> usize {
        let before = wall_ms.saturating_sub(MIN_IDLE_MS);
        let mut idle: Vec<(i64, &TransactionalId)> = self
            .entries()
            .filter(|(_, entry)| entry.transaction.is_none() && entry.updated_ms <= before)
            .filter(|(id, _)| self.large_families.is_empty() || self.is_in_large_family(id))
            .map(|(id, entry)| (entry.updated_ms, id))
            .collect();
        idle.sort_unstable();
        idle.truncate(self.entries().len().div_ceil(8));
        let records: Vec<Record> =
            idle.into_iter().map(|(_, id)| Record { id: id.clone(), entry: None }).collect();
        let count = records.len();
        for record in records {
            self.append(record);
        }
        count
    }

    pub(crate) fn check_memory_for_id(&self, id: &TransactionalId) -> Result<(), TransactionError> {
        let fits = match self.pressure {
            Pressure::None => true,
            Pressure::Low | Pressure::High => !self.is_in_large_family(id),
            Pressure::Full => false,
        };
        if fits { Ok(()) } else { Err(TransactionError::NoMemory) }
    }

    /// Checks that the transaction of `id` may grow to `count` participants.
    pub(crate) fn check_memory_for_participants(
        &self,
        id: &TransactionalId,
        count: usize,
    ) -> Result<(), TransactionError> {
        let fits =
            self.pressure < Pressure::High || (count <= FEW_PARTICIPANTS && !self.is_in_large_family(id));
        if fits { Ok(()) } else { Err(TransactionError::NoMemoryForParticipants) }
    }

    fn is_in_large_family(&self, id: &TransactionalId) -> bool {
        self.large_families.contains(&family(id))
    }
}
