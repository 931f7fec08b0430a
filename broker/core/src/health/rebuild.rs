//! What a restore of the metadata quorum has left to do.

use tidemill_broker_base::{api::HealthReason as Reason, deadline::Deadline};
use tidemill_types::{
    rebuild::{NO_BOOKIE_DATA, RebuildStatus},
    restore::DRILL_NOTICE,
};

use super::{
    Diagnostics,
    check::{Purpose, QUORUM_TIMEOUT},
    finding::{Finding, Subject},
};

/// What the quorum knows about a restore.
#[derive(Clone)]
pub(super) struct RestoreState {
    pub(super) rebuild: RebuildStatus,
    is_drill: bool,
}

impl Diagnostics {
    /// The error is the text of a problem.
    pub(super) async fn restore_state(
        &self,
        deadline: Deadline,
        purpose: Purpose,
    ) -> Result<RestoreState, String> {
        // It changes only in a quorum that has been rebuilt.
        let settled = self.restore.lock().clone().filter(|state| state.rebuild == RebuildStatus::default());
        if let (Some(state), Purpose::Metric) = (settled, purpose) {
            return Ok(state);
        }
        let client = self.metadata.client();
        let reads = futures::future::try_join(client.rebuild_status(), client.is_drill());
        let Ok(response) = deadline.at_most(QUORUM_TIMEOUT).bound(reads).await else {
            return Err("the request timed out".to_owned());
        };
        let (rebuild, is_drill) = response.map_err(|error| error.to_string())?;
        let state = RestoreState { rebuild, is_drill };
        *self.restore.lock() = Some(state.clone());
        Ok(state)
    }
}

/// They name no topic, because the caller may not be allowed to describe it.
pub(super) fn findings(RestoreState { rebuild: status, is_drill }: &RestoreState) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(is_drill.then(|| Finding::new(Reason::Drill, Subject::InText, DRILL_NOTICE)));
    if status.finds_no_data() {
        let text = format!("cannot rebuild its metadata: {NO_BOOKIE_DATA}");
        findings.push(Finding::new(Reason::RebuildWaiting, Subject::Cluster, text));
    } else if let Some(missing) = status.describe_missing() {
        let text = format!(
            "cannot rebuild its metadata without {missing}: start them, or see `tidemill admin rebuild status`"
        );
        findings.push(Finding::new(Reason::RebuildWaiting, Subject::Cluster, text));
    } else if status.is_rebuilding() {
        let text = "is rebuilding its metadata from the bookies: see `tidemill admin rebuild status`";
        findings.push(Finding::new(Reason::Rebuilding, Subject::Cluster, text));
    }
    if let Some(orphans) = status.describe_orphans() {
        let text = format!("has {orphans}, which no consumer can read: see `tidemill admin orphan list`");
        findings.push(Finding::new(Reason::OrphanedLedgers, Subject::Cluster, text));
    }
    findings
}
