//! One pass over a Topic.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::{ResourceExt, runtime::controller::Action};
use tidemill_client::v1;
use tidemill_crd::{
    Cluster, ConditionChange, Outcome, Reason, Topic, Verdict, is_true,
    plan::{self, ClusterGate, TopicObject, TopicObserved, TopicPlan, plan_topic},
    wire::{self, topic::Request},
};

use super::{Shared, finalize, read_only, say, schemas};
use crate::{
    context::Connection,
    controller::{DENIED, PassError, bindings, jittered, limits, parent},
    metrics::KindLabel,
};

pub(super) const KIND: &str = "topic";
const RESYNC: Duration = Duration::from_secs(600);
/// Further tries of a wish whose topic was freed for it, and the time between two.
const TRIES: usize = 20;
const AGAIN: Duration = Duration::from_secs(1);

/// A verdict, further conditions, and what the data plane has.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Judged {
    pub(super) verdict: Verdict,
    pub(super) conditions: Vec<ConditionChange>,
    pub(super) state: Option<v1::TopicState>,
    /// The number of bindings, if they match the spec.
    pub(super) bindings: Option<usize>,
}

impl Judged {
    pub(super) fn only(verdict: Verdict) -> Self {
        Self { verdict, conditions: Vec::new(), state: None, bindings: None }
    }

    fn of(plan: TopicPlan, state: Option<v1::TopicState>) -> Self {
        Self { verdict: plan.verdict, conditions: plan.conditions, state, bindings: None }
    }
}

pub(super) async fn reconcile(topic: Arc<Topic>, shared: Arc<Shared>) -> Result<Action, PassError> {
    let started = Instant::now();
    let metrics = &shared.context.metrics;
    let running = metrics.running.get_or_create(&KindLabel { kind: KIND }).clone();
    running.inc();
    let result = pass(&topic, &shared).await;
    running.dec();
    metrics.passed(KIND, started.elapsed(), result.is_err());
    // A denied verb is a condition, not a loop (rule 18).
    if let Err(Some(verdict)) = result.as_ref().map_err(PassError::denied) {
        metrics.forbidden.inc();
        say::status(&shared.context, &topic, None, Judged::only(verdict)).await?;
        return Ok(Action::requeue(DENIED));
    }
    result
}

async fn pass(topic: &Topic, shared: &Shared) -> Result<Action, PassError> {
    if !shared.parents.known() {
        return Ok(Action::requeue(Duration::from_millis(500)));
    }
    // Deletion first (rule 1).
    if topic.metadata.deletion_timestamp.is_some() {
        return finalize::delete(topic, shared).await;
    }
    if let Some(again) = shared.echoes.heard(topic) {
        return Ok(Action::requeue(again));
    }
    // Before anything is made: what is made without it would outlive the object.
    if !topic.spec.paused && finalize::align(topic, shared).await? {
        return Ok(Action::await_change());
    }
    let cluster = shared.parents.get(&topic.spec.cluster_ref, &topic.namespace().unwrap_or_default());
    let judged = decide(topic, shared, cluster.as_deref()).await;
    let is_limited =
        cluster.as_deref().is_some_and(|cluster| limits::limits_storage(cluster, topic.topic_name()));
    let again = match judged.verdict.outcome {
        _ if schemas::is_missing(&judged) => jittered(schemas::RETRY),
        Outcome::Done if is_limited => jittered(limits::RESYNC),
        Outcome::Done if topic.spec.bindings.is_empty() && topic.spec.schema.is_some() => {
            jittered(schemas::RESYNC)
        }
        Outcome::Done if topic.spec.bindings.is_empty() => jittered(RESYNC),
        Outcome::Done => jittered(bindings::RESYNC),
        // The Cluster's change wakes it.
        Outcome::Working if judged.verdict.is(Reason::WaitingForCluster) => jittered(RESYNC),
        Outcome::Working => Duration::from_secs(2),
        Outcome::Retrying => jittered(Duration::from_secs(5)),
        // A conflict ends when the other one goes; the feed tells, this is the safety net.
        Outcome::Rejected => jittered(Duration::from_secs(30)),
        Outcome::Paused => {
            return say::status(&shared.context, topic, None, judged).await.map(|_| Action::await_change());
        }
    };
    let version = say::status(&shared.context, topic, cluster.as_deref(), judged).await?;
    shared.echoes.wrote(topic, version, again);
    Ok(Action::requeue(again))
}

