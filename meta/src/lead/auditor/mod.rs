//! The auditor (R22, R23): finds copies that are missing, or that nobody has looked for, and has them made.
//!
//! What it decides follows from the replicated state and from what members say about themselves; what it remembers (times,
//! pauses after failures) may be lost with the lead at any point: every command is conditional on the record's version, and
//! a new leader finds the same work again. Copies are made by the bookies that get them; a ledger whose owner does not roll
//! it within the grace is recovered from here.

mod access;
mod balance;
mod compare;
mod crowding;
mod divergence;
mod drains;
mod findings;
mod listing;
mod loads;
mod lost;
mod moves;
mod pass;
mod progress;
mod recover;
mod replacements;
mod room;
mod run;
mod sizes;
mod stored;
#[cfg(test)]
mod tests;

pub(super) use run::run;
