//! The effects of a change on Clusters, and what they mean for the objects that refer to them.

use tidemill_crd::{
    Cluster,
    cluster::{TopicDefaults, WhenDeleted},
    names::ANNOTATION_ROTATE_CA,
    plan::{ClusterGate, Declares, Need, allows_namespace},
};
use tidemill_types::setting::sentence;

use super::{
    access, exposure, fields,
    finding::{Effect, Findings, ObjectId},
    network::Network,
    objects::{Change, Item},
    openness::{self, Openness},
    outages, pods, policies, topics,
};

/// The Clusters among the manifests. An object may also refer to one that is managed elsewhere.
pub(super) struct Clusters(pub(super) Change<Cluster>);

fn id_of(object: &impl Declares) -> ObjectId {
    let (namespace, name) = object.cluster_key();
    ObjectId::new("Cluster", namespace, name)
}

impl Clusters {
    /// The Cluster of an object in the base.
    pub(super) fn before(&self, object: &impl Declares) -> Option<&Cluster> {
        self.0.old.get(&id_of(object)).map(|item| &item.object)
    }

    /// The Cluster of an object in the new manifests.
    pub(super) fn after(&self, object: &impl Declares) -> Option<&Cluster> {
        self.0.new.get(&id_of(object)).map(|item| &item.object)
    }

    /// The `topicDefaults` of an object's Cluster in the base.
    pub(super) fn old_defaults(&self, object: &impl Declares) -> Option<&TopicDefaults> {
        self.before(object)?.spec.topic_defaults.as_ref()
    }

    /// Whether the Cluster of an object is the same on both sides, or on neither.
    pub(super) fn is_unchanged(&self, object: &impl Declares) -> bool {
        let id = id_of(object);
        self.0.old.get(&id).map(|item| &item.spec) == self.0.new.get(&id).map(|item| &item.spec)
    }

    /// The gate of an object whose Cluster the change removes.
    pub(super) fn removed(&self, object: &impl Declares) -> Option<ClusterGate> {
        let is_removed = self.before(object).is_some() && self.after(object).is_none();
        is_removed.then(|| ClusterGate::Missing { cluster: object.cluster_ref().name.clone() })
    }

    /// Warns if the manifests have Clusters, but not the one that a new object refers to.
    pub(super) fn report_unknown<K: Declares>(&self, item: &Item<K>, findings: &mut Findings) {
        if self.0.new.is_empty() || self.before(&item.object).is_some() || self.after(&item.object).is_some()
        {
            return;
        }
        let message = format!(
            "its {} is not among the manifests; check the name and the namespace in spec.clusterRef",
            id_of(&item.object)
        );
        let known = self.0.new.keys().map(|id| format!("The manifests have {id}."));
        findings.add(&item.origin, Effect::UnknownReference, message).detail(known);
    }

    /// Whether a new object may use its Cluster. One that is not among the manifests allows everything.
    pub(super) fn gate<K: Declares>(&self, item: &Item<K>, needs: &[Need<'_>]) -> ClusterGate {
        let namespace = &item.origin.id.namespace;
        match self.after(&item.object) {
            None => self.removed(&item.object).unwrap_or(ClusterGate::Open),
            Some(cluster) if allows_namespace(cluster, namespace) => {
                let before = self.before(&item.object).map(|before| &before.spec);
                // A Cluster that is open by default needs no delegations, and a wrong refusal would block every commit.
                if Openness::after(before, &cluster.spec) == Openness::Unknown {
                    return ClusterGate::Open;
                }
                ClusterGate::Open.within_delegation(Some(cluster), namespace, needs)
            }
            Some(_) => ClusterGate::Forbidden {
                cluster: item.object.cluster_ref().name.clone(),
                namespace: namespace.clone(),
            },
        }
    }
}

pub(super) fn plan(Clusters(change): &Clusters, network: &Network, findings: &mut Findings) {
    for (id, new) in &change.new {
        let old = change.old.get(id);
        if old.is_none() {
            findings.add(&new.origin, Effect::Created, "the cluster is created");
        }
        fields::report(old, new, findings);
        pods::plan(old, new, findings);
        policies::plan(old, new, findings);
        outages::of_cluster(old, new, findings);
        openness::plan(old, new, network, findings);
        if let Some(old) = old {
            update(old, new, findings);
        }
    }
    for (_, old) in change.old.iter().filter(|(id, _)| !change.new.contains_key(id)) {
        let message = match old.object.spec.storage_policy.when_deleted {
            WhenDeleted::Delete => "the cluster is deleted with its volumes and all records on them",
            WhenDeleted::Retain => "all pods stop, so every client loses access; the volumes are kept",
        };
        findings.add(&old.origin, Effect::ClusterDeleted, message).pods = pods::all(old);
    }
}

fn update(old: &Item<Cluster>, new: &Item<Cluster>, findings: &mut Findings) {
    if let Some(offload) = &old.object.spec.offload
        && let Err(why) = new.object.spec.keeps_bucket(&offload.url())
    {
        let exception = "The operator allows it only if no broker has ever reached that bucket.";
        findings.add(&new.origin, Effect::Rejected, format!("ImmutableField: {why}")).detail([exception]);
    }
    if topics::default_retention_ms(Some(&new.object)) < topics::default_retention_ms(Some(&old.object)) {
        let message = "a lower broker.retention-ms permanently deletes the older records of every unprotected topic \
                       without a retention of its own, including topics that no manifest declares";
        findings.add(&new.origin, Effect::RecordsDeleted, message);
    }
    let deleting = topics::deleted_by_defaults(&old.object, &new.object);
    if !deleting.is_empty() {
        let message = format!(
            "its topicDefaults reach every Topic without a retention of its own, including those in other folders: {}",
            sentence(&deleting)
        );
        findings.add(&new.origin, Effect::RecordsDeleted, message);
    }
    for source in &old.object.spec.mirror_sources {
        if new.object.spec.mirror_sources.iter().all(|kept| kept.name != source.name) {
            let message = format!("the mirrors of the source {} stop copying", source.name);
            findings.add(&new.origin, Effect::MirrorStopped, message);
        }
    }
    let rotation =
        |item: &Item<Cluster>| item.object.metadata.annotations.as_ref()?.get(ANNOTATION_ROTATE_CA).cloned();
    if rotation(new).is_some() && rotation(new) != rotation(old) {
        let message = "its CA is replaced, so clients cannot connect unless they load the new one in time";
        findings.add(&new.origin, Effect::ClientsStop, message);
    }
    exposure::report_services(&new.origin, &old.object.spec, &new.object.spec, findings);
    if old.object.spec.backups.is_some() && new.object.spec.backups.is_none() {
        findings.add(&new.origin, Effect::Advice, "the scheduled backups of its metadata stop");
    }
    access::of_cluster(old, new, findings);
}
