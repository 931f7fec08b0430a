//! Repair (R22, R23): which copies a ledger needs, what a look at its members tells, and how one bookie makes copies.

mod copy;
mod events;
mod job;
mod look;
mod needs;
mod read_only;
mod span;
mod spread;
#[cfg(test)]
mod tests;

pub use copy::RepairCore;
pub use events::{Abort, Held, Input, Output, RepairRules};
pub use job::{Job, job};
pub use look::{LookRules, Verdict, verdict};
pub use needs::{Available, Copies, Needs, needs, needs_among};
pub use read_only::{may_replace_read_only, replaced_by, replacing};
pub use span::{count, expected, missing, span};
pub use spread::{can_move, move_target};
