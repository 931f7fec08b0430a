//! What the bookies and the bucket hold, as far as it has been read.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use bytes::Bytes;
use tidemill_types::{
    BookieId, EntryHeader, EntryId, EntryRange, Epoch, LedgerId, PartitionId,
    tier::{TierKey, TierSegment},
};

use crate::envelope::{Envelope, LedgerHeader};

/// What one bookie has of a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The bookie.
    pub bookie: BookieId,
    /// Its intact entries, as sorted ranges that do not touch.
    pub entries: Vec<EntryRange>,
    /// The highest LAC that it knows.
    pub lac: EntryId,
    /// Whether it may have had further entries, which it cannot read.
    pub is_damaged: bool,
}

/// An entry without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The envelope and body bytes of its ledger, up to and including it.
    pub length: u64,
    /// Its envelope.
    pub envelope: Envelope,
    /// The ledger header in that envelope.
    pub header: Option<Box<LedgerHeader>>,
}

impl Head {
    /// `None` if it is not an entry of a partition.
    pub(super) fn parse(entry: &EntryHeader, envelope: &Bytes) -> Option<Self> {
        let envelope = Envelope::decode(envelope).ok()?;
        let header = envelope.ledger_header().unwrap_or_else(|error| {
            tracing::warn!(ledger = %entry.ledger, %error, "ignoring a ledger header");
            None
        });
        Some(Self { length: entry.cumulative_length, envelope, header: header.map(Box::new) })
    }
}

/// A ledger or a manifest in the bucket that the backup does not know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundObject {
    /// Its partition.
    pub partition: PartitionId,
    /// Its description.
    pub segment: TierSegment,
    /// The epoch in which a ledger was created.
    pub epoch: Epoch,
    /// The first entry of a ledger.
    pub first: Option<Head>,
    /// The last entry with records in a ledger of a mirror topic.
    pub last_records: Option<Head>,
}

/// The cluster's own prefix in the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Objects {
    /// All objects.
    pub listed: BTreeSet<TierKey>,
    /// Those that may extend a chain. A ledger that one of these manifests lists is left out.
    pub found: Vec<FoundObject>,
}

/// The input of a plan, besides the restored state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The replicas on all live bookies, listed after they were fenced (B2).
    pub ledgers: BTreeMap<LedgerId, Vec<Replica>>,
    /// The entries that have been read. `None` stands for one that belongs to no partition.
    pub heads: BTreeMap<(LedgerId, EntryId), Option<Head>>,
    /// `None` if there is no bucket that belongs to this cluster.
    pub objects: Option<Objects>,
}

/// Entries that too few bookies have (B5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteBack {
    /// The ledger.
    pub ledger: LedgerId,
    /// The entries.
    pub entries: EntryRange,
    /// A bookie that has them.
    pub from: BookieId,
    /// The bookies that must get them.
    pub to: Vec<BookieId>,
}

/// What must be done, and added to the [`Evidence`], before there can be a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Needs {
    /// These entries must be read. Each has a replica.
    Heads(BTreeSet<(LedgerId, EntryId)>),
    /// These entries must be copied.
    WriteBacks(Vec<WriteBack>),
}

/// Looks up entries, and remembers those that have not been read yet. A result that was computed without them is discarded.
pub(super) struct Lookup<'a> {
    pub(super) evidence: &'a Evidence,
    unread: RefCell<BTreeSet<(LedgerId, EntryId)>>,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(evidence: &'a Evidence) -> Self {
        Self { evidence, unread: RefCell::default() }
    }

    pub(super) fn replicas(&self, ledger: LedgerId) -> &'a [Replica] {
        self.evidence.ledgers.get(&ledger).map_or(&[], Vec::as_slice)
    }

    /// `None` also if no bookie has the entry.
    pub(super) fn head(&self, ledger: LedgerId, entry: EntryId) -> Option<&'a Head> {
        if !self.replicas(ledger).iter().any(|replica| replica.has(entry)) {
            return None;
        }
        let read = self.evidence.heads.get(&(ledger, entry));
        if read.is_none() {
            self.unread.borrow_mut().insert((ledger, entry));
        }
        read?.as_ref()
    }

    pub(super) fn require_all_read(&self) -> Result<(), Needs> {
        let unread = self.unread.take();
        if unread.is_empty() { Ok(()) } else { Err(Needs::Heads(unread)) }
    }
}
