//! One reconcile of an object.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, ResourceExt, runtime::controller::Action};
use tidemill_crd::{Outcome, Reason, Verdict};

use super::{Kind, Report, Shared, handover};
use crate::{
    context::Context,
    controller::{DENIED, Failure, PassError, events, finalizer, jittered, status},
    metrics::KindLabel,
};

/// A safety net for objects whose changes all have a trigger.
const RESYNC: Duration = Duration::from_secs(600);
const WORKING: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(5);
/// A rejection can end without a change of the object, such as a conflict.
const REJECTED: Duration = Duration::from_secs(30);
/// A status stays as it is for this long while the Cluster does not respond, so that the restart of a broker or of the operator
/// causes no write (rule 3).
const GRACE: Duration = Duration::from_secs(60);

pub(super) async fn reconcile<K: Kind>(object: Arc<K>, shared: Arc<Shared<K>>) -> Result<Action, PassError> {
    let started = Instant::now();
    let metrics = &shared.context.metrics;
    let running = metrics.running.get_or_create(&KindLabel { kind: K::LABEL }).clone();
    running.inc();
    let result = Box::pin(steps(object, &shared)).await;
    running.dec();
    metrics.passed(K::LABEL, started.elapsed(), result.is_err());
    result
}

#[expect(clippy::needless_pass_by_value, reason = "the controller's signature")]
pub(super) fn failed<K: Kind>(object: Arc<K>, error: &PassError, shared: Arc<Shared<K>>) -> Action {
    let (namespace, name) = object.object_key();
    tracing::warn!(kind = K::LABEL, namespace, name, %error, "reconcile failed");
    if error.forbidden() {
        shared.context.metrics.forbidden.inc();
        return Action::requeue(DENIED);
    }
    Action::requeue(RETRY)
}

async fn steps<K: Kind>(cached: Arc<K>, shared: &Shared<K>) -> Result<Action, PassError> {
    let context = &*shared.context;
    let Some(object) = current(context, cached).await? else { return Ok(Action::await_change()) };
    let object = &*object;
    let version = object.resource_version().unwrap_or_default();
    if let Some(action) = shared.history.begin(object.object_key(), &version) {
        return Ok(action);
    }
    let mut report = Report::new(object.stored_status().cloned().unwrap_or_default());
    // Deletion first (rule 1).
    let result = if object.is_deleted() {
        finalize(object, shared).await.map(|()| None)
    } else {
        converge(object, shared, &mut report).await
    };
    let verdict = match result {
        Ok(None) => return Ok(Action::await_change()),
        Ok(Some(verdict)) | Err(Failure::Condition(verdict)) => verdict,
        Err(Failure::Api(error)) => return Err(error),
    };
    handover::finish(object, &verdict, &mut report);
    // A denied request is a condition, not a loop (rule 18).
    if verdict.is(Reason::Forbidden) {
        context.metrics.forbidden.inc();
        context.metrics.errors.get_or_create(&KindLabel { kind: K::LABEL }).inc();
    }
    let interval = report.requeue.or_else(|| default_interval(&verdict, object.is_deleted()));
    let next = interval.map_or_else(Action::await_change, |interval| Action::requeue(jittered(interval)));
    let is_unavailable = verdict.is(Reason::ClusterUnavailable) || verdict.is(Reason::StaleOperator);
    let outage = shared.history.outage(object.object_key(), is_unavailable);
    if report.keeps_status || is_in_grace(object, &report.status, outage) {
        return Ok(next);
    }
    let written = write_status(context, object, &verdict, report).await?;
    // A write that changed nothing has no echo.
    if let Some(written) = written.filter(|written| *written != version) {
        shared.history.wrote(object.object_key(), written, next.clone());
    }
    Ok(next)
}

/// The object to reconcile, or `None` if it is gone, replaced or newly deleted, which the watch is about to report.
async fn current<K: Kind>(context: &Context, cached: Arc<K>) -> Result<Option<Arc<K>>, PassError> {
    if !K::BYPASSES_CACHE {
        return Ok(Some(cached));
    }
    let (namespace, name) = cached.object_key();
    let api = Api::<K>::namespaced(context.client.clone(), namespace);
    let live = api.get_opt(name).await.map_err(PassError::kube("reading the object"))?;
    // A cache that lacks the deletion may also lack the successor that was created just before it.
    let is_known = |live: &K| live.uid() == cached.uid() && live.is_deleted() == cached.is_deleted();
    Ok(live.filter(is_known).map(Arc::new))
}

