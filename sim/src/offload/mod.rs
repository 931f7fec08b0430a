//! Offloading (`docs/protocol/offload.md`): the production planner and metadata state machine, between an object store, a cleaner
//! and a reader that are reduced to their requests.
//!
//! A partition has three closed ledgers and an open one. Anything may happen between two requests. An owner may give a request up,
//! which then takes effect at any later time or never. An upload may be stored damaged. Ownership may move while the old owner
//! continues. Bookies collect a ledger the moment that the metadata allows it.
//!
//! | invariant | holds if |
//! | --- | --- |
//! | T1 | every tier-only ledger of the log has an intact object |
//! | T2 | every object is named by the metadata, unless its upload completed after it was deleted |
//! | T3 | a reader never reports a ledger of the log as lost |

mod setup;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use tidemill_metadata::StateRules;
use tidemill_types::{
    Epoch, LedgerId, SessionId,
    tier::{TierKey, TierSegment},
};

use crate::{
    explore::Model,
    hash::Print,
    partition::{Quorum, quorum::PARTITION},
};

/// The model: which rules are on, and what may happen how often.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct Offload {
    /// Switches of the metadata.
    pub rules: StateRules,
    /// O1: an upload is read back before it is recorded.
    pub verifies: bool,
    /// O2: the orphan scan spares the upload in progress.
    pub spares_uploads: bool,
    /// O6: a reader reads the metadata again when the bookies do not have a ledger.
    pub reloads: bool,
    /// Requests that are given up, and uploads that are damaged.
    pub faults: u8,
    /// Changes of owner.
    pub moves: u8,
    /// Moves of the log start, and compactions of the first element of the chain.
    pub trims: u8,
    /// Objects that the orphan scan looks at.
    pub scans: u8,
    /// Whether the second ledger is read.
    pub reads: bool,
}

impl Default for Offload {
    fn default() -> Self {
        Self {
            rules: StateRules::default(),
            verifies: true,
            spares_uploads: true,
            reloads: true,
            faults: 0,
            moves: 0,
            trims: 0,
            scans: 0,
            reads: false,
        }
    }
}

/// What an object holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Object {
    Ledger,
    Manifest(Vec<TierSegment>),
    Damaged,
}

/// An upload: the object, and what is recorded once it is verified.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Upload {
    key: TierKey,
    object: Object,
    segment: TierSegment,
    /// Of a manifest: the elements that it replaces, and the ledgers that it omits.
    old: Vec<LedgerId>,
    expired: Vec<TierSegment>,
}

/// The next request of an owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Request {
    Begin(Upload),
    Put(Upload),
    Verify(Upload),
    Record(Upload),
    DropLocal(TierSegment),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Owner {
    session: SessionId,
    epoch: Epoch,
    next: Option<Request>,
}

/// Where the orphan scan is with one listed object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Scan {
    ReadRecord(TierKey),
    ReadGarbage(TierKey),
    Delete(TierKey),
}

/// The next request of the reader, which opened its ledger while the bookies had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Read {
    Bookies,
    Locate { missed: Option<TierKey> },
    Object(TierKey),
    Lost,
    Done,
}

/// A state.
#[derive(Clone, Debug, Hash)]
pub struct World {
    quorum: Quorum,
    objects: BTreeMap<TierKey, Object>,
    /// The last one holds the epoch.
    owners: Vec<Owner>,
    /// Requests that were given up and may still arrive.
    delayed: Vec<Owner>,
    /// Garbage whose object was deleted. An upload that completes afterwards leaves an orphan.
    deleted: BTreeSet<TierKey>,
    scan: Option<Scan>,
    read: Read,
    uploads: u8,
    faults: u8,
    moves: u8,
    trims: u8,
    scans: u8,
}

