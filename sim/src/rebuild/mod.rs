//! Rebuilding the chains (`docs/protocol/rebuild.md`): the production planner, run in every state of one partition's history.
//!
//! Each ledger is on two of three bookies, and both must acknowledge. The owner writes, closes with or without its pending entries,
//! trims and compacts, and a backup may be taken at any time. Bookies collect in any order. In every state the quorum is lost, with
//! none, one or two of the bookies, and the plan is installed into the restored state.
//!
//! | invariant | holds if |
//! | --- | --- |
//! | acknowledged | a record is at its offset, unless it was deleted or compacted; it may be in a gap only if two bookies are lost |
//! | not written | a record that was reported so is in no chain |
//! | offsets | the partition continues after every acknowledged offset |
//! | durable | a record that was not acknowledged and comes back is on two bookies |
//! | deleted | a deleted key has no value, unless its tombstone is in a gap |
//! | kept | a ledger that has an acknowledged record of a gap is an orphan |

pub mod aftermath;
mod loss;
mod world;

use tidemill_partition_log::rebuild::Rules;

pub use self::world::{Step, World};
use crate::{explore::Model, hash::Print};

/// The model: which rules are on, and what may happen how often.
#[derive(Clone, Debug)]
pub struct Rebuild {
    /// Switches of the planner.
    pub rules: Rules,
    /// B9: "not written" waits for a successor's header.
    pub denies_after_header: bool,
    /// B10: a ledger leaves the chain only after a later header is acknowledged.
    pub frees_after_header: bool,
    /// Ledgers at the start that are closed with one record each. If there are any, an open one follows them.
    pub closed: u8,
    /// Further ledgers that are opened.
    pub ledgers: u8,
    /// Further records that are sent.
    pub records: u8,
    /// Moves of the log start.
    pub trims: u8,
    /// Compaction passes.
    pub passes: u8,
    /// Backups. The last one is restored.
    pub backups: u8,
}

impl Default for Rebuild {
    fn default() -> Self {
        Self {
            rules: Rules::default(),
            denies_after_header: true,
            frees_after_header: true,
            closed: 0,
            ledgers: 0,
            records: 0,
            trims: 0,
            passes: 0,
            backups: 0,
        }
    }
}

impl Model for Rebuild {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        World::new(self)
    }

    fn actions(&self, world: &World, out: &mut Vec<Step>) {
        world.steps(self, out);
    }

    fn apply(&self, world: &World, step: Step) -> World {
        let mut next = world.clone();
        next.take(step);
        next
    }

    fn fingerprint(&self, world: &World) -> u128 {
        Print::of(world)
    }

    fn violated(&self, world: &World) -> Option<String> {
        let survivors: [&[u8]; 7] = [&[0, 1, 2], &[0, 1], &[0, 2], &[1, 2], &[0], &[1], &[2]];
        survivors.into_iter().find_map(|live| {
            loss::check(world, self.rules, live)
                .err()
                .map(|what| format!("{what}, with the bookies {live:?}"))
        })
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
