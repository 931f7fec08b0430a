//! Finds the bookies that are short of space.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_ledger::BookieTable;
use tidemill_types::{BookieId, BookieState};

/// A bookie is short of space when less than one part in this many is left of the most that it ever had free. Bookies report free
/// bytes and not their capacity.
const SHARE: u64 = 3;

#[derive(Default)]
pub(super) struct Space {
    /// The table that `full` was derived from.
    table: Arc<BookieTable>,
    most_free: BTreeMap<BookieId, u64>,
    full: Arc<[BookieId]>,
}

impl Space {
    pub(super) fn full(&mut self, table: Arc<BookieTable>, min_free_bytes: u64) -> Arc<[BookieId]> {
        if !Arc::ptr_eq(&self.table, &table) {
            let mut full = Vec::new();
            for bookie in table.iter().filter(|b| b.live) {
                let most = self.most_free.entry(bookie.id).or_default();
                *most = bookie.free_bytes.max(*most);
                if bookie.state == BookieState::Ro || bookie.free_bytes < min_free_bytes.max(*most / SHARE) {
                    full.push(bookie.id);
                }
            }
            (self.table, self.full) = (table, full.into());
        }
        self.full.clone()
    }
}
