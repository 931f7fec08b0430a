//! The result of a compatibility check.

use std::fmt;

use crate::limits::{MAX_FINDINGS, printable};

/// Which of two versions reads the other's records. Full compatibility needs both directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The new schema reads records that were written with the earlier one.
    Backward,
    /// The earlier schema reads records that are written with the new one.
    Forward,
}

/// One incompatible change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Where the change is, such as `shop.Order.total`.
    pub path: String,
    /// What has changed since the earlier version.
    pub message: String,
    /// How to make the new schema compatible.
    pub fix: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.path, self.message, self.fix)
    }
}

/// Collects up to [`MAX_FINDINGS`] distinct findings.
#[derive(Debug, Default)]
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    pub(crate) fn add(&mut self, path: impl AsRef<str>, message: impl AsRef<str>, fix: impl AsRef<str>) {
        if self.is_full() {
            return;
        }
        let [path, message, fix] = [path.as_ref(), message.as_ref(), fix.as_ref()].map(printable);
        let finding = Finding { path, message, fix };
        if !self.0.contains(&finding) {
            self.0.push(finding);
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= MAX_FINDINGS
    }

    pub(crate) fn into_vec(self) -> Vec<Finding> {
        self.0
    }
}