async fn decide(topic: &Topic, shared: &Shared, cluster: Option<&Cluster>) -> Judged {
    let claim = claim(topic);
    let was_ready = topic.status.as_ref().is_some_and(|s| {
        is_true(&s.conditions, "Ready") && s.observed_generation == topic.metadata.generation
    });
    let object = TopicObject {
        topic,
        uid: &claim.uid,
        owner: &claim.owner,
        deleted: false,
        was_ready,
        defaults: cluster.and_then(|c| c.spec.topic_defaults.as_ref()),
    };
    let namespace = topic.namespace().unwrap_or_default();
    let gate = parent::gate(&topic.spec.cluster_ref, &namespace, cluster).within_delegation(
        cluster,
        &namespace,
        &topic.needs(),
    );
    // Nobody is asked for what cannot be.
    let blind = plan_topic(
        object,
        &TopicObserved { gate, ..wire::topic::observed(None, &v1::ListTopicsResponse::default()) },
    );
    let Some(cluster) = cluster.filter(|_| !blind.actions.is_empty()) else { return Judged::of(blind, None) };
    let offload = topic.spec.offload.as_ref().and_then(|offload| offload.enabled);
    if offload == Some(true) && cluster.spec.offload.is_none() {
        let why = "spec.offload.enabled: the Cluster has no bucket; set its spec.offload first";
        return Judged::only(Verdict::new(Outcome::Rejected, Reason::Unsupported, why));
    }
    let names = [topic.topic_name()];
    let storage =
        match Box::pin(limits::of_object(&shared.context, cluster, (&names[..], None), was_ready)).await {
            Ok(condition) => condition,
            Err(verdict) => return Judged::only(verdict),
        };
    let connection = shared.context.connection(cluster);
    let mut result = work(object, &connection).await;
    // A Cluster from before offload cannot store the opt-out, and does not need it.
    let too_old = |judged: &Judged| {
        judged.verdict.is(Reason::WaitingForUpgrade) || judged.verdict.is(Reason::Unsupported)
    };
    if offload == Some(false) && result.as_ref().is_ok_and(too_old) {
        let mut topic = topic.clone();
        topic.spec.offload = None;
        result = work(TopicObject { topic: &topic, ..object }, &connection).await;
    }
    let mut judged = result
        .unwrap_or_else(|why| Judged::only(Verdict::new(Outcome::Retrying, Reason::ClusterUnavailable, why)));
    judged.conditions.extend(storage);
    if judged.verdict.outcome == Outcome::Done && !was_ready {
        Box::pin(read_only::confirm(&connection, topic, &mut judged)).await;
    }
    if judged.verdict.outcome == Outcome::Done {
        let recorded = topic.status.as_ref().and_then(|s| s.bindings);
        let owner = bindings::Owner { desired: topic.desired_bindings(), claim, recorded, was_ready };
        match bindings::reconcile(&shared.context, cluster, owner).await {
            Ok(count) => judged.bindings = Some(count),
            Err(verdict) => judged.verdict = verdict,
        }
    }
    if judged.verdict.outcome == Outcome::Done {
        Box::pin(schemas::confirm(&connection, topic, was_ready, &mut judged)).await;
    }
    judged
}

