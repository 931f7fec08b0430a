//! The lines that record changes, and the file that all audit lines can be written to.
//!
//! A change is logged before it is attempted and again with its outcome, by the thread that makes it. No queue lies in between, so
//! neither a crash nor a shutdown can leave a change out.

mod file;
mod line;
mod sink;
#[cfg(test)]
mod tests;

pub use self::{
    file::AuditFile,
    line::{Actor, Change, Outcome, PendingChange},
};

/// The log target of every audit line.
pub const TARGET: &str = "audit";

/// Whether this is the line of a change, which no log filter may hide.
pub(crate) fn is_change(line: &tracing::Metadata<'_>) -> bool {
    line.target() == TARGET && line.fields().field("change").is_some()
}
