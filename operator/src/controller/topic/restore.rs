//! Keeps a deleted topic from being purged while a Topic declares it whose spec cannot be applied, or that is paused.

use tidemill_crd::{
    Cluster, Outcome, Reason, Topic, Verdict,
    plan::{ClusterGate, Declares, Handover, claimant, refused},
    wire,
};
use tidemill_types::TopicName;

use super::Shared;
use crate::controller::parent;

/// Whether a Topic with this verdict has not undeleted its topic, and will not do so soon.
pub(super) fn is_blocked(verdict: &Verdict) -> bool {
    matches!(verdict.outcome, Outcome::Rejected | Outcome::Paused) || verdict.is(Reason::WaitingForUpgrade)
}

/// Undeletes the topic with the settings that it had, if the Topic may receive it.
pub(super) async fn unchanged(topic: &Topic, shared: &Shared, cluster: &Cluster) -> Result<(), String> {
    let gate = parent::gate(&topic.spec.cluster_ref, topic.object_key().0, Some(cluster));
    if gate != ClusterGate::Open || !topic.is_admitted(cluster) || TopicName::new(topic.topic_name()).is_err()
    {
        return Ok(());
    }
    let batches = shared.context.connection(cluster).batches;
    let look = batches.look(topic.topic_name().to_owned()).await.map_err(|e| e.to_string())?;
    let observed = wire::topic::observed(look.topic.as_ref(), &look.page);
    let Some(stored) = &observed.topic else { return Ok(()) };
    let Some(tombstone) = &stored.tombstone else { return Ok(()) };
    let former = tombstone.former.as_ref();
    let watched = shared.context.settings.namespace.as_deref();
    if former.is_some_and(|claim| claimant(Topic::KIND, claim, watched).is_none())
        || shared.handover(topic, cluster, former) == Handover::Wait
    {
        return Ok(());
    }
    let request = wire::topic::undelete(topic.topic_name(), stored, &observed.defaults, topic.own_claim());
    let result = batches.apply(request).await.map_err(|e| e.to_string())?;
    wire::topic::applied(&result).map_err(|refusal| refused(&refusal).message)?;
    tracing::info!(topic = topic.topic_name(), "undeleted a topic that a Topic still declares");
    Ok(())
}
