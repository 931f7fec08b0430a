//! One reconcile of a User.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{Api, ResourceExt, runtime::controller::Action};
use tidemill_crd::{
    Cluster, Outcome, Reason, User, UserStatus, Verdict, apply_conditions, is_true,
    user::{Access, decide},
};
use tokio::time::Instant;

use super::{Failure, KIND, Shared, credential, password, routes, stored::StoredUser, trust};
use crate::{
    controller::{PassError, finalizer, jittered, limits, parent, status},
    metrics::KindLabel,
};

const FINALIZER: &str = "tidemill.dev/user";
/// Shortest time between two resyncs. Secrets cannot be watched, so a deleted or changed one is noticed only then.
const RESYNC: Duration = Duration::from_secs(30);
/// With many Users the interval grows, so that this many are resynced each second.
const RESYNCS_PER_SECOND: u64 = 10;
const RETRY: Duration = Duration::from_secs(5);
/// A User stays Ready for this long while its Cluster does not respond, so that a broker's restart changes no status.
const GRACE: Duration = Duration::from_secs(60);

pub(super) async fn reconcile(user: Arc<User>, shared: Arc<Shared>) -> Result<Action, PassError> {
    let started = Instant::now();
    let metrics = &shared.context.metrics;
    let running = metrics.running.get_or_create(&KindLabel { kind: KIND }).clone();
    running.inc();
    let result = Box::pin(run(&user, &shared)).await;
    running.dec();
    metrics.passed(KIND, started.elapsed(), result.is_err());
    result
}

async fn run(cached: &User, shared: &Shared) -> Result<Action, PassError> {
    if !shared.parents.known() {
        return Ok(Action::requeue(Duration::from_millis(500)));
    }
    // The cache may lack the last status. Its old credential ID would cause a needless rotation.
    let api = Api::<User>::namespaced(shared.context.client.clone(), cached.own_namespace());
    let Some(user) = api.get_opt(&cached.name_any()).await.map_err(PassError::kube("reading the User"))?
    else {
        return Ok(Action::await_change());
    };
    let mut new = user.status.clone().unwrap_or_default();
    let result = if user.metadata.deletion_timestamp.is_some() {
        match finalize(&user, shared).await {
            Ok(()) => return Ok(Action::await_change()),
            Err(failure) => Err(failure),
        }
    } else if finalizer::has(&user, FINALIZER) {
        converge(&user, shared, &mut new).await
    } else {
        // The change triggers the next reconcile. A user that is stored before it could outlive the object.
        match finalizer::set(&shared.context, &user, FINALIZER, true).await {
            Ok(()) => return Ok(Action::await_change()),
            Err(error) => Err(error.into()),
        }
    };
    let verdict = match result {
        Ok(()) => Verdict::new(Outcome::Done, "Ready", "the user is stored in the Cluster"),
        Err(Failure::Condition(verdict)) => verdict,
        Err(Failure::Api(error)) => {
            tracing::warn!(user = user.name_any(), namespace = user.namespace(), %error, "reconcile failed");
            Verdict::new(Outcome::Retrying, "ApiError", error.to_string())
        }
    };
    if verdict.is(Reason::Forbidden) {
        shared.context.metrics.forbidden.inc();
    }
    if !is_in_grace(&user, shared, &verdict, &new) {
        write_status(&user, shared, new, &verdict).await?;
    }
    let many = u64::try_from(shared.users.len()).unwrap_or(u64::MAX) / RESYNCS_PER_SECOND;
    let again =
        if verdict.outcome == Outcome::Retrying { RETRY } else { RESYNC.max(Duration::from_secs(many)) };
    Ok(Action::requeue(jittered(again)))
}

