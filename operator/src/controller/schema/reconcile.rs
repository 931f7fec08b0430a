//! One reconcile of a Schema.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    ResourceExt,
    runtime::{controller::Action, reflector::ObjectRef},
};
use tidemill_crd::{
    Outcome, Reason, Schema, Verdict, apply_conditions,
    plan::{latest_condition, resolve_references, schema_blocked},
    schema::{ReferenceStatus, SchemaDeletionPolicy},
};

use super::{
    KIND, Shared,
    stored::{self, Accepted},
};
use crate::{
    context::Context,
    controller::{DENIED, PassError, finalizer, jittered, parent, status},
    metrics::KindLabel,
};

/// Finalizer of a Schema whose subject is deleted with it.
const FINALIZER: &str = "tidemill.dev/schema";
/// Clients cannot change a claimed subject, so this is only a safety net.
const RESYNC: Duration = Duration::from_secs(600);
const RETRY: Duration = Duration::from_secs(5);

pub(super) async fn reconcile(schema: Arc<Schema>, shared: Arc<Shared>) -> Result<Action, PassError> {
    let started = Instant::now();
    let metrics = &shared.context.metrics;
    let running = metrics.running.get_or_create(&KindLabel { kind: KIND }).clone();
    running.inc();
    let result = Box::pin(steps(&schema, &shared)).await;
    running.dec();
    metrics.passed(KIND, started.elapsed(), result.is_err());
    // A denied request is a condition, not a loop (rule 18).
    if let Err(Some(verdict)) = result.as_ref().map_err(PassError::denied) {
        metrics.forbidden.inc();
        write_status(&shared.context, &schema, &verdict, None).await?;
        return Ok(Action::requeue(DENIED));
    }
    result
}

async fn steps(schema: &Schema, shared: &Shared) -> Result<Action, PassError> {
    if !shared.parents.known() {
        return Ok(Action::requeue(Duration::from_millis(500)));
    }
    // Deletion first (rule 1).
    if schema.metadata.deletion_timestamp.is_some() {
        return finalize(schema, shared).await;
    }
    // A subject that is created before the finalizer is set could outlive its object.
    let deletes = schema.spec.deletion_policy == SchemaDeletionPolicy::Delete;
    if !schema.spec.paused && deletes != finalizer::has(schema, FINALIZER) {
        finalizer::set(&shared.context, schema, FINALIZER, deletes).await?;
        return Ok(Action::await_change());
    }
    let (verdict, accepted) = match apply(schema, shared).await {
        Ok(accepted) => (accepted.verdict.clone(), Some(accepted)),
        Err(verdict) => (verdict, None),
    };
    let is_adopting = accepted.is_some() && verdict.outcome == Outcome::Working;
    write_status(&shared.context, schema, &verdict, accepted).await?;
    Ok(Action::requeue(jittered(match verdict.outcome {
        Outcome::Paused => return Ok(Action::await_change()),
        Outcome::Done => RESYNC,
        // A change of the Cluster starts a reconcile.
        Outcome::Working if verdict.is(Reason::WaitingForCluster) => RESYNC,
        // The subject is unclaimed until the next reconcile.
        Outcome::Working if is_adopting => Duration::from_millis(100),
        Outcome::Working | Outcome::Retrying => RETRY,
        // A conflict ends when the other object is deleted.
        Outcome::Rejected => Duration::from_secs(30),
    })))
}

async fn apply(schema: &Schema, shared: &Shared) -> Result<Accepted, Verdict> {
    let (reference, namespace) = (&schema.spec.cluster_ref, schema.namespace().unwrap_or_default());
    let cluster = shared.parents.get(reference, &namespace);
    let gate = parent::gate(reference, &namespace, cluster.as_deref()).within_delegation(
        cluster.as_deref(),
        &namespace,
        &schema.needs(),
    );
    if let Some(verdict) = schema_blocked(schema, &gate) {
        return Err(verdict);
    }
    let Some(cluster) = cluster else {
        return Err(Verdict::new(Outcome::Working, Reason::WaitingForCluster, "the Cluster does not exist"));
    };
    let resolved =
        resolve_references(schema, &|name| shared.schemas.get(&ObjectRef::new(name).within(&namespace)))?;
    Box::pin(stored::apply(&shared.context, &cluster, schema, resolved)).await
}

async fn finalize(schema: &Schema, shared: &Shared) -> Result<Action, PassError> {
    if !finalizer::has(schema, FINALIZER) {
        return Ok(Action::await_change());
    }
    let (reference, namespace) = (&schema.spec.cluster_ref, schema.namespace().unwrap_or_default());
    if let Some(verdict) = shared.parents.telling(reference, &namespace, || delete(schema, shared)).await? {
        write_status(&shared.context, schema, &verdict, None).await?;
        return Ok(Action::requeue(jittered(RETRY)));
    }
    finalizer::set(&shared.context, schema, FINALIZER, false).await?;
    Ok(Action::await_change())
}

/// Returns the verdict if the deletion has to be retried.
async fn delete(schema: &Schema, shared: &Shared) -> Result<Option<Verdict>, PassError> {
    // A paused object keeps its finalizer after its policy has changed.
    if schema.spec.deletion_policy == SchemaDeletionPolicy::Retain {
        return Ok(None);
    }
    let (reference, namespace) = (&schema.spec.cluster_ref, schema.namespace().unwrap_or_default());
    let Some(cluster) = shared.parents.to_tell(&shared.context, reference, &namespace).await? else {
        return Ok(None);
    };
    Ok(Box::pin(stored::delete(&shared.context, &cluster, schema)).await.err())
}

/// Writes the status if it changed (rule 3). The version stays until another definition is accepted.
async fn write_status(
    context: &Context,
    schema: &Schema,
    verdict: &Verdict,
    accepted: Option<Accepted>,
) -> Result<(), PassError> {
    let old = schema.status.clone().unwrap_or_default();
    let generation = schema.metadata.generation.unwrap_or(0);
    let mut new = old.clone();
    status::never_judged(&mut new.conditions, verdict);
    let mut changes = verdict.conditions();
    if let Some(Accepted { version, references, is_latest, .. }) = accepted {
        (new.id, new.version) = (Some(version.id), Some(version.version));
        new.references = references
            .into_iter()
            .map(|r| ReferenceStatus { name: r.name, subject: r.subject, version: r.version })
            .collect();
        changes.push(latest_condition(is_latest));
    }
    apply_conditions(&mut new.conditions, &changes, generation, &Time(Timestamp::now()));
    new.observed_generation = Some(generation);
    new.subject = Some(schema.subject().to_owned());
    if new != old && status::write(context, KIND, schema, &new).await?.is_some() {
        status::tell(context, KIND, schema, (&old.conditions[..], &new.conditions[..]), verdict).await;
    }
    Ok(())
}
