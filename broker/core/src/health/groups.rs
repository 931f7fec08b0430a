//! Consumer groups whose unread records are deleted.

use tidemill_broker_base::api::HealthReason as Reason;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

impl Diagnostics {
    /// The warnings about the groups that this broker coordinates.
    pub(super) fn group_warnings(&self) -> Vec<Finding> {
        let mut warnings = Vec::new();
        for (group, overtaken) in self.groups.retention.overtaken() {
            for (reason, text, records) in [
                (
                    Reason::GroupNearRetention,
                    "has not read records that retention deletes soon",
                    overtaken.expiring,
                ),
                (
                    Reason::GroupLostRecords,
                    "has lost records that were deleted before it read them",
                    overtaken.gap,
                ),
            ] {
                if records > 0 {
                    let finding = Finding::new(reason, Subject::Group(Some(group.clone())), text);
                    warnings.push(finding.with_detail(format!("{records} so far")));
                }
            }
        }
        warnings
    }
}