/// Looks, plans, and carries out what there is to do; what the quorum makes of it is planned once more.
async fn work(object: TopicObject<'_>, connection: &Connection) -> Result<Judged, String> {
    let batches = &connection.batches;
    let look = batches.look(object.topic.topic_name().to_owned()).await.map_err(|e| e.to_string())?;
    let planned = plan_topic(object, &wire::topic::observed(look.topic.as_ref(), &look.page));
    let mut requests = planned.actions.iter().cloned().map(wire::topic::request);
    let mut next = requests.next();
    let freed = matches!(next, Some(Request::Release(_)));
    if let Some(Request::Release(claim)) = next {
        // Rare: an object that was deleted and applied again.
        let control = connection.link.control().await?;
        let released = control.release_claims(v1::ReleaseClaimsRequest { claims: vec![claim] }).await;
        released.map_err(|e| connection.link.unanswered(&e))?;
        next = requests.next();
    }
    let Some(Request::Apply(wish)) = next else { return Ok(Judged::of(planned, look.topic)) };
    // Once its claim is freed the topic is anybody's: not given up after the first try.
    let mut tries = if freed { TRIES } else { 0 };
    let result = loop {
        match batches.apply(wish.clone()).await {
            Err(_) if tries > 0 => tries -= 1,
            answer => break answer.map_err(|e| e.to_string())?,
        }
        tokio::time::sleep(AGAIN).await;
    };
    Ok(match wire::topic::applied(&result) {
        Ok(state) => {
            let after = plan_topic(object, &wire::topic::observed(Some(state), &look.page));
            Judged::of(after, Some(state.clone()))
        }
        Err(refusal) => Judged { conditions: planned.conditions, ..Judged::only(plan::refused(&refusal)) },
    })
}

/// Who claims the topic: this very object (rule 8).
pub(super) fn claim(topic: &Topic) -> plan::Claim {
    plan::Claim {
        uid: topic.uid().unwrap_or_default(),
        owner: plan::owner("Topic", &topic.namespace().unwrap_or_default(), &topic.name_any()),
    }
}

/// The delete branch's plan, from what the Cluster has.
pub(super) async fn deletion(topic: &Topic, shared: &Shared) -> Result<Verdict, PassError> {
    let claim = claim(topic);
    let (uid, owner) = (claim.uid.as_str(), claim.owner.as_str());
    let object = TopicObject { topic, uid, owner, deleted: true, was_ready: false, defaults: None };
    let none =
        |gate| TopicObserved { gate, ..wire::topic::observed(None, &v1::ListTopicsResponse::default()) };
    let reference = &topic.spec.cluster_ref;
    let namespace = topic.namespace().unwrap_or_default();
    let Some(cluster) = shared.parents.to_tell(&shared.context, reference, &namespace).await? else {
        let gone = ClusterGate::Missing { cluster: reference.name.clone() };
        return Ok(plan_topic(object, &none(gone)).verdict);
    };
    // A spec that was never accepted made nothing, and its name may be one that nobody may ask for.
    if tidemill_types::TopicName::new(topic.topic_name()).is_err() {
        return Ok(Verdict::new(Outcome::Done, "Deleted", "the topic was never created"));
    }
    let batches = shared.context.connection(&cluster).batches;
    let look = match batches.look(topic.topic_name().to_owned()).await {
        Ok(look) => look,
        Err(e) => {
            let gate = ClusterGate::NotReady { why: e.to_string() };
            return Ok(plan_topic(object, &none(gate)).verdict);
        }
    };
    let planned = plan_topic(object, &wire::topic::observed(look.topic.as_ref(), &look.page));
    let done = |why: &str| Verdict::new(Outcome::Done, "Deleted", why);
    match planned.actions.into_iter().next().map(wire::topic::request) {
        Some(Request::Delete(deletion)) => {
            let mut response = batches.delete(deletion.clone()).await;
            if response.as_ref().is_ok_and(wire::topic::is_kept_for_queue)
                && !finalize::has_queue_object(topic, shared).await?
            {
                // A deleted ConsumerGroup leaves its claim behind, which tells its queue from one that was never declared.
                response = batches.delete(v1::TopicDeletion { protect_queue: None, ..deletion }).await;
            }
            Ok(match response {
                Ok(result) => match wire::topic::deleted(&result) {
                    Ok(()) => done("the topic was released"),
                    Err(refusal) => plan::refused(&refusal),
                },
                Err(e) => {
                    let why = format!("retrying the deletion: {e}");
                    Verdict::new(Outcome::Retrying, Reason::ClusterUnavailable, why)
                }
            })
        }
        // Its claim is freed by the sweep (rule 8): nothing waits for that.
        Some(Request::Release(_)) => Ok(done("the topic is kept (deletionPolicy Retain)")),
        Some(Request::Apply(_)) | None => Ok(planned.verdict),
    }
}
