//! Consumer groups that wait at the marks of a growth.

use tidemill_broker_base::api::HealthReason as Reason;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

/// The partitions that a warning names.
const LISTED: usize = 10;

impl Diagnostics {
    /// The warnings about the groups that this broker coordinates. They name no topic, because the caller may not see it.
    pub(super) fn mark_warnings(&self) -> Vec<Finding> {
        let mut warnings = Vec::new();
        for (group, lasted, partitions) in self.groups.waits.all() {
            let mut listed: Vec<String> =
                partitions.iter().take(LISTED).map(|p| p.index.to_string()).collect();
            listed.extend((partitions.len() > LISTED).then(|| "and more".to_owned()));
            let detail = format!(
                "it has older records to finish in partition {}; `tidemill group lift-marks` lets it continue out of order",
                listed.join(", ")
            );
            let text = "waits at the marks of a topic that has grown";
            let finding = Finding::new(Reason::GroupWaitsAtMarks, Subject::Group(Some(group)), text);
            warnings.push(finding.with_detail(detail).lasting(lasted));
        }
        warnings.retain(Finding::counts);
        warnings
    }
}
