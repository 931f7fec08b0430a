//! Looks at the broker regularly, to tell lasting failures from passing ones and to keep the metrics current.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidemill_broker_base::{access::RequestContext, api::HealthReason as Reason, deadline::Deadline};
use tidemill_runtime::background::Next;
use tidemill_types::PartitionId;
use tokio::time::Instant;

use super::{
    Diagnostics,
    finding::{Finding, Subject, summarize},
    shared::without_owner,
};

const INTERVAL: Duration = Duration::from_secs(5);
/// The time between two checks for the metric. Each asks every member.
const METRIC_INTERVAL: Duration = Duration::from_secs(10);

/// Since when each suspect has been seen at every look.
#[derive(Default)]
pub(super) struct Suspects {
    findings: BTreeMap<(Reason, Subject), Instant>,
    /// The partitions without an owner, in order. They are kept as plain IDs, because every broker sees all of them, and there are
    /// most of them while the cluster is busiest.
    ownerless: Vec<(PartitionId, Instant)>,
}

impl Suspects {
    fn observe(&mut self, current: &[Finding], now: Instant) {
        let before = std::mem::take(&mut self.findings);
        for key in current.iter().map(|finding| (finding.reason, finding.subject.clone())) {
            let since = before.get(&key).copied().unwrap_or(now);
            self.findings.insert(key, since);
        }
    }

    fn with_age(&self, finding: Finding, now: Instant) -> Finding {
        let since = self.findings.get(&(finding.reason, finding.subject.clone()));
        finding.lasting(since.map_or(Duration::ZERO, |since| now.saturating_duration_since(*since)))
    }

    fn observe_ownerless(&mut self, current: &[PartitionId], now: Instant) {
        self.ownerless = current.iter().map(|id| (*id, self.ownerless_since(*id).unwrap_or(now))).collect();
    }

    fn ownerless_since(&self, id: PartitionId) -> Option<Instant> {
        let index = self.ownerless.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(self.ownerless[index].1)
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(diagnostics: Arc<Diagnostics>) {
    let task = diagnostics.node.background().task("health").first_after(INTERVAL);
    let looks = task.run_with((&*diagnostics, BTreeSet::new()), |(diagnostics, logged)| {
        *logged = diagnostics.look(logged);
        // With jitter, a suspect would need one more look.
        Box::pin(async { Next::After(INTERVAL) })
    });
    let task = diagnostics.node.background().task("health metric").first_after(INTERVAL);
    let checks = task.run(|| async {
        diagnostics.update_metric().await;
        Next::After(METRIC_INTERVAL)
    });
    tokio::join!(looks, checks, diagnostics.follow_bucket());
}

impl Diagnostics {
    /// Notes how long each of the current suspects has lasted.
    pub(super) fn lasting(&self, current: Vec<Finding>) -> Vec<Finding> {
        let (suspects, now) = (self.suspects.lock(), Instant::now());
        current.into_iter().map(|finding| suspects.with_age(finding, now)).collect()
    }

    /// Those of these partitions that have had no owner for a while.
    pub(super) fn lastingly_ownerless(&self, mut current: Vec<PartitionId>) -> Vec<PartitionId> {
        let suspects = self.suspects.lock();
        let (now, delay) = (Instant::now(), Reason::NoOwner.row().delay);
        current.retain(|id| suspects.ownerless_since(*id).is_some_and(|since| now >= since + delay));
        current
    }

    /// Logs the problems whose reasons are not in `logged`, and returns all current reasons.
    fn look(&self, logged: &BTreeSet<Reason>) -> BTreeSet<Reason> {
        let ctx = &RequestContext::system(Deadline::NONE);
        let mut suspects = self.shared_suspects();
        suspects.extend(self.local_suspects());
        suspects.extend(self.failing_tasks(ctx));
        suspects.extend(self.erasure_suspect());
        self.suspects.lock().observe(&suspects, Instant::now());
        let ownerless = without_owner(&self.metadata.mirror().table());
        self.suspects.lock().observe_ownerless(&ownerless, Instant::now());

        let mut findings = self.local_findings(ctx);
        findings.retain(Finding::counts);
        let reasons: BTreeSet<_> = findings.iter().map(|finding| finding.reason).collect();
        let metrics = self.node.metrics();
        self.note_stored_time();
        self.note_holds();
        metrics.problems.set(i64::try_from(findings.len()).unwrap_or(i64::MAX));
        metrics.bucket.note_uploads(reasons.contains(&Reason::UploadsFailing));
        if let Some(status) = self.bucket_status() {
            metrics.bucket.note_recovery(&status);
        }
        // A task logs its own failure.
        findings.retain(|finding| {
            !logged.contains(&finding.reason) && finding.reason != Reason::BackgroundTaskFailing
        });
        for problem in summarize(&findings, &self.node.config().name, |finding| self.message(ctx, finding)) {
            tracing::warn!(
                reason = problem.reason.name(),
                problem = problem.message,
                "the broker is unhealthy"
            );
        }
        reasons
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspect_counts_only_if_it_was_seen_at_every_look_for_ten_seconds() {
        let finding = Finding::new(Reason::RestorePending, Subject::Cluster, "waits");
        let (seen, start, mut suspects) =
            (std::slice::from_ref(&finding), Instant::now(), Suspects::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        suspects.observe(seen, at(0));
        suspects.observe(seen, at(5));
        assert!(!suspects.with_age(finding.clone(), at(9)).counts());
        assert!(suspects.with_age(finding.clone(), at(10)).counts());
        suspects.observe(&[], at(10));
        suspects.observe(seen, at(15));
        assert!(!suspects.with_age(finding.clone(), at(24)).counts());
    }

    #[test]
    fn a_partition_is_without_an_owner_since_the_first_look_of_an_unbroken_series() {
        let [a, b, c] = [0, 1, 2].map(|index| PartitionId { topic: tidemill_types::TopicId(1), index });
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut suspects = Suspects::default();
        suspects.observe_ownerless(&[a, b, c], at(0));
        suspects.observe_ownerless(&[b, c], at(5));
        suspects.observe_ownerless(&[a, b], at(10));
        assert_eq!([a, b, c].map(|id| suspects.ownerless_since(id)), [Some(at(10)), Some(at(0)), None]);
    }
}