/// Returns `None` after a change of the finalizer, whose event starts the next reconcile.
async fn converge<K: Kind>(
    object: &K,
    shared: &Shared<K>,
    report: &mut Report<K::Status>,
) -> Result<Option<Verdict>, Failure> {
    // Something that is created before the finalizer is set could outlive its object.
    if let Some(is_needed) = object.needs_finalizer()
        && is_needed != finalizer::has(object, K::FINALIZER)
    {
        finalizer::set(&shared.context, object, K::FINALIZER, is_needed).await?;
        return Ok(None);
    }
    K::apply(object, shared, report).await.map(Some)
}

async fn finalize<K: Kind>(object: &K, shared: &Shared<K>) -> Result<(), Failure> {
    if finalizer::has(object, K::FINALIZER) {
        shared
            .parents
            .telling(object.cluster_ref(), object.object_key().0, || delete(object, shared))
            .await?;
        finalizer::set(&shared.context, object, K::FINALIZER, false).await?;
    }
    Ok(())
}

async fn delete<K: Kind>(object: &K, shared: &Shared<K>) -> Result<(), Failure> {
    let cluster =
        shared.parents.to_tell(&shared.context, object.cluster_ref(), object.object_key().0).await?;
    let Some(cluster) = cluster else { return Ok(()) };
    if Box::pin(shared.has_successor(object, &cluster)).await? {
        let (namespace, name) = object.object_key();
        tracing::info!(
            kind = K::LABEL,
            namespace,
            name,
            "deleted nothing, because another object declares the same"
        );
        return Ok(());
    }
    K::delete(object, shared, &cluster).await
}

fn default_interval(verdict: &Verdict, is_deleted: bool) -> Option<Duration> {
    match verdict.outcome {
        _ if verdict.is(Reason::Forbidden) => Some(DENIED),
        _ if is_deleted => Some(RETRY),
        Outcome::Paused => None,
        Outcome::Done => Some(RESYNC),
        // A change of the Cluster starts a reconcile.
        Outcome::Working if verdict.is(Reason::WaitingForCluster) => Some(RESYNC),
        Outcome::Working => Some(WORKING),
        Outcome::Retrying => Some(RETRY),
        Outcome::Rejected => Some(REJECTED),
    }
}

/// Whether a short `outage` of the Cluster is all there is to report about an unchanged object.
fn is_in_grace<K: Kind>(object: &K, new: &K::Status, outage: Option<Duration>) -> bool {
    outage.is_some_and(|outage| outage < GRACE)
        && object.is_reported()
        && !object.is_deleted()
        && object.stored_status().is_some_and(|old| !K::differs(old, new))
}

/// Writes the status if it changed (rule 3), and returns the resourceVersion of that write. A failure also sets the observed
/// generation (rule 4).
async fn write_status<K: Kind>(
    context: &Context,
    object: &K,
    verdict: &Verdict,
    report: Report<K::Status>,
) -> Result<Option<String>, PassError> {
    let mut new = report.status;
    object.complete_status(&mut new);
    let generation = object.meta().generation.unwrap_or(0);
    let (conditions, observed_generation) = K::common_fields(&mut new);
    *observed_generation = Some(generation);
    status::set_conditions(conditions, verdict, &report.conditions, generation, &Time(crate::clock::now()));
    let conditions = conditions.clone();
    if object.stored_status().is_some_and(|old| !K::differs(old, &new)) {
        return Ok(None);
    }
    let written = status::write(context, K::LABEL, object, &new).await?;
    if written.is_some() {
        status::tell(context, K::LABEL, object, (object.conditions(), &conditions[..]), verdict).await;
        let about = object.object_ref(&());
        for (type_, reason, note) in report.events {
            events::publish(context, &about, type_, &reason, "Reconcile", &note).await;
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidemill_crd::{Topic, TopicStatus};

    use super::*;

    #[test]
    fn rule_3_a_short_outage_changes_no_status_that_is_current() {
        let topic = |metadata| -> Topic {
            serde_json::from_value(json!({
                "apiVersion": "tidemill.dev/v1alpha1", "kind": "Topic", "metadata": metadata,
                "spec": {"clusterRef": {"name": "main"}}, "status": {"observedGeneration": 2},
            }))
            .unwrap()
        };
        let current = topic(json!({"generation": 2}));
        let same = current.status.clone().unwrap();
        let short = Some(Duration::ZERO);
        assert!(is_in_grace(&current, &same, short));
        assert!(!is_in_grace(&current, &same, None));
        assert!(!is_in_grace(&current, &same, Some(GRACE)));
        assert!(!is_in_grace(&current, &TopicStatus { partitions: Some(1), ..same.clone() }, short));
        assert!(!is_in_grace(&topic(json!({"generation": 3})), &same, short));
        let deleted = topic(json!({"generation": 2, "deletionTimestamp": "2026-01-31T12:00:00Z"}));
        assert!(!is_in_grace(&deleted, &same, short));
    }
}
