//! The deletion of a Topic.

use kube::{Api, ResourceExt, api::ListParams};
use tidemill_client::{Control, v1};
use tidemill_crd::{
    Cluster, ConsumerGroup, Outcome, Reason, Topic, Verdict,
    plan::{self, ClusterGate, Declares, TopicObject, TopicObserved, plan_topic},
    wire::{self, topic::Request},
};

use super::Shared;
use crate::controller::{PassError, group::verdict_of};

/// The verdict is `Done` once the finalizer can be removed.
pub(super) async fn delete(topic: &Topic, shared: &Shared, cluster: &Cluster) -> Result<Verdict, PassError> {
    let claim = topic.own_claim();
    let object = TopicObject {
        topic,
        uid: &claim.uid,
        owner: &claim.owner,
        deleted: true,
        was_ready: false,
        defaults: cluster.spec.topic_defaults.as_ref(),
    };
    let none =
        |gate| TopicObserved { gate, ..wire::topic::observed(None, &v1::ListTopicsResponse::default()) };
    // A spec that was never accepted made nothing, and its name may be one that nobody may ask for.
    if tidemill_types::TopicName::new(topic.topic_name()).is_err() {
        return Ok(Verdict::new(Outcome::Done, "Deleted", "the topic was never created"));
    }
    let batches = shared.context.connection(cluster).batches;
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
            let queues = queue_objects(topic, shared).await?;
            // One commit can then replace a queue's Topic with `storage`.
            if queues.iter().any(|queue| queue.spec.storage.is_some()) {
                return Ok(Box::pin(leave_to_queue(deletion, shared, cluster)).await);
            }
            let mut response = batches.delete(deletion.clone()).await;
            if response.as_ref().is_ok_and(wire::topic::is_kept_for_queue) && queues.is_empty() {
                // A deleted ConsumerGroup leaves its claim behind, which tells its queue from one that was never declared.
                response = batches.delete(v1::TopicDeletion { protect_queue: None, ..deletion }).await;
            }
            Ok(match response {
                // A protected queue reads it, or it has just become protected. The sweep frees the claim.
                Ok(result) if wire::topic::is_protected(&result) => {
                    done("the topic is kept (deletionProtection)")
                }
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
        Some(Request::Release(_)) => {
            Ok(done("the topic is kept (deletionPolicy Retain, or deletionProtection)"))
        }
        Some(Request::Apply(_)) | None => Ok(planned.verdict),
    }
}

/// Frees the claim now, because `storage` has no effect until then, and the sweep takes minutes.
async fn leave_to_queue(deletion: v1::TopicDeletion, shared: &Shared, cluster: &Cluster) -> Verdict {
    let connection = shared.context.connection(cluster);
    let claims = vec![v1::ClaimRelease { name: deletion.name, claim_uid: deletion.claim_uid }];
    let release =
        |control: Control| async move { control.release_claims(v1::ReleaseClaimsRequest { claims }).await };
    match connection.groups.run_with(connection.link.control(), release).await {
        Ok(_) => Verdict::new(Outcome::Done, "Deleted", "the topic is kept as the storage of its queue"),
        Err(failed) => verdict_of(failed),
    }
}

/// The ConsumerGroups in the Topic's namespace for the queue of the same name, without those that are being deleted.
async fn queue_objects(topic: &Topic, shared: &Shared) -> Result<Vec<ConsumerGroup>, PassError> {
    let api: Api<ConsumerGroup> =
        Api::namespaced(shared.context.client.clone(), &topic.namespace().unwrap_or_default());
    let groups = api.list(&ListParams::default()).await.map_err(PassError::kube("list ConsumerGroups"))?;
    Ok(groups.into_iter().filter(|group| keeps_queue(group, topic)).collect())
}

fn keeps_queue(group: &ConsumerGroup, topic: &Topic) -> bool {
    let (ours, theirs) = (&topic.spec.cluster_ref, &group.spec.cluster_ref);
    let namespace = |given: &Option<String>| given.clone().or_else(|| topic.namespace());
    group.metadata.deletion_timestamp.is_none()
        && group.group_name() == topic.topic_name()
        && theirs.name == ours.name
        && namespace(&theirs.namespace) == namespace(&ours.namespace)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn only_a_remaining_object_of_the_same_queue_and_cluster_keeps_a_topic() {
        let object = |kind: &str, metadata: Value, cluster: Value| {
            json!({
                "apiVersion": "tidemill.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": { "clusterRef": cluster },
            })
        };
        let (jobs, demo) = (json!({ "name": "jobs", "namespace": "shop" }), json!({ "name": "demo" }));
        let topic: Topic = from_value(object("Topic", jobs.clone(), demo.clone())).unwrap();
        for (metadata, cluster, expected) in [
            (jobs.clone(), demo.clone(), true),
            (jobs.clone(), json!({ "name": "demo", "namespace": "shop" }), true),
            (jobs.clone(), json!({ "name": "demo", "namespace": "other" }), false),
            (jobs, json!({ "name": "other" }), false),
            (json!({ "name": "other" }), demo.clone(), false),
            (json!({ "name": "jobs", "deletionTimestamp": "2026-01-31T12:00:00Z" }), demo, false),
        ] {
            let group = object("ConsumerGroup", metadata, cluster);
            assert_eq!(keeps_queue(&from_value(group.clone()).unwrap(), &topic), expected, "{group}");
        }
    }
}