/// The stored user changes first, so that no other failure delays the loss of a grant.
async fn converge(user: &User, shared: &Shared, status: &mut UserStatus) -> Result<(), Failure> {
    let cluster = running_cluster(user, shared)?;
    let stored = StoredUser::new(&shared.context, &cluster, user);
    let allowed = match decide(user, cluster.spec.security.as_ref()) {
        Access::Allowed(allowed) => allowed,
        Access::Denied(verdict) => {
            stored.delete().await.map_err(|failed| Verdict {
                message: format!("{}; cannot revoke its access yet: {}", verdict.message, failed.message),
                ..failed
            })?;
            status.grants.clear();
            status.credential = None;
            status.password = None;
            routes::clear(status);
            return Err(verdict.into());
        }
    };
    // A new user waits for its namespace's limits. One that has grants must be able to lose them at once.
    if status.grants.is_empty() {
        Box::pin(limits::of_namespace(&shared.context, &cluster, user.own_namespace())).await?;
    }
    let applied = stored.apply(&allowed).await;
    // Clients need a new CA certificate even while no broker responds to the operator.
    let trust = trust::converge(&shared.context, user, &mut status.ca_config_map_name).await;
    let (current, refusal) = applied?;
    status.grants.clone_from(&current.grants);
    Box::pin(routes::report(user, &stored, status)).await;
    let password = password::converge(&shared.context, user, &stored, &current, &mut status.password).await;
    credential::converge(&shared.context, user, &stored, current, &mut status.credential).await?;
    password?;
    trust?;
    refusal.or(allowed.problem).map_or(Ok(()), |verdict| Err(verdict.into()))
}

fn running_cluster(user: &User, shared: &Shared) -> Result<Arc<Cluster>, Verdict> {
    // Delegations decide about Users, so the gate is that of an object in the Cluster's own namespace.
    let (reference, namespace) = (&user.spec.cluster_ref, user.cluster_namespace());
    let cluster = shared.parents.get(reference, namespace);
    let gate = parent::gate(reference, namespace, cluster.as_deref());
    match (gate.verdict(), cluster) {
        (None, Some(cluster)) => Ok(cluster),
        (verdict, _) => Err(verdict.unwrap_or_else(|| {
            Verdict::new(Outcome::Working, Reason::WaitingForCluster, "the Cluster does not exist")
        })),
    }
}

/// Deletes the stored user, unless its Cluster is gone, and then releases the object.
async fn finalize(user: &User, shared: &Shared) -> Result<(), Failure> {
    shared.unavailable_since.lock().remove(&user.uid().unwrap_or_default());
    if !finalizer::has(user, FINALIZER) {
        return Ok(());
    }
    let (context, reference, namespace) = (&*shared.context, &user.spec.cluster_ref, user.own_namespace());
    let delete = || async move {
        if let Some(cluster) = shared.parents.to_tell(context, reference, namespace).await? {
            StoredUser::new(context, &cluster, user).delete().await?;
        }
        Ok::<(), Failure>(())
    };
    Box::pin(shared.parents.telling(reference, namespace, delete)).await?;
    Ok(finalizer::set(context, user, FINALIZER, false).await?)
}

/// Whether a User that is Ready and unchanged keeps its status although the Cluster does not respond.
fn is_in_grace(user: &User, shared: &Shared, verdict: &Verdict, new: &UserStatus) -> bool {
    let (uid, mut since) = (user.uid().unwrap_or_default(), shared.unavailable_since.lock());
    let is_settled = user.status.as_ref() == Some(new)
        && is_true(&new.conditions, "Ready")
        && new.observed_generation == user.metadata.generation;
    if verdict.is(Reason::ClusterUnavailable) && is_settled {
        return since.entry(uid).or_insert_with(Instant::now).elapsed() < GRACE;
    }
    since.remove(&uid);
    false
}

async fn write_status(
    user: &User,
    shared: &Shared,
    mut new: UserStatus,
    verdict: &Verdict,
) -> Result<(), PassError> {
    let old = user.status.clone().unwrap_or_default();
    let generation = user.metadata.generation.unwrap_or(0);
    status::never_judged(&mut new.conditions, verdict);
    apply_conditions(&mut new.conditions, &verdict.conditions(), generation, &Time(Timestamp::now()));
    new.observed_generation = Some(generation);
    new.username = Some(user.username());
    if new != old && status::write(&shared.context, KIND, user, &new).await?.is_some() {
        status::tell(&shared.context, KIND, user, (&old.conditions, &new.conditions), verdict).await;
    }
    Ok(())
}