/// A step.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The owner reads the metadata and decides.
    Decide,
    /// An owner's request is served.
    Serve(usize),
    /// Its upload is stored damaged.
    Damage(usize),
    /// It gives its request up.
    GiveUp(usize),
    /// A request that was given up arrives.
    Arrive(usize),
    /// A faulty owner asks to drop a ledger that it is still uploading.
    DropEarly,
    /// Another broker takes the partition over.
    Move,
    /// The log start moves to this offset.
    Trim(i64),
    /// Compaction replaces the first element of the chain.
    Compact,
    /// The cleaner deletes a garbage object, or forgets one that it has deleted.
    Clean(TierKey),
    /// The orphan scan lists an object.
    List(TierKey),
    /// Its next request is served.
    Scan,
    /// The reader's next request is served.
    Read,
}

impl World {
    fn members(&self, manifest: TierKey) -> &[TierSegment] {
        match self.objects.get(&manifest) {
            Some(Object::Manifest(members)) => members,
            _ => &[],
        }
    }

    /// An object and, if it is a manifest, the objects that it lists.
    fn with_members(&self, key: TierKey) -> impl Iterator<Item = TierKey> {
        self.members(key).iter().map(|m| m.key(PARTITION)).chain([key])
    }

    /// The objects of the chain.
    fn in_use(&self) -> Vec<TierKey> {
        let tier = self.quorum.state().tier_record(PARTITION);
        tier.segments.iter().flat_map(|s| self.with_members(s.key(PARTITION))).collect()
    }

    fn is_intact(&self, key: TierKey) -> bool {
        self.objects.get(&key).is_some_and(|object| *object != Object::Damaged)
    }

    /// Whether the chain has a manifest.
    #[must_use]
    pub fn has_manifest(&self) -> bool {
        self.quorum.state().ledgers().any(tidemill_types::LedgerRecord::is_manifest)
    }
}

impl Model for Offload {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        setup::world(self)
    }

    fn actions(&self, world: &World, out: &mut Vec<Step>) {
        world.steps(out);
    }

    fn apply(&self, world: &World, step: Step) -> World {
        let mut next = world.clone();
        next.step(self, step);
        next
    }

    fn fingerprint(&self, world: &World) -> u128 {
        let state = world.quorum.state();
        let garbage: Vec<_> = state.garbage().map(|g| (g.key, g.with_members)).collect();
        Print::of(&(world, state.tier_record(PARTITION), garbage))
    }

    fn violated(&self, world: &World) -> Option<String> {
        let state = world.quorum.state();
        let tier = state.tier_record(PARTITION);
        for ledger in state.ledgers().filter(|l| l.is_tier_only()) {
            let segment = tier.segment(ledger.id);
            if !segment.is_some_and(|s| world.with_members(s.key(PARTITION)).all(|key| world.is_intact(key)))
            {
                return Some(format!("T1: tier-only element {} has no intact object", ledger.id));
            }
        }
        let mut named = world.in_use();
        named.extend(tier.upload);
        for garbage in state.garbage() {
            named.extend(
                world.with_members(garbage.key).filter(|key| garbage.with_members || *key == garbage.key),
            );
        }
        if let Some(key) =
            world.objects.keys().find(|key| !named.contains(key) && !world.deleted.contains(key))
        {
            return Some(format!("T2: object {} has leaked", key.id.as_u128()));
        }
        if world.read == Read::Lost {
            return Some("T3: the reader reported a ledger of the log as lost".to_owned());
        }
        state.check().err()
    }

    fn describe(&self, world: &World, step: Step) -> String {
        let request = match step {
            Step::Serve(n) | Step::Damage(n) | Step::GiveUp(n) => world.owners.get(n),
            Step::Arrive(n) => world.delayed.get(n),
            _ => None,
        };
        match request.and_then(|owner| owner.next.as_ref()) {
            Some(Request::Begin(u)) => format!("{step:?}: begin upload {}", u.key.id.as_u128()),
            Some(Request::Put(u)) => format!("{step:?}: put object {}", u.key.id.as_u128()),
            Some(Request::Verify(u)) => format!("{step:?}: verify object {}", u.key.id.as_u128()),
            Some(Request::Record(u)) => format!("{step:?}: record object {}", u.key.id.as_u128()),
            Some(Request::DropLocal(s)) => format!("{step:?}: drop ledger {}", s.ledger),
            None => format!("{step:?}"),
        }
    }
}
