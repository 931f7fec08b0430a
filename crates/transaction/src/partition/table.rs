//! A partition's transactions as of one offset, and their snapshot format (`docs/formats/transactions.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemill_types::Offset;

use super::aborted::{AbortedLog, Coverage, Range};
use crate::{
    Marker, Producer,
    log::{FormatError, from_bytes, to_bytes},
};

/// Items in one piece of a snapshot. An item has at most 34 bytes.
const PIECE_ITEMS: usize = 4_096;

/// A transaction that has records in a partition and no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OpenTransaction {
    /// The producer id and epoch of its batches.
    pub producer: Producer,
    /// The offset of its first record.
    pub first: Offset,
    /// The append time of that record, in ms since the Unix epoch.
    pub started_ms: i64,
}

/// A batch that changes the table, with its append time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Event {
    Begin(Producer, i64),
    End(Marker, i64),
}

impl Event {
    pub(super) fn producer_id(&self) -> i64 {
        match self {
            Self::Begin(producer, _) | Self::End(Marker { producer, .. }, _) => producer.id,
        }
    }
}

/// One item of a snapshot. New variants go at the end.
#[derive(Serialize, Deserialize)]
enum Item {
    Coverage(Coverage),
    Open(OpenTransaction),
    Ended { producer_id: i64, number: u64, time_ms: i64 },
    Aborted(Range),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Table {
    /// By producer id.
    pub(super) open: BTreeMap<i64, OpenTransaction>,
    /// The number and append time of each producer's last marker.
    ended: BTreeMap<i64, (u64, i64)>,
    pub(super) aborted: AbortedLog,
}

impl Table {
    pub(super) fn new(offset: Offset) -> Self {
        Self { open: BTreeMap::new(), ended: BTreeMap::new(), aborted: AbortedLog::new(offset) }
    }

    pub(super) fn producers(&self) -> usize {
        self.ended.len()
    }

    pub(super) fn ended(&self, producer_id: i64) -> u64 {
        self.ended.get(&producer_id).map_or(0, |(number, _)| *number)
    }

    pub(super) fn first_unstable(&self) -> Option<Offset> {
        self.open.values().map(|open| open.first).min()
    }

    pub(super) fn apply(&mut self, offset: Offset, event: Event) {
        let producer_id = event.producer_id();
        match event {
            Event::Begin(producer, started_ms) => {
                self.open.insert(producer_id, OpenTransaction { producer, first: offset, started_ms });
            }
            Event::End(marker, time_ms) => {
                self.end(marker, time_ms);
                if let Some(open) = self.open.remove(&producer_id).filter(|_| !marker.commit) {
                    self.aborted.push(Range { producer_id, first: open.first, marker: offset });
                }
            }
        }
    }

    /// Remembers the marker's number.
    pub(super) fn end(&mut self, marker: Marker, time_ms: i64) {
        let id = marker.producer.id;
        self.ended.insert(id, (marker.number.max(self.ended(id)), time_ms));
    }

    pub(super) fn expire(&mut self, before_ms: i64, log_start: Offset) {
        self.ended.retain(|id, (_, time_ms)| *time_ms > before_ms || self.open.contains_key(id));
        self.aborted.forget_before(log_start);
    }

    pub(super) fn encode(&self) -> Vec<Vec<u8>> {
        let mut items = vec![Item::Coverage(self.aborted.coverage)];
        items.extend(self.open.values().copied().map(Item::Open));
        items.extend(self.ended.iter().map(|(&producer_id, &(number, time_ms))| Item::Ended {
            producer_id,
            number,
            time_ms,
        }));
        items.extend(self.aborted.ranges().map(Item::Aborted));
        #[expect(clippy::expect_used, reason = "integers always serialise into a growing vector")]
        items
            .chunks(PIECE_ITEMS)
            .map(|piece| to_bytes(&piece).expect("a snapshot has only integers"))
            .collect()
    }

    pub(super) fn decode(&mut self, piece: &[u8]) -> Result<(), FormatError> {
        for item in from_bytes::<Vec<Item>>(piece)? {
            match item {
                Item::Coverage(coverage) => self.aborted.coverage = coverage,
                Item::Open(open) => {
                    self.open.insert(open.producer.id, open);
                }
                Item::Ended { producer_id, number, time_ms } => {
                    self.ended.insert(producer_id, (number, time_ms));
                }
                Item::Aborted(range) => self.aborted.push(range),
            }
        }
        Ok(())
    }
}
