//! What a data partition knows about transactions.
//!
//! ```text
//! offset ->        last stable offset      high watermark       next offset
//!    | decided records | an open transaction ... | not durable yet |
//!    |<------------------ `durable` ------------>|<-- `pending` -->|
//! ```
//!
//! Writes are admitted by everything that has an offset. Reads and confirmations depend only on what is durable.

mod aborted;
mod table;

use std::collections::{BTreeMap, VecDeque};

use tidemill_types::Offset;

use self::table::{Event, Table};
pub use self::{
    aborted::{AbortedRanges, Visibility},
    table::OpenTransaction,
};
use crate::{Marker, Producer, Rules, log::FormatError};

/// Producers whose last marker is remembered. Beyond this, new ones get no guard.
const MAX_PRODUCERS: usize = 1 << 20;

/// The coordinator's confirmation that a transaction includes this partition. It is never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Guard {
    epoch: i16,
    granted_ms: i64,
}

/// The transactions of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionTransactions {
    durable: Table,
    pending: VecDeque<(Offset, Event)>,
    guards: BTreeMap<i64, Guard>,
    rules: Rules,
}

impl PartitionTransactions {
    /// The state of a partition that knows of no transaction before `offset`.
    #[must_use]
    pub fn new(offset: Offset, rules: Rules) -> Self {
        Self { durable: Table::new(offset), pending: VecDeque::new(), guards: BTreeMap::new(), rules }
    }

    /// Whether a transactional batch of `producer` may be appended now: a marker is certain to follow it (T5).
    #[must_use]
    pub fn admits(&self, producer: Producer) -> bool {
        match self.open(producer.id) {
            Some(open) => open.producer == producer,
            None => {
                self.guards.get(&producer.id).is_some_and(|guard| guard.epoch == producer.epoch)
                    || !self.rules.writes_need_a_guard
            }
        }
    }

    /// Stores the coordinator's confirmation that transaction `number` includes this partition, unless its marker has
    /// overtaken it (T6). Returns false if there is no room for another producer.
    pub fn grant(&mut self, producer: Producer, number: u64, now_ms: i64) -> bool {
        if self.durable.producers() >= MAX_PRODUCERS && self.durable.ended(producer.id) == 0 {
            return false;
        }
        if number > self.ended(producer.id) || !self.rules.markers_void_guards {
            self.guards.insert(producer.id, Guard { epoch: producer.epoch, granted_ms: now_ms });
        }
        true
    }

    /// A transactional batch has been given `offset`.
    pub fn push_batch(&mut self, producer: Producer, offset: Offset, time_ms: i64) {
        if self.open(producer.id).is_none() {
            self.pending.push_back((offset, Event::Begin(producer, time_ms)));
        }
    }

    /// Whether `marker` or a later one is durable already, so that it must not be appended again (T7).
    #[must_use]
    pub fn has_marker(&self, marker: Marker) -> bool {
        let Producer { id, epoch } = marker.producer;
        // A later epoch proves the same if the number is forgotten.
        let superseded = self.open(id).is_some_and(|open| open.producer.epoch > epoch);
        (marker.number <= self.durable.ended(id) || superseded) && self.rules.repeated_markers_are_ignored
    }

    /// A marker has been given `offset`. It ends the producer's open transaction, if there is one.
    pub fn push_marker(&mut self, marker: Marker, offset: Offset, time_ms: i64) {
        self.guards.remove(&marker.producer.id);
        self.pending.push_back((offset, Event::End(marker, time_ms)));
    }

    /// Ends a transaction that has no records here without appending its marker, as a read-only partition does. Returns
    /// false, and changes nothing, if the marker is needed: the producer has a transaction whose end is not durable.
    pub fn skip_marker(&mut self, marker: Marker, time_ms: i64) -> bool {
        let id = marker.producer.id;
        if self.durable.open.contains_key(&id)
            || self.pending.iter().any(|(_, event)| event.producer_id() == id)
        {
            return false;
        }
        // T6, T7: a late guard or a repeated marker must have no effect once the partition is writable again.
        self.guards.remove(&id);
        self.durable.end(marker, time_ms);
        true
    }

    /// The marker that aborts `orphan`, for which the coordinator will send none. `None` if it has ended meanwhile.
    #[must_use]
    pub fn marker_for_orphan(&self, orphan: OpenTransaction) -> Option<Marker> {
        let id = orphan.producer.id;
        (self.open(id) == Some(orphan)).then(|| Marker {
            producer: orphan.producer,
            number: self.ended(id),
            commit: false,
        })
    }

    /// Everything before `high_watermark` is durable.
    pub fn advance(&mut self, high_watermark: Offset) {
        while let Some((offset, event)) = self.pending.pop_front_if(|(offset, _)| *offset < high_watermark) {
            self.durable.apply(offset, event);
        }
    }

    /// The first offset of the oldest durable open transaction. If there is one, it is the last stable offset.
    #[must_use]
    pub fn first_unstable(&self) -> Option<Offset> {
        self.durable.first_unstable()
    }

    /// The transactions whose first batch is durable, and whose marker is not.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> {
        self.durable.open.values().copied()
    }

    /// The producer's open transaction, whether it is durable or not.
    #[must_use]
    pub fn open(&self, producer_id: i64) -> Option<OpenTransaction> {
        match self.pending.iter().rfind(|(_, event)| event.producer_id() == producer_id) {
            Some(&(first, Event::Begin(producer, started_ms))) => {
                Some(OpenTransaction { producer, first, started_ms })
            }
            Some((_, Event::End(..))) => None,
            None => self.durable.open.get(&producer_id).copied(),
        }
    }

    /// What is known about the batches from `from` to `to`, which must be stable.
    #[must_use]
    pub fn aborted(&self, from: Offset, to: Offset) -> AbortedRanges {
        self.durable.aborted.between(from, to)
    }

    /// Forgets producers that were last seen at or before `before_ms`, and aborted ranges before `log_start`.
    pub fn expire(&mut self, before_ms: i64, log_start: Offset) {
        self.guards.retain(|_, guard| guard.granted_ms > before_ms);
        self.durable.expire(before_ms, log_start);
    }

    /// The state before `as_of`, in pieces of less than 200 KiB. `as_of` must not be before the high watermark.
    #[must_use]
    pub fn snapshot(&self, as_of: Offset) -> Vec<Vec<u8>> {
        let mut table = self.durable.clone();
        for (offset, event) in self.pending.iter().take_while(|(offset, _)| *offset < as_of) {
            table.apply(*offset, *event);
        }
        table.encode()
    }

    /// Adds the next piece of a snapshot.
    ///
    /// # Errors
    /// The piece is malformed.
    pub fn restore(&mut self, piece: &[u8]) -> Result<(), FormatError> {
        self.durable.decode(piece)
    }

    /// The number of the producer's last marker, whether it is durable or not.
    fn ended(&self, producer_id: i64) -> u64 {
        let pending = self.pending.iter().filter_map(|(_, event)| match event {
            Event::End(marker, _) if marker.producer.id == producer_id => Some(marker.number),
            _ => None,
        });
        pending.fold(self.durable.ended(producer_id), u64::max)
    }
}
