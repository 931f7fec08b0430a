//! The status and Events of a Mirror. A steady state writes neither (rule 3).

use std::time::Duration;

use kube::runtime::events::EventType;
use tidemill_client::v1;
use tidemill_crd::{
    MirrorStatus, Outcome, Verdict,
    plan::{mirror_conditions, mirror_verdict, problem_text},
};

use crate::controller::driver::{Note, Report};

/// For this long, a partition that moves or a broker that restarts leaves the status as it was.
const PATIENCE: Duration = Duration::from_secs(30);
/// The problems that get an Event when they appear, besides those that need intervention.
const ANNOUNCED: [&str; 7] = [
    "SchemasIncomplete",
    "SourceTooOld",
    "SourceUnreachable",
    "SourceWritten",
    "SettingsOverridden",
    "GroupAhead",
    "PromotionSplits",
];

/// The result of a reconcile.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Observed {
    pub(super) verdict: Verdict,
    /// The status of the object's own mirror, if it was read.
    pub(super) seen: Option<v1::MirrorStatus>,
}

impl Observed {
    pub(super) fn only(verdict: Verdict) -> Self {
        Self { verdict, seen: None }
    }

    pub(super) fn is_incomplete(&self) -> bool {
        self.seen.as_ref().is_some_and(|seen| !seen.complete)
    }

    /// What to report, or `None` to keep the last status. `is_reported` says whether that describes this generation.
    pub(super) fn to_be_reported(&self, incomplete_for: Option<Duration>, is_reported: bool) -> Option<Self> {
        match incomplete_for {
            Some(time) if time < PATIENCE && is_reported => None,
            // Its problems may still be those of the previous generation.
            Some(time) if time < PATIENCE && self.seen.is_some() => {
                Some(Self::only(mirror_verdict(&v1::MirrorStatus::default())))
            }
            _ => Some(self.clone()),
        }
    }

    /// Adds the mirror's figures, conditions and Events to `report`.
    pub(super) fn record(&self, report: &mut Report<MirrorStatus>) {
        let Some(seen) = &self.seen else { return };
        report.events = news(&report.status, self);
        report.conditions.extend(mirror_conditions(seen));
        report.status.observe(seen);
    }
}

/// The Events for what has changed since `old`, each with its reason and its note.
fn news(old: &MirrorStatus, observed: &Observed) -> Vec<Note> {
    let Some(seen) = &observed.seen else { return Vec::new() };
    let mut all = Vec::new();
    for problem in &seen.problems {
        let is_known = old.problems.iter().any(|known| {
            known.reason == problem.reason && known.topic.as_deref().unwrap_or_default() == problem.topic
        });
        let text = problem_text(problem);
        // A rejection has an Event of its own.
        let is_verdict = observed.verdict.outcome == Outcome::Rejected && observed.verdict.message == text;
        if !is_known
            && !is_verdict
            && (problem.needs_intervention || ANNOUNCED.contains(&problem.reason.as_str()))
        {
            all.push((EventType::Warning, problem.reason.clone(), text));
        }
    }
    let lost = seen.lost_offsets.saturating_sub(old.lost_offsets.unwrap_or(0).unsigned_abs());
    if lost > 0 {
        let note = format!("the records of {lost} offsets could not be copied; the status names the topics");
        all.push((EventType::Warning, "RecordsLost".to_owned(), note));
    }
    let promoted = i64::from(seen.counts.unwrap_or_default().promoted);
    if promoted > old.topics.unwrap_or_default().promoted {
        all.push((
            EventType::Normal,
            "Promoted".to_owned(),
            format!("the number of promoted topics is now {promoted}"),
        ));
    }
    all
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
    use tidemill_crd::is_true;

    use super::*;
    use crate::controller::status::set_conditions;

    fn next_status(old: &MirrorStatus, generation: i64, observed: &Observed, now: &Time) -> MirrorStatus {
        let mut report = Report::new(old.clone());
        observed.record(&mut report);
        set_conditions(&mut report.status.conditions, &observed.verdict, &report.conditions, generation, now);
        report.status
    }

    fn at(second: i64) -> Time {
        Time(Timestamp::from_second(second).unwrap())
    }

    fn following(lag_ms: u64) -> v1::MirrorStatus {
        let config = Some(v1::MirrorConfig { max_lag_ms: Some(30_000), ..Default::default() });
        v1::MirrorStatus {
            mirror: Some(v1::Mirror { config, ..Default::default() }),
            ready: true,
            complete: true,
            source_reachable: Some(true),
            counts: Some(v1::MirrorTopicCounts { mirroring: 2, ..Default::default() }),
            lag_ms,
            lag_offsets: lag_ms * 10,
            lag_bucket: "<10s".into(),
            lag_within_limit: true,
            ..Default::default()
        }
    }

    fn observed(seen: v1::MirrorStatus) -> Observed {
        Observed { verdict: mirror_verdict(&seen), seen: Some(seen) }
    }

    #[test]
    fn rule_3_a_lag_that_moves_within_its_bucket_changes_nothing() {
        let first = next_status(&MirrorStatus::default(), 1, &observed(following(5)), &at(0));
        assert!(["Ready", "SourceReachable", "LagWithinLimit"].iter().all(|c| is_true(&first.conditions, c)));
        assert_eq!(first.lag_bucket.as_deref(), Some("<10s"));
        assert_eq!(next_status(&first, 1, &observed(following(9_000)), &at(60)), first);
        assert!(news(&first, &observed(following(9_000))).is_empty());
    }

    #[test]
    fn an_incomplete_status_is_reported_only_if_it_lasts() {
        let moving = observed(v1::MirrorStatus { ready: false, complete: false, ..following(0) });
        assert!(moving.is_incomplete() && !observed(following(0)).is_incomplete());
        assert_eq!(moving.to_be_reported(Some(Duration::ZERO), true), None);
        let changed = moving.to_be_reported(Some(Duration::ZERO), false).unwrap();
        assert_eq!((changed.verdict.reason.as_str(), changed.seen.is_some()), ("WaitingForBrokers", false));
        assert_eq!(moving.to_be_reported(Some(PATIENCE), true), Some(moving.clone()));
    }

    #[test]
    fn a_loss_a_promotion_and_a_late_write_each_get_one_event() {
        let mut seen = v1::MirrorStatus { lost_offsets: 5, ..following(0) };
        let old = next_status(&MirrorStatus::default(), 1, &observed(seen.clone()), &at(0));
        seen.lost_offsets = 12;
        seen.counts = Some(v1::MirrorTopicCounts { mirroring: 1, promoted: 1, ..Default::default() });
        seen.problems = vec![v1::MirrorProblem {
            reason: "SourceWritten".into(),
            topic: "a".into(),
            warning: true,
            ..Default::default()
        }];
        let now = observed(seen);
        let events = news(&old, &now);
        let reasons: Vec<&str> = events.iter().map(|(_, reason, _)| reason.as_str()).collect();
        assert_eq!(reasons, ["SourceWritten", "RecordsLost", "Promoted"]);
        assert!(events[1].2.contains(" 7 offsets"), "{}", events[1].2);
        assert!(news(&next_status(&old, 1, &now, &at(1)), &now).is_empty());
    }
}
