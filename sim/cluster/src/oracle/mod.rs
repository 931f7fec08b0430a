//! The deletion oracle: an acknowledged record may disappear only if the true time and the users' own requests allow it, and a
//! delayed message may not be delivered early.
//!
//! It is pure. A scenario keeps one [`Account`] for each partition or queue, and writes into it what its clients requested and saw, at
//! simulated times. Nothing in it comes from a member's clock or from the settings that the cluster reports, so it also notices a
//! deletion by a setting that a restore has brought back.

mod account;
#[cfg(test)]
mod tests;
mod timeline;
mod verdict;

pub(crate) use self::timeline::SLACK;
pub use self::{
    account::{Account, Delivery, Observation, Record, Removal, Setting},
    timeline::{Request, Span, Timeline},
    verdict::{Reason, Verdict, Violation},
};
