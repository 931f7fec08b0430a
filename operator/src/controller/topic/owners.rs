//! Keeps `status.assignments` and the condition `PlacementMet` current. Ownership is not in the change feed, so it is polled, and a
//! Topic is reconciled only when two polls in a row agree with each other and not with its status.

use std::{collections::HashMap, time::Duration};

use kube::{ResourceExt, runtime::reflector::ObjectRef};
use tidemill_client::{ClientError, Control, v1};
use tidemill_crd::{
    Cluster, ConditionChange, Topic, find, is_true,
    topic::{BrokerAssignment, assignments, placement_condition},
};

use super::{Shared, feed::object};
use crate::controller::driver::Kind;

/// Time between two polls of a small Cluster.
const INTERVAL: Duration = Duration::from_secs(5);
/// Added for each topic, which limits the load to 200 topics per second.
const PER_TOPIC: Duration = Duration::from_millis(5);
/// Topics in one request.
const PAGE: u32 = 500;

/// What a Topic's status should say about its owners.
#[derive(Debug, PartialEq)]
struct Owners {
    assignments: Vec<BrokerAssignment>,
    condition: ConditionChange,
}

impl Owners {
    fn of(state: &v1::TopicState) -> Option<Self> {
        Some(Self {
            assignments: assignments(state.ownership.as_ref()?),
            condition: placement_condition(state)?,
        })
    }

    fn differ_from(&self, topic: &Topic, cluster: &Cluster) -> bool {
        let Some(status) = &topic.status else { return false };
        let message = find(&status.conditions, self.condition.type_).map_or("", |c| c.message.as_str());
        message != self.condition.message || (is_steady(cluster) && status.assignments != self.assignments)
    }
}

/// False while pods are missing or are being replaced, when partitions are about to move again.
pub(super) fn is_steady(cluster: &Cluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| {
        is_true(&status.conditions, "BrokersReady")
            && find(&status.conditions, "Updated").is_none_or(|c| c.reason != "RollingUpdate")
    })
}

/// Polls one Cluster until a request fails.
pub(super) async fn poll(
    shared: &Shared,
    cluster: ObjectRef<Cluster>,
    control: &Control,
) -> Result<(), ClientError> {
    let mut previous: HashMap<ObjectRef<Topic>, Owners> = HashMap::new();
    let mut count = 0u32;
    loop {
        tokio::time::sleep(INTERVAL + PER_TOPIC * count).await;
        let Some(cluster) = shared.parents.store.get(&cluster) else { return Ok(()) };
        let mut outdated = HashMap::new();
        let mut request = v1::ListTopicsRequest { claimed_only: true, limit: PAGE, ..Default::default() };
        count = 0;
        loop {
            let page = control.list_topics(request.clone()).await?;
            for state in &page.topics {
                count = count.saturating_add(1);
                let Some(claim) = &state.claim else { continue };
                let Some(key) = object(claim).map(|(namespace, name)| ObjectRef::new(name).within(namespace))
                else {
                    continue;
                };
                let (Some(topic), Some(owners)) = (shared.objects.get(&key), Owners::of(state)) else {
                    continue;
                };
                let active =
                    topic.uid().as_ref() == Some(&claim.uid) && topic.is_ready() && !topic.spec.paused;
                if active && owners.differ_from(&topic, &cluster) {
                    outdated.insert(key, owners);
                }
            }
            if page.next_after == 0 {
                break;
            }
            request.after = page.next_after;
        }
        for (key, _) in outdated.iter().filter(|(key, owners)| previous.get(*key) == Some(*owners)) {
            shared.wake((key.namespace.as_deref().unwrap_or_default(), key.name.as_str()));
        }
        previous = outdated;
    }
}
