//! Describes changes for the audit log. Whatever sends a change to the quorum, a coordinator or a partition's owner wraps it:
//!
//! ```text
//! let audit = ctx.audit(Change::topic("delete records", name).with("before", offset)).await;
//! audit.finish(log.delete_records(offset).await).await
//! ```
//!
//! The commands that pass through `Metadata` are described there, so their callers need nothing. The lines of refusals, reads and
//! logins are in `access`.

mod change;
pub mod groups;
pub mod mirrors;
mod pending;
pub mod routing;
pub(crate) mod schemas;
#[cfg(test)]
mod tests;
mod text;
pub mod topics;
pub(crate) mod users;

pub use tidemill_runtime::audit::Outcome;

pub(crate) use self::pending::Logged;
pub use self::{
    change::{Change, Fields},
    pending::{Audit, control_outcome, outcome_of},
};
