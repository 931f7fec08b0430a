//! Unless a Cluster is open by default, the Topics, ConsumerGroups, Exchanges and Schemas of another namespace stay within its delegation.
//!
//! The operator has full access. Without this check, a tenant could declare a queue on a foreign topic and have its records
//! dead-lettered into a topic of its own.

use tidemill_queue::keys::UNMANAGED_TOPICS;
use tidemill_types::{
    TopicName,
    user::{Grant, Permission, ResourceKind, is_allowed},
};

use super::{ClusterGate, GroupWish};
use crate::{Cluster, ConsumerGroup, Exchange, Schema, Topic, binding::BindingSpec, group::Overflow};

/// A permission on a named resource.
pub type Need<'a> = (Permission, ResourceKind, &'a str);

/// As the name in a [`Need`], only a grant on all names covers it.
const EVERY_NAME: &str = "*";

fn sources(bindings: &[BindingSpec]) -> impl Iterator<Item = Need<'_>> {
    bindings.iter().map(|binding| (Permission::Read, ResourceKind::Exchange, binding.exchange.as_str()))
}

impl Exchange {
    /// What a user would need to apply this object.
    #[must_use]
    pub fn needs(&self) -> Vec<Need<'_>> {
        let mut needs = vec![(Permission::Manage, ResourceKind::Exchange, self.exchange_name())];
        if let Some(alternate) = &self.spec.alternate {
            needs.push((Permission::Read, ResourceKind::Exchange, self.exchange_name()));
            needs.push((Permission::Write, ResourceKind::Exchange, alternate.as_str()));
        }
        needs.extend(sources(&self.spec.bindings));
        needs
    }
}

impl Topic {
    /// What a user would need to apply this object.
    #[must_use]
    pub fn needs(&self) -> Vec<Need<'_>> {
        let own = (Permission::Manage, ResourceKind::Topic, self.topic_name());
        // The topic's readers and writers may read the subjects that it names.
        let subjects = self.schemas().filter_map(|(_, schema)| schema.subject.as_deref());
        let foreign = subjects.filter(|subject| topic_of(subject) != Some(self.topic_name()));
        [own].into_iter().chain(sources(&self.spec.bindings)).chain(foreign.map(read_subject)).collect()
    }
}

impl Schema {
    /// What a user would need to apply this object. The target of a `schemaRef` has its own needs.
    #[must_use]
    pub fn needs(&self) -> Vec<Need<'_>> {
        let own = [Permission::Manage, Permission::Write].map(|p| (p, ResourceKind::Subject, self.subject()));
        let referenced = self.spec.references.iter().filter_map(|reference| reference.subject.as_deref());
        own.into_iter().chain(referenced.map(read_subject)).collect()
    }
}

fn read_subject(subject: &str) -> Need<'_> {
    (Permission::Read, ResourceKind::Subject, subject)
}

fn topic_of(subject: &str) -> Option<&str> {
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"))
}

/// Those who read or write a subject or its topic may read the subject, unless that is denied.
fn may_read_subject(grants: &[Grant], subject: &str) -> bool {
    let is_denied = grants.iter().any(|grant| grant.denies(Permission::Read, ResourceKind::Subject, subject));
    !is_denied
        && [Permission::Read, Permission::Write].into_iter().any(|permission| {
            is_allowed(grants, permission, ResourceKind::Subject, subject)
                || topic_of(subject)
                    .is_some_and(|topic| is_allowed(grants, permission, ResourceKind::Topic, topic))
        })
}

