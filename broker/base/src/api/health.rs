//! The cluster's health.

pub use tidemill_types::health::{HealthReason, ReportedReason, Severity};

/// The page for a reason that only a later version knows.
const GENERAL_RUNBOOK: &str = "docs/ops/health.md";

/// One problem or warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// A member of another release may have reported one that this release does not know.
    pub reason: ReportedReason,
    /// Whether it fails the check.
    pub severity: Severity,
    /// What fails and why, on one line.
    pub message: String,
    /// The start of the message, without an error that can differ from check to check. Empty if the previous release reported it.
    pub summary: String,
    /// The name of the broker or bookie that it is about, or empty.
    pub member: String,
    /// Whether it concerns offloading.
    pub offload: bool,
}

impl Problem {
    /// An unknown reason is a warning.
    pub fn new(reason: ReportedReason, message: String) -> Self {
        let severity = match &reason {
            ReportedReason::Known(reason) => reason.row().severity,
            ReportedReason::Unknown(_) => Severity::Warning,
        };
        Self { reason, severity, summary: message.clone(), message, member: String::new(), offload: false }
    }

    /// The page that says what to do.
    #[must_use]
    pub fn runbook(&self) -> &'static str {
        match &self.reason {
            ReportedReason::Known(reason) => reason.row().runbook,
            ReportedReason::Unknown(_) => GENERAL_RUNBOOK,
        }
    }
}

/// The result of a health check, which every tool shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// In order of severity, and within that causes before their effects.
    pub findings: Vec<Problem>,
}

impl HealthReport {
    /// The findings of one severity.
    pub fn of(&self, severity: Severity) -> impl Iterator<Item = &Problem> {
        self.findings.iter().filter(move |finding| finding.severity == severity)
    }

    /// The findings that fail the check.
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.findings.iter().filter(|finding| finding.severity != Severity::Warning)
    }

    /// Whether a finding has this reason.
    #[must_use]
    pub fn has(&self, reason: HealthReason) -> bool {
        self.findings.iter().any(|finding| finding.reason == reason)
    }
}
