//! Remembers which user may write with a transactional producer id.
//!
//! A batch names only its producer id, and a partition accepts it from anybody once it has joined the transaction. So a
//! user's first batch always goes through the coordinator, which knows the transactional id and checks the grant.

use std::collections::HashMap;

use parking_lot::Mutex;

use super::principal::{Kind, Principal};

/// With more, all are forgotten and checked again.
const MAX_PRODUCERS: usize = 100_000;

/// For each producer id, the last user that its coordinator accepted.
#[derive(Default)]
pub struct KnownProducers(Mutex<HashMap<i64, Principal>>);

impl KnownProducers {
    /// Whether `principal` needs no check. A user that has lost any access since is checked again.
    pub fn allows(&self, principal: &Principal, producer_id: i64) -> bool {
        let is_current = |known: &Principal| {
            known.name() == principal.name()
                && matches!(&known.0, Kind::User(caller) if caller.check_valid().is_ok())
        };
        !principal.is_user() || self.0.lock().get(&producer_id).is_some_and(is_current)
    }

    /// The coordinator has accepted `principal`.
    pub fn remember(&self, principal: &Principal, producer_id: i64) {
        if !principal.is_user() {
            return;
        }
        let mut known = self.0.lock();
        if known.len() >= MAX_PRODUCERS {
            known.clear();
        }
        known.insert(producer_id, principal.clone());
    }
}
