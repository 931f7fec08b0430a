//! What a state is made of beside its owners: what bookies hold, commands on their way, acknowledgements, and what may still happen.

use std::hash::Hash;

use tidemill_types::{SessionId, meta::Command};

/// An `index` entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Index {
    /// Batches in front of it.
    pub behind: usize,
    /// Records up to it, as its envelope tells.
    pub records: usize,
}

/// What bookies hold of a ledger. Where they agree it is one.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Store {
    /// Entry 0: the producers as of the ledger's beginning.
    pub snapshot: Option<Vec<bytes::Bytes>>,
    /// Sequences of the batches behind it, in order.
    pub batches: Vec<i32>,
    /// Between them, or behind the last one.
    pub indexes: Vec<Index>,
    /// Fenced, or collected.
    pub closed_to_writers: bool,
}

impl Store {
    /// Entries up to and with so many batches.
    #[must_use]
    pub(super) fn entries(&self, batches: usize) -> i64 {
        let indexes = self.indexes.iter().filter(|i| i.behind <= batches).count();
        i64::from(self.snapshot.is_some()) + i64::try_from(batches + indexes).unwrap_or(0)
    }

    /// Records of the ledger, as its last entry tells (recovery reads no more than that).
    #[must_use]
    pub(super) fn records(&self) -> usize {
        let last = self.indexes.last().filter(|i| i.behind == self.batches.len());
        last.map_or(self.batches.len(), |i| i.records)
    }
}

/// A command on its way.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    /// Its sender.
    pub owner: u8,
    /// The sender's session.
    pub session: SessionId,
    /// Id and command.
    pub request: (tidemill_types::RequestId, Command),
    /// The sender waits for the answer.
    pub heard: bool,
    /// It has arrived once.
    pub again: bool,
}

impl Hash for Sent {
    fn hash<H: std::hash::Hasher>(&self, h: &mut H) {
        (self.owner, self.session, self.heard, self.again, format!("{:?}", self.request.1)).hash(h);
    }
}

/// Where a batch was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Acked {
    /// Its sequence.
    pub batch: i32,
    /// Its offset.
    pub offset: i64,
}

/// What is left to happen.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Left {
    pub(super) expiries: u8,
    pub(super) unknowns: u8,
    pub(super) duplicates: u8,
    pub(super) rolls: u8,
    pub(super) closes: u8,
    pub(super) unheard: u8,
    pub(super) changes: u8,
    pub(super) fences: u8,
    pub(super) questions: u8,
    pub(super) truncations: u8,
    pub(super) merges: u8,
    pub(super) erasures: u8,
}
