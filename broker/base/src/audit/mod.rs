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
pub(crate) mod groups;
pub(crate) mod mirrors;
mod pending;
pub(crate) mod routing;
pub(crate) mod schemas;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod topics;
pub(crate) mod users;

pub(crate) use tidemill_runtime::audit::Outcome;

pub(crate) use self::{
    change::{Change, Fields},
    pending::{Audit, Logged, control_outcome, outcome_of},
};