impl ConsumerGroup {
    /// What a user would need to apply this object.
    #[must_use]
    pub fn needs(&self) -> Vec<Need<'_>> {
        let spec = &self.spec;
        let read = spec.topics.iter().map(String::as_str).chain(self.own_topic());
        let stored = spec.storage.map(|_| self.group_name());
        let dead_letters = spec.delivery.iter().filter_map(|delivery| delivery.dead_letter_topic.as_deref());
        let exchanges = spec.delivery.iter().filter_map(|delivery| delivery.dead_letter_exchange.as_deref());
        let exchanges = exchanges.map(|exchange| match exchange {
            // The default exchange writes to the first topic of a queue, which can be any topic.
            "" => (Permission::Write, ResourceKind::Topic, EVERY_NAME),
            name => (Permission::Write, ResourceKind::Exchange, name),
        });
        let written = read.clone().next().filter(|_| !spec.bindings.is_empty());
        // The operator's queues are never read-only, so such a limit refuses the records of all writers of their topics.
        let overflow = spec.delivery.as_ref().and_then(|delivery| delivery.overflow);
        let limited =
            read.clone().filter(|_| overflow.is_some_and(|overflow| overflow != Overflow::DropHead));
        [(Permission::Manage, ResourceKind::Group, self.group_name())]
            .into_iter()
            .chain(read.map(|topic| (Permission::Read, ResourceKind::Topic, topic)))
            .chain(dead_letters.map(|topic| (Permission::Write, ResourceKind::Topic, topic)))
            .chain(exchanges)
            .chain(sources(&spec.bindings))
            .chain(written.map(|topic| (Permission::Write, ResourceKind::Topic, topic)))
            .chain(limited.chain(stored).map(|topic| (Permission::Manage, ResourceKind::Topic, topic)))
            .collect()
    }
}

/// Lists in `wish` the topics of a queue that its namespace may not manage, or any reader could fill the disks. Without `cluster`,
/// the list stays as it is `stored`.
pub(super) fn mark_unmanaged(
    wish: &mut GroupWish,
    group: &ConsumerGroup,
    cluster: Option<&Cluster>,
    stored: Option<&GroupWish>,
) {
    let stored = stored.and_then(|stored| stored.settings.get(UNMANAGED_TOPICS));
    let list = match cluster {
        Some(_) if group.spec.mode != crate::group::GroupMode::Stream => {
            let namespace = group.metadata.namespace.as_deref().unwrap_or_default();
            let is_unmanaged = |topic: &&str| {
                let manage = [(Permission::Manage, ResourceKind::Topic, *topic)];
                ClusterGate::Open.within_delegation(cluster, namespace, &manage) != ClusterGate::Open
            };
            let topics = wish.topics.iter().map(String::as_str).chain(group.own_topic());
            topics.filter(is_unmanaged).collect::<Vec<_>>().join(",")
        }
        _ => stored.cloned().unwrap_or_default(),
    };
    // Brokers keep the value of such a key if a request omits it.
    if !list.is_empty() || stored.is_some() {
        wish.settings.insert(UNMANAGED_TOPICS.to_owned(), list);
    }
}

