//! Mirrors that do not follow their source.

use tidemill_broker_base::api::{HealthReason as Reason, MirrorProblem, MirrorProblemKind};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

impl Diagnostics {
    /// A source that restarts or moves a partition causes these for a moment.
    pub(super) fn mirror_suspects(&self) -> Vec<Finding> {
        let mut suspects = Vec::new();
        for (mirror, MirrorProblem { kind, message: why, .. }) in self.mirrors.unreachable_sources() {
            let subject = Subject::Mirror(mirror);
            suspects.push(if kind == MirrorProblemKind::SourceTooOld {
                Finding::new(Reason::MirrorSourceTooOld, subject, "cannot copy").with_detail(why)
            } else {
                Finding::new(Reason::MirrorSourceUnreachable, subject, "cannot reach its source")
                    .with_detail(why)
            });
        }
        for (mirror, reason) in self.mirrors.refused_topics() {
            let text = format!(
                "does not copy all its topics: {}; see `tidemill mirror describe {mirror}`",
                reason.name()
            );
            suspects.push(Finding::new(Reason::MirrorTopicStopped, Subject::Mirror(mirror), text));
        }
        for mirror in self.mirrors.failing_registries() {
            let text =
                format!("does not copy all schemas; `tidemill mirror describe {mirror}` has the error");
            suspects.push(Finding::new(Reason::MirrorCopyFailing, Subject::Mirror(mirror), text));
        }
        // The error can name a topic that the caller may not describe.
        for (mirror, partition) in self.mirrors.failing_partitions() {
            let text = format!(
                "cannot be copied from its source; `tidemill mirror describe {mirror}` has the error"
            );
            suspects.push(Finding::new(Reason::MirrorCopyFailing, Subject::Partition(partition), text));
        }
        suspects
    }

    pub(super) fn stopped_mirror_topics(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (mirror, topic, reason) in self.mirrors.stopped_topics() {
            let text = format!("has stopped following the source of mirror {mirror}: {}", reason.name());
            findings.push(Finding::new(Reason::MirrorTopicStopped, Subject::Topic(topic), text));
        }
        findings
    }
}
