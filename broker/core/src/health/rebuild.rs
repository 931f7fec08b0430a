//! What a restore of the metadata quorum has left to do.

use tidemill_types::rebuild::{NO_BOOKIE_DATA, RebuildStatus};

use super::{
    Diagnostics,
    check::QUORUM_TIMEOUT,
    finding::{Finding, Subject},
};
use crate::deadline::Deadline;

impl Diagnostics {
    /// The error is the text of a problem.
    pub(super) async fn rebuild_status(&self, deadline: Deadline) -> Result<RebuildStatus, String> {
        match deadline.at_most(QUORUM_TIMEOUT).bound(self.metadata.client().rebuild_status()).await {
            Ok(status) => status.map_err(|error| error.to_string()),
            Err(_) => Err("the request timed out".to_owned()),
        }
    }
}

/// They name no topic, because the caller may not be allowed to describe it.
pub(super) fn findings(status: &RebuildStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    if status.finds_no_data() {
        let text = format!("cannot rebuild its metadata: {NO_BOOKIE_DATA}");
        findings.push(Finding::new("RebuildWaiting", Subject::Cluster, text));
    } else if let Some(missing) = status.describe_missing() {
        let text = format!(
            "cannot rebuild its metadata without {missing}: start them, or see `tidemill admin rebuild status`"
        );
        findings.push(Finding::new("RebuildWaiting", Subject::Cluster, text));
    } else if status.is_rebuilding() {
        let text = "is rebuilding its metadata from the bookies: see `tidemill admin rebuild status`";
        findings.push(Finding::new("Rebuilding", Subject::Cluster, text));
    }
    if let Some(orphans) = status.describe_orphans() {
        let text = format!("has {orphans}, which no consumer can read: see `tidemill admin orphan list`");
        findings.push(Finding::new("OrphanedLedgers", Subject::Cluster, text));
    }
    findings
}