impl ClusterGate {
    /// Closes an open gate if an object of `namespace` needs something that `cluster` does not delegate to it.
    #[must_use]
    pub fn within_delegation(self, cluster: Option<&Cluster>, namespace: &str, needs: &[Need<'_>]) -> Self {
        let foreign =
            cluster.filter(|c| self == Self::Open && c.metadata.namespace.as_deref() != Some(namespace));
        let Some(security) = foreign.and_then(Cluster::security) else { return self };
        let delegation = security.delegations.iter().find(|d| d.namespace == namespace);
        let grants = delegation.map(crate::cluster::Delegation::parsed_grants).unwrap_or_default();
        let is_delegated = |&(permission, kind, name): &Need<'_>| {
            if (permission, kind, name) == read_subject(name) {
                return may_read_subject(&grants, name);
            }
            // A prefix must not match a list of names.
            let is_one_name =
                kind != ResourceKind::Topic || name == EVERY_NAME || TopicName::new(name).is_ok();
            is_one_name && is_allowed(&grants, permission, kind, name)
        };
        match needs.iter().find(|need| !is_delegated(need)) {
            None => self,
            Some((permission, kind, name)) => Self::NotDelegated {
                namespace: namespace.to_owned(),
                grant: format!("{}:{}:{}", permission.as_str(), kind.as_str(), name.escape_debug()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn cluster(security: &Value) -> Cluster {
        let spec = json!({
            "meta": {"replicas": 1, "storage": {"size": "1Gi"}},
            "bookiePools": [{"name": "main", "replicas": 1, "storage": {"size": "1Gi"}}],
            "security": security,
        });
        let mut cluster = Cluster::new("main", serde_json::from_value(spec).unwrap());
        cluster.metadata.namespace = Some("data".to_owned());
        cluster
    }

    fn missing(security: &Value, namespace: &str, needs: &[Need<'_>]) -> Option<String> {
        let cluster = cluster(security);
        match ClusterGate::Open.within_delegation(Some(&cluster), namespace, needs) {
            ClusterGate::NotDelegated { grant, .. } => Some(grant),
            _ => None,
        }
    }

    fn shop() -> Value {
        json!({"delegations": [{"namespace": "shop", "grants": ["all:queue:shop-*"]}]})
    }

    #[test]
    fn a_topic_needs_a_delegation_only_from_another_namespace() {
        let topic = |name| {
            let spec = json!({"clusterRef": {"name": "main"}, "partitions": 1, "topicName": name});
            Topic::new("shop-object", serde_json::from_value(spec).unwrap())
        };
        let (own, foreign) = (topic("shop-cart"), topic("payroll"));
        assert_eq!(missing(&shop(), "shop", &own.needs()), None);
        assert_eq!(missing(&shop(), "shop", &foreign.needs()).unwrap(), "manage:topic:payroll");
        assert_eq!(missing(&shop(), "other", &own.needs()).unwrap(), "manage:topic:shop-cart");
        assert_eq!(missing(&shop(), "data", &foreign.needs()), None);
        assert_eq!(missing(&Value::Null, "shop", &foreign.needs()).unwrap(), "manage:topic:payroll");
    }

    #[test]
    fn a_cluster_that_is_secure_by_default_delegates_nothing() {
        for (authentication, is_open) in [("required", false), ("off", true)] {
            let status = json!({"image": "i", "security": {"authentication": authentication}});
            let cluster =
                json!({"metadata": {"namespace": "data"}, "spec": {"bookiePools": []}, "status": status});
            let cluster: Cluster = serde_json::from_value(cluster).unwrap();
            let needs = [(Permission::Manage, ResourceKind::Topic, "payroll")];
            let gate = ClusterGate::Open.within_delegation(Some(&cluster), "shop", &needs);
            assert_eq!(gate == ClusterGate::Open, is_open, "{authentication}");
        }
    }

    #[test]
    fn a_queue_lists_the_topics_that_its_namespace_may_only_read() {
        let spec =
            json!({"clusterRef": {"name": "main"}, "mode": "Queue", "topics": ["events", "shop-jobs"]});
        let mut queue = ConsumerGroup::new("shop-mail", serde_json::from_value(spec).unwrap());
        queue.metadata.namespace = Some("shop".to_owned());
        let listed = |cluster: Option<&Cluster>, stored: Option<&str>| {
            let (mut wish, mut old) = (crate::plan::group::wish(&queue), crate::plan::group::wish(&queue));
            old.settings.extend(stored.map(|list| (UNMANAGED_TOPICS.to_owned(), list.to_owned())));
            mark_unmanaged(&mut wish, &queue, cluster, Some(&old));
            wish.settings.remove(UNMANAGED_TOPICS)
        };
        let with = |grant: &str| {
            cluster(&json!({"delegations": [{"namespace": "shop", "grants": ["all:queue:shop-*", grant]}]}))
        };
        let (reading, managing) = (with("read:topic:events"), with("all:topic:events"));
        assert_eq!(listed(Some(&reading), None).as_deref(), Some("events"));
        assert_eq!(listed(Some(&managing), None), None);
        assert_eq!(listed(Some(&managing), Some("events")).as_deref(), Some(""));
        assert_eq!(listed(None, Some("events")).as_deref(), Some("events"));
    }

    #[test]
    fn routing_stays_within_the_delegation() {
        let grants = ["all:queue:shop-*", "all:exchange:shop-*", "read:topic:shared"];
        let security = json!({"delegations": [{"namespace": "shop", "grants": grants}]});
        let own = json!([{"exchange": "shop-events"}]);
        for (mut spec, expected) in [
            (json!({"bindings": own, "delivery": {"deadLetterExchange": "shop-dead"}}), None),
            (json!({"bindings": [{"exchange": "payroll"}]}), Some("read:exchange:payroll")),
            (json!({"bindings": own, "topics": ["shared"]}), Some("write:topic:shared")),
            (json!({"delivery": {"deadLetterExchange": "payroll"}}), Some("write:exchange:payroll")),
            (json!({"storage": {}}), None),
            (json!({"delivery": {"deadLetterExchange": ""}}), Some("write:topic:*")),
            (
                json!({"delivery": {"overflow": "RejectPublish"}, "topics": ["shared"]}),
                Some("manage:topic:shared"),
            ),
        ] {
            (spec["clusterRef"], spec["mode"]) = (json!({"name": "main"}), json!("Queue"));
            let queue = ConsumerGroup::new("shop-jobs", serde_json::from_value(spec).unwrap());
            assert_eq!(missing(&security, "shop", &queue.needs()).as_deref(), expected);
        }
        let spec = json!({"clusterRef": {"name": "main"}, "alternate": "payroll"});
        let exchange = Exchange::new("shop-events", serde_json::from_value(spec).unwrap());
        assert_eq!(missing(&security, "shop", &exchange.needs()).unwrap(), "write:exchange:payroll");
    }

    #[test]
    fn subjects_stay_within_the_delegation() {
        let grants = ["manage:topic:shop-*", "all:subject:shop.*", "read:subject:money", "read:topic:shared"];
        let security = json!({"delegations": [{"namespace": "shop", "grants": grants}]});
        let schema = |own: &str, subject: &str| {
            let spec = json!({
                "clusterRef": {"name": "main"}, "type": "Avro", "definition": "{}", "subject": own,
                "references": [{"name": "a", "subject": subject, "version": 1}],
            });
            missing(&security, "shop", &Schema::new("shop.a", serde_json::from_value(spec).unwrap()).needs())
        };
        let topic = |subject: &str| {
            let spec = json!({"clusterRef": {"name": "main"}, "schema": {"key": {"subject": subject}}});
            missing(
                &security,
                "shop",
                &Topic::new("shop-cart", serde_json::from_value(spec).unwrap()).needs(),
            )
        };
        assert_eq!(schema("money", "shop.b").unwrap(), "manage:subject:money");
        assert_eq!(topic("shop-cart-key"), None);
        for (subject, expected) in [
            ("shop.b", None),
            ("money", None),
            ("shared-value", None),
            ("payroll-value", Some("read:subject:payroll-value")),
        ] {
            assert_eq!(schema("shop.a", subject).as_deref(), expected);
            assert_eq!(topic(subject).as_deref(), expected);
        }
    }

    #[test]
    fn a_queue_cannot_move_records_across_the_delegation() {
        for (name, topic, dead, expected) in [
            ("shop-jobs", "shop-cart", "shop-dead", None),
            ("shop-jobs", "payroll", "shop-dead", Some("read:topic:payroll")),
            ("shop-jobs", "shop-a,payroll", "shop-dead", Some("read:topic:shop-a,payroll")),
            ("shop-jobs", "shop-cart", "payroll", Some("write:topic:payroll")),
            ("billing", "shop-cart", "shop-dead", Some("manage:group:billing")),
        ] {
            let spec = json!({
                "clusterRef": {"name": "main"}, "mode": "Queue", "topics": [topic], "delivery": {"deadLetterTopic": dead},
            });
            let queue = ConsumerGroup::new(name, serde_json::from_value(spec).unwrap());
            assert_eq!(missing(&shop(), "shop", &queue.needs()).as_deref(), expected);
        }
    }
}
