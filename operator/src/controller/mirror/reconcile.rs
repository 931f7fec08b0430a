//! One reconcile of a Mirror.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::{ResourceExt, runtime::controller::Action};
use tidemill_crd::{
    Mirror, Outcome, Reason, Verdict,
    plan::{self, Claim, is_beside_its_cluster, mirror_blocked},
};

use super::{
    KIND, Shared,
    report::{self, Observed},
    stored,
};
use crate::{
    controller::{DENIED, PassError, finalizer, jittered, parent},
    metrics::KindLabel,
};

/// The mirror is deleted with its object. Its topics are not.
const FINALIZER: &str = "tidemill.dev/mirror";
/// How often the status of a mirror is read while nothing is expected to change.
const POLL: Duration = Duration::from_secs(10);
const SOON: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(5);

pub(super) async fn reconcile(mirror: Arc<Mirror>, shared: Arc<Shared>) -> Result<Action, PassError> {
    let started = Instant::now();
    let metrics = &shared.context.metrics;
    let running = metrics.running.get_or_create(&KindLabel { kind: KIND }).clone();
    running.inc();
    let result = Box::pin(steps(&mirror, &shared)).await;
    running.dec();
    metrics.passed(KIND, started.elapsed(), result.is_err());
    // A denied request is a condition, not a loop (rule 18).
    if let Err(Some(verdict)) = result.as_ref().map_err(PassError::denied) {
        metrics.forbidden.inc();
        Box::pin(report::write(&shared.context, &mirror, &Observed::only(verdict))).await?;
        return Ok(Action::requeue(DENIED));
    }
    result
}

async fn steps(mirror: &Mirror, shared: &Shared) -> Result<Action, PassError> {
    if !shared.parents.known() {
        return Ok(Action::requeue(Duration::from_millis(500)));
    }
    let (uid, namespace) = (mirror.uid().unwrap_or_default(), mirror.namespace().unwrap_or_default());
    // Deletion first (rule 1).
    if mirror.metadata.deletion_timestamp.is_some() {
        shared.incomplete_since.lock().remove(&uid);
        return Box::pin(finalize(mirror, &namespace, shared)).await;
    }
    if let Some(again) = shared.own_writes.heard(mirror) {
        return Ok(Action::requeue(again));
    }
    // A mirror that is created before the finalizer is set could outlive its object.
    if !mirror.spec.paused && is_beside_its_cluster(mirror, &namespace) && !finalizer::has(mirror, FINALIZER)
    {
        finalizer::set(&shared.context, mirror, FINALIZER, true).await?;
        return Ok(Action::await_change());
    }
    let observed = Box::pin(observe(mirror, &namespace, shared)).await;
    let incomplete_for = {
        let mut since = shared.incomplete_since.lock();
        if observed.is_incomplete() {
            Some(since.entry(uid).or_insert_with(Instant::now).elapsed())
        } else {
            since.remove(&uid);
            None
        }
    };
    let is_reported =
        mirror.status.as_ref().is_some_and(|s| s.observed_generation == mirror.metadata.generation);
    let Some(observed) = observed.to_be_reported(incomplete_for, is_reported) else {
        return Ok(Action::requeue(jittered(SOON)));
    };
    let version = report::write(&shared.context, mirror, &observed).await?;
    let again = jittered(match observed.verdict.outcome {
        Outcome::Paused => return Ok(Action::await_change()),
        Outcome::Done | Outcome::Rejected => POLL,
        // A change of the Cluster starts a reconcile.
        Outcome::Working if observed.verdict.is(Reason::WaitingForCluster) => 6 * POLL,
        Outcome::Working => SOON,
        Outcome::Retrying => RETRY,
    });
    shared.own_writes.wrote(mirror, version, again);
    Ok(Action::requeue(again))
}

/// Applies the spec, and reads the mirror's status.
async fn observe(mirror: &Mirror, namespace: &str, shared: &Shared) -> Observed {
    let reference = &mirror.spec.cluster_ref;
    let cluster = shared.parents.get(reference, namespace);
    let gate = parent::gate(reference, namespace, cluster.as_deref());
    if let Some(verdict) = mirror_blocked(mirror, namespace, &gate) {
        return Observed::only(verdict);
    }
    let Some(cluster) = cluster else {
        return Observed::only(Verdict::new(
            Outcome::Working,
            Reason::WaitingForCluster,
            "the Cluster does not exist",
        ));
    };
    let owner = plan::owner("Mirror", namespace, mirror.mirror_name());
    let claim = Claim { uid: mirror.uid().unwrap_or_default(), owner };
    stored::apply(&shared.context, &cluster, mirror, &claim).await.unwrap_or_else(Observed::only)
}

async fn finalize(mirror: &Mirror, namespace: &str, shared: &Shared) -> Result<Action, PassError> {
    if !finalizer::has(mirror, FINALIZER) {
        return Ok(Action::await_change());
    }
    let reference = &mirror.spec.cluster_ref;
    if let Some(verdict) =
        shared.parents.telling(reference, namespace, || delete(mirror, namespace, shared)).await?
    {
        report::write(&shared.context, mirror, &Observed::only(verdict)).await?;
        return Ok(Action::requeue(jittered(RETRY)));
    }
    finalizer::set(&shared.context, mirror, FINALIZER, false).await?;
    Ok(Action::await_change())
}

/// Returns the verdict if the deletion has to be retried.
async fn delete(mirror: &Mirror, namespace: &str, shared: &Shared) -> Result<Option<Verdict>, PassError> {
    if !is_beside_its_cluster(mirror, namespace) {
        return Ok(None);
    }
    let Some(cluster) = shared.parents.to_tell(&shared.context, &mirror.spec.cluster_ref, namespace).await?
    else {
        return Ok(None);
    };
    Ok(Box::pin(stored::delete(&shared.context, &cluster, mirror)).await.err())
}
