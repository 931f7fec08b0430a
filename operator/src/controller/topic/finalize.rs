//! Finalizer and deletion of a Topic.

use std::time::Duration;

use kube::{Api, ResourceExt, api::ListParams, runtime::controller::Action};
use tidemill_crd::{ConsumerGroup, Outcome, Topic, topic::DeletionPolicy};

use super::{
    Shared,
    pass::{Judged, deletion},
    say,
};
use crate::controller::{PassError, finalizer, jittered};

/// Finalizer of a Topic whose records go with it.
const FINALIZER: &str = "tidemill.dev/topic";

/// There only when something is to be done at the deletion (rule 1). True when it was changed: that comes back as an event.
pub(super) async fn align(topic: &Topic, shared: &Shared) -> Result<bool, PassError> {
    let wished = topic.spec.deletion_policy != DeletionPolicy::Retain;
    if wished == finalizer::has(topic, FINALIZER) {
        return Ok(false);
    }
    finalizer::set(&shared.context, topic, FINALIZER, wished).await?;
    Ok(true)
}

/// The delete branch: before any question about the Cluster's health.
pub(super) async fn delete(topic: &Topic, shared: &Shared) -> Result<Action, PassError> {
    if !finalizer::has(topic, FINALIZER) {
        return Ok(Action::await_change());
    }
    let (reference, namespace) = (&topic.spec.cluster_ref, topic.namespace().unwrap_or_default());
    let verdict = shared.parents.telling(reference, &namespace, || deletion(topic, shared)).await?;
    if verdict.outcome == Outcome::Done {
        finalizer::set(&shared.context, topic, FINALIZER, false).await?;
        return Ok(Action::await_change());
    }
    say::status(&shared.context, topic, None, Judged::only(verdict)).await?;
    Ok(Action::requeue(jittered(Duration::from_secs(5))))
}

/// Whether the Topic's namespace has a ConsumerGroup for the queue of the same name, and that object is not being deleted.
pub(super) async fn has_queue_object(topic: &Topic, shared: &Shared) -> Result<bool, PassError> {
    let api: Api<ConsumerGroup> =
        Api::namespaced(shared.context.client.clone(), &topic.namespace().unwrap_or_default());
    let groups = api.list(&ListParams::default()).await.map_err(PassError::kube("list ConsumerGroups"))?;
    Ok(groups.iter().any(|group| keeps_queue(group, topic)))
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
