//! Reports the holds that a restore has left. They make no request fail, so they are a warning.

use tidemill_broker_base::api::HealthReason as Reason;
use tidemill_types::hold::Holds;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

impl Diagnostics {
    /// The holds, and the age of the oldest in seconds.
    fn holds(&self) -> (Holds, i64) {
        let table = self.metadata.mirror().table();
        let holds = Holds::count(
            &mut table.topics().map(|topic| &topic.config.settings),
            &mut table.groups().map(|group| &group.config.settings),
        );
        let age_ms = holds.since_ms.map_or(0, |since_ms| table.wall_ms().saturating_sub(since_ms));
        (holds, age_ms.max(0) / 1_000)
    }

    /// It names no topic, because the caller may not be allowed to describe it.
    pub(super) fn hold_warning(&self) -> Option<Finding> {
        let (holds, _) = self.holds();
        let count = holds.topics + holds.groups;
        let held = if count == 1 { "topic, queue or group is" } else { "topics, queues or groups are" };
        let message = format!(
            "{count} {held} held after a restore, so retention and other limits delete nothing: see `tidemill admin hold list`"
        );
        (count > 0).then(|| Finding::new(Reason::RestoreHold, Subject::InText, message))
    }

    pub(super) fn note_holds(&self) {
        let ((holds, age), metrics) = (self.holds(), self.node.metrics());
        metrics.holds.set(i64::try_from(holds.topics + holds.groups).unwrap_or(i64::MAX));
        metrics.hold_age.set(age);
    }
}
