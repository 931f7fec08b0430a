//! Rebuilds the chains of all partitions after the metadata quorum was restored. The rules are B1 to B15 of
//! `docs/protocol/rebuild.md`.
//!
//! [`plan`] is pure. It returns a plan for the restored state, or the [`Needs`] that it must have first. A [`Survey`] does the I/O,
//! and calls it until it needs nothing more.

mod bookies;
mod chain;
mod evidence;
#[cfg(any(test, feature = "test-util"))]
pub mod fixture;
mod objects;
mod orphans;
mod pieces;
mod planner;
mod promotion;
mod replicas;
mod returned;
mod sources;
mod survey;
#[cfg(test)]
mod tests;
mod topics;

pub use self::{
    bookies::live_bookies,
    evidence::{Evidence, FoundObject, Head, Needs, Objects, Replica, WriteBack},
    orphans::late_orphans,
    planner::{Planned, Setup, plan},
    survey::{Survey, SurveyFailure},
};

tidemill_types::safety_rules! {
    /// Switches for the model checker's negative tests. All are on in production.
    pub struct Rules {
        /// B3: a successor's header gives a ledger's end.
        pub ends_from_headers: bool = true,
        /// B4: a ledger whose end is unknown is cut at its LAC.
        pub cuts_at_lac: bool = true,
        /// B5: entries after the LAC are copied to an ack quorum.
        pub writes_back: bool = true,
        /// B6: a partition that is not sure continues after a gap.
        pub skips_offsets: bool = true,
        /// B7: only finished passes are used.
        pub finished_passes_only: bool = true,
        /// B8: nothing older is put before the output of a pass.
        pub no_older_prefix: bool = true,
        /// B11: a ledger that nothing replaces is kept.
        pub keeps_orphans: bool = true,
    }
}
