//! One reconcile of a Mirror.

use std::time::{Duration, Instant};

use kube::ResourceExt;
use tidemill_crd::{
    Mirror, MirrorStatus, Outcome, Reason, Verdict,
    plan::{Declares, mirror_blocked},
};

use super::{Shared, report::Observed, stored};
use crate::controller::{
    driver::{Kind, Report},
    parent,
};

/// How often the status of a mirror is read while nothing is expected to change.
const POLL: Duration = Duration::from_secs(10);
const SOON: Duration = Duration::from_secs(2);

pub(super) async fn apply(mirror: &Mirror, shared: &Shared, report: &mut Report<MirrorStatus>) -> Verdict {
    let observed = Box::pin(observe(mirror, shared)).await.unwrap_or_else(Observed::only);
    let incomplete_for = incomplete_for(mirror, shared, &observed);
    let Some(observed) = observed.to_be_reported(incomplete_for, mirror.is_reported()) else {
        report.keeps_status = true;
        report.requeue = Some(SOON);
        return observed.verdict;
    };
    observed.record(report);
    report.requeue = match observed.verdict.outcome {
        Outcome::Done | Outcome::Rejected => Some(POLL),
        Outcome::Working if observed.verdict.is(Reason::WaitingForCluster) => Some(6 * POLL),
        _ => None,
    };
    observed.verdict
}

/// Applies the spec, and reads the mirror's status.
async fn observe(mirror: &Mirror, shared: &Shared) -> Result<Observed, Verdict> {
    let (cluster, gate) = shared.parents.lookup(mirror, &[]);
    if let Some(verdict) = mirror_blocked(mirror, mirror.object_key().0, &gate) {
        return Err(verdict);
    }
    let cluster = cluster.ok_or_else(parent::missing)?;
    stored::apply(&shared.context, &cluster, mirror, &mirror.own_claim()).await
}

fn incomplete_for(mirror: &Mirror, shared: &Shared, observed: &Observed) -> Option<Duration> {
    let uid = mirror.uid().unwrap_or_default();
    let mut since = shared.state.lock();
    if observed.is_incomplete() {
        return Some(since.entry(uid).or_insert_with(Instant::now).elapsed());
    }
    since.remove(&uid);
    None
}
