//! Warns about references to things that the manifests do not declare. They may exist all the same, so nothing is refused.

use std::collections::BTreeSet;

use tidemill_crd::{
    ConsumerGroup, Schema, Topic, User, group::GroupMode, plan::Declares, topic::SchemaValidation,
};

use super::{
    clusters::Clusters,
    finding::{Effect, Findings, ObjectId},
    manifests::Manifests,
    objects::{Change, ClusterKey},
};

/// The names that either side declares. A removal has a finding of its own.
fn declared<K: Declares>(change: &Change<K>) -> BTreeSet<(ClusterKey<'_>, String)> {
    change.objects().map(|object| (object.cluster_key(), object.declared_name().into_owned())).collect()
}

/// Reports the removed Namespaces and claims that hold a Cluster's data.
pub(super) fn to_storage(clusters: &Clusters, removed: &BTreeSet<ObjectId>, findings: &mut Findings) {
    for (id, cluster) in &clusters.0.old {
        let backups = cluster.object.spec.backups.as_ref();
        let claim = backups.and_then(|backups| backups.claim_name.as_ref());
        for ObjectId { kind, name, .. } in removed {
            let (owner, consequence) = match kind.as_str() {
                "Namespace" if *name == id.namespace && backups.is_some() => (
                    "its",
                    "is refused because the Cluster has backups, unless the Namespace has the annotation \
                     tidemill.dev/allow-deletion=true, and then deletes its volumes and backups",
                ),
                "Namespace" if *name == id.namespace => ("its", "deletes the Cluster with its volumes"),
                "PersistentVolumeClaim" if Some(name) == claim => ("the", "deletes its backups"),
                _ => continue,
            };
            let message = format!("{owner} {kind} {name} is removed; pruning that {consequence}");
            findings.add(&cluster.origin, Effect::StorageRemoved, message);
        }
    }
}

/// Reports the removed ServiceAccounts and Secrets with which a user logs in.
pub(super) fn to_credentials(users: &Change<User>, removed: &BTreeSet<ObjectId>, findings: &mut Findings) {
    for (id, new) in &users.new {
        let account = new.object.spec.service_account_name.as_ref().map(|name| ("ServiceAccount", name));
        let secret = new.object.password().map(|password| ("Secret", &password.secret_name));
        for (kind, name) in account.into_iter().chain(secret) {
            let is_removed_in = |namespace: &str| removed.contains(&ObjectId::new(kind, namespace, name));
            if is_removed_in(&id.namespace) || is_removed_in("") {
                let user = new.object.username();
                let message = format!("the {kind} {name} is removed, with which user {user} logs in");
                // The last password stays in effect.
                let effect = if kind == "Secret" { Effect::UnknownReference } else { Effect::AccessLost };
                findings.add(&new.origin, effect, message);
            }
        }
    }
}

/// Reports an undeclared exchange that becomes a queue's dead-letter exchange, if the manifests declare other exchanges.
pub(super) fn to_exchanges(Manifests { groups, exchanges, .. }: &Manifests<'_>, findings: &mut Findings) {
    let known = declared(exchanges);
    let exchange_of = |group: &ConsumerGroup| group.spec.delivery.as_ref()?.dead_letter_exchange.clone();
    for (id, new) in groups.new.iter().filter(|_| !known.is_empty()) {
        let before = groups.old.get(id).and_then(|old| exchange_of(&old.object));
        if let Some(name) =
            exchange_of(&new.object).filter(|name| !name.is_empty() && Some(name) != before.as_ref())
            && !known.contains(&(new.object.cluster_key(), name.clone()))
        {
            let message = format!(
                "its dead letters go to exchange {name}, which no Exchange among the manifests declares"
            );
            findings.add(&new.origin, Effect::UnknownReference, message);
        }
    }
}

/// Reports the undeclared topics that a stream group begins to read, if the manifests declare other topics of its Cluster.
pub(super) fn to_topics(groups: &Change<ConsumerGroup>, topics: &Change<Topic>, findings: &mut Findings) {
    let mut known = declared(topics);
    let stored = groups.objects().filter(|queue| queue.spec.storage.is_some());
    known.extend(stored.map(|queue| (queue.cluster_key(), queue.group_name().to_owned())));
    let with_topics: BTreeSet<ClusterKey<'_>> = known.iter().map(|(cluster, _)| *cluster).collect();
    for (id, new) in groups.new.iter().filter(|(_, new)| new.object.spec.mode == GroupMode::Stream) {
        let cluster = new.object.cluster_key();
        for topic in new.object.spec.topics.iter().filter(|_| with_topics.contains(&cluster)) {
            let was_read = groups.old.get(id).is_some_and(|old| old.object.spec.topics.contains(topic));
            if !was_read && !known.contains(&(cluster, topic.clone())) {
                let message = format!("it reads topic {topic}, which no Topic among the manifests declares");
                findings.add(&new.origin, Effect::UnknownReference, message);
            }
        }
    }
}

/// Reports the undeclared subjects against which a topic begins to validate its records.
pub(super) fn to_subjects(topics: &Change<Topic>, schemas: &Change<Schema>, findings: &mut Findings) {
    let known = declared(schemas);
    for (id, new) in &topics.new {
        let before = topics.old.get(id).map(|old| enforced_subjects(&old.object)).unwrap_or_default();
        for subject in enforced_subjects(&new.object) {
            if !before.contains(&subject) && !known.contains(&(new.object.cluster_key(), subject.clone())) {
                let message = format!(
                    "no Schema among the manifests declares subject {subject}, and producers are refused unless \
                     it exists"
                );
                findings.add(&new.origin, Effect::UnknownReference, message);
            }
        }
    }
}

fn enforced_subjects(topic: &Topic) -> BTreeSet<String> {
    let mut subjects = BTreeSet::new();
    for (part, schema) in topic.schemas() {
        if schema.validation.is_some_and(|validation| validation != SchemaValidation::None)
            && !schema.has_several_subjects()
        {
            let default = || format!("{}-{}", topic.topic_name(), part.name());
            subjects.insert(schema.subject.clone().unwrap_or_else(default));
        }
    }
    subjects
}
