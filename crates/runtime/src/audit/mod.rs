//! The audit lines of changes.
//!
//! A change is logged before it is attempted and again with its outcome. It waits for each line to be written, so that a crash
//! cannot leave it out, but it waits for no destination that is more than a second behind.

mod change;
#[cfg(test)]
mod tests;

pub use self::change::{Actor, Change, Outcome, PendingChanges, Thinning};
