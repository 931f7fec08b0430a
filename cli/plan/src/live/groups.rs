//! Plans each ConsumerGroup against the group or queue that the cluster really has.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_admin::{group::retention::expires_by_default, queue::losses};
use tidemill_cli_common::progress::plural;
use tidemill_client::{Client, ClientError, ErrorCode, v1};
use tidemill_crd::{
    ConsumerGroup,
    group::GroupMode,
    plan::{Claim, ClusterGate, GroupAction, GroupObject, GroupObserved, GroupSeen, GroupWish, plan_group},
    wire,
};
use tidemill_queue::keys;
use tidemill_runtime::defaults::OFFSETS_RETENTION;
use tidemill_types::{
    group::offsets_retention_limit,
    protection::QUEUE_KEY,
    setting::{is_lower, sentence},
    user::ResourceKind,
};

use super::{
    Comparison,
    counts::{Measure, Part},
    observation::{Observations, Role},
    state::State,
};
use crate::{
    finding::Effect, first_queues, key_patterns, objects::Item, readers::topics_of, steps, topics::is_on,
};

/// Groups that are described at once.
const AT_ONCE: usize = 16;

struct Live {
    seen: GroupSeen,
    /// The partitions in which it has a committed offset.
    committed: u64,
    /// How long it keeps its offsets now, in ms. The cluster does not show the brokers' setting, so the default stands for it.
    offsets_retention_ms: Option<u64>,
}

impl Live {
    fn progress(&self, name: &str) -> String {
        let lag =
            self.seen.lag.map(|lag| format!(", and {} to read", plural(lag, "record"))).unwrap_or_default();
        format!("Group {name} has offsets in {}{lag}.", plural(self.committed, "partition"))
    }
}

async fn describe<'a>(client: &Client, name: &'a str) -> Result<(&'a str, Option<Live>), ClientError> {
    let groups = client.groups();
    let described = match groups.describe(name).await {
        Err(error) if error.code == Some(ErrorCode::UnknownGroup) => return Ok((name, None)),
        described => described?,
    };
    let config = groups.config(name).await?.map(|(config, _)| config);
    let committed = described.offsets.iter().map(|offset| u64::from(offset.committed >= 0)).sum();
    let seen = wire::group::seen(&described, config.as_ref());
    let offsets_retention_ms = match config.map_or(0, |config| config.offsets_retention_ms) {
        0 if expires_by_default(&described) => u64::try_from(OFFSETS_RETENTION.as_millis()).ok(),
        0 => None,
        ms => offsets_retention_limit(ms),
    };
    Ok((name, Some(Live { seen, committed, offsets_retention_ms })))
}

pub(super) async fn compare(comparison: &Comparison<'_>, seen: &mut Observations) -> Result<(), ClientError> {
    let (client, change) = (&comparison.client, comparison.manifests.groups);
    let applied: Vec<_> = change.new.values().filter(|new| comparison.applies(new, change)).collect();
    let base = change.old.values().filter(|old| comparison.includes(&old.object));
    // The owners that may hold each group.
    let mut owners: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for item in base.clone().chain(applied.iter().copied()) {
        owners.entry(item.object.group_name()).or_default().push(item.origin.id.owner());
    }
    let visible = owners.keys().copied().filter(|name| comparison.state.shows(ResourceKind::Group, name));
    let groups: BTreeMap<&str, Option<Live>> =
        stream::iter(visible).map(|name| describe(client, name)).buffered(AT_ONCE).try_collect().await?;
    let read: BTreeSet<&String> = comparison.state.queues.values().flat_map(|queue| &queue.topics).collect();
    for new in applied {
        first_queue(new, &comparison.state, &read, seen);
        adopted_storage(new, comparison, seen);
        let name = new.object.group_name();
        let Some((live, owners)) = groups.get(name).zip(owners.get(name)) else { continue };
        seen.known.insert(new.origin.id.clone());
        if let Some(live) = live {
            apply(new, live, comparison.state.queues.get(name), owners, seen);
        }
    }
    for old in base.filter(|old| !change.new.contains_key(&old.origin.id)) {
        let name = old.object.group_name();
        let Some(live) = groups.get(name) else { continue };
        let observation = seen.add(&old.origin, Effect::GroupDeleted, Role::Detail);
        match live {
            Some(live) if live.seen.is_queue => observation.measures.push(Measure::Queue(name.to_owned())),
            Some(live) => observation.details.push(live.progress(name)),
            None => observation.details.push(format!("The cluster has no group {name}.")),
        }
    }
    Ok(())
}

fn apply(
    new: &Item<ConsumerGroup>,
    live: &Live,
    queue: Option<&v1::Queue>,
    owners: &[String],
    seen: &mut Observations,
) {
    let name = new.object.group_name();
    // The operator applies a successor's spec under the claim of the old object.
    let held = live.seen.claim.clone().filter(|claim| owners.contains(&claim.owner));
    let claim = held.unwrap_or_else(|| Claim { owner: new.origin.id.owner(), ..steps::claim() });
    // A reset that waits for the members to leave still happens.
    let group = GroupSeen { members: 0, ..live.seen.clone() };
    let object = GroupObject { group: &new.object, uid: &claim.uid, owner: &claim.owner, deleted: false };
    let observed = GroupObserved { gate: ClusterGate::Open, group: Some(group), behind: None, topics: None };
    let plan = plan_group(object, &observed);
    seen.add_if_rejected(&new.origin, &plan.verdict);
    for action in &plan.actions {
        let message = match (action, queue) {
            (GroupAction::Declare { config: spec, .. }, Some(queue)) => {
                declare_queue(new, queue, spec, seen);
                continue;
            }
            _ if live.committed == 0 => continue,
            (GroupAction::Declare { config: spec, .. }, None)
                if is_lower(spec.offsets_retention_ms, live.offsets_retention_ms) =>
            {
                format!("group {name} loses its offsets sooner while it has no members")
            }
            (GroupAction::Reset { shown, .. }, _) => {
                format!("the committed offsets of group {name} are replaced: it continues at {shown}")
            }
            _ => continue,
        };
        seen.add(&new.origin, Effect::OffsetsReset, Role::Confirm(message)).details.push(live.progress(name));
    }
}

/// Reports a queue whose `storage` would be refused because of a topic that exists.
fn adopted_storage(new: &Item<ConsumerGroup>, comparison: &Comparison<'_>, seen: &mut Observations) {
    let (name, live) = (new.object.group_name(), &comparison.state.topics);
    let is_declared = comparison.manifests.topics.new.values().any(|topic| topic.object.topic_name() == name);
    let Some(topic) = live.topics.get(name).filter(|_| new.object.spec.storage.is_some() && !is_declared)
    else {
        return;
    };
    let found = [(name.to_owned(), wire::topic::seen(topic))].into();
    let topics =
        Some(tidemill_crd::plan::QueueTopics { found, defaults: live.defaults(), ..Default::default() });
    let claim = steps::claim();
    let object = GroupObject { group: &new.object, uid: &claim.uid, owner: &claim.owner, deleted: false };
    let observed = GroupObserved { gate: ClusterGate::Open, group: None, behind: None, topics };
    seen.add_if_rejected(&new.origin, &plan_group(object, &observed).verdict);
}

/// Counts what a queue deletes in the topics that it is the first to read.
fn first_queue(new: &Item<ConsumerGroup>, state: &State, read: &BTreeSet<&String>, seen: &mut Observations) {
    for name in topics_of(&new.object).iter().filter(|name| !read.contains(name)) {
        if let Some(topic) =
            state.topics.topics.get(name).filter(|topic| is_on(&topic.config, "delete.on.ack"))
            && let Some(message) = first_queues::loss(&new.object, name)
        {
            let observation = seen.add(&new.origin, Effect::RecordsDeleted, Role::Confirm(message));
            observation.measures.push(Measure::topic(topic, Part::Unknown));
        }
    }
}

fn declare_queue(new: &Item<ConsumerGroup>, queue: &v1::Queue, spec: &GroupWish, seen: &mut Observations) {
    let name = &queue.name;
    let mode = if queue.fifo { GroupMode::FifoQueue } else { GroupMode::Queue };
    if spec.mode != mode {
        let message = format!("group {name} has the mode {mode:?}, which cannot change");
        seen.add(&new.origin, Effect::Rejected, Role::Separate(message));
        return;
    }
    let mut deleting = losses::deletions(queue, &spec.settings.iter().collect());
    if is_on(&queue.settings, QUEUE_KEY) && spec.is_protected() && !deleting.is_empty() {
        let message =
            format!("DeletionProtected: {}, but the queue has deletion protection", sentence(&deleting));
        seen.add(&new.origin, Effect::Rejected, Role::Confirm(message));
        return;
    }
    let patterns = [queue.settings.get(keys::FILTER_KEY), spec.settings.get(keys::FILTER_KEY)];
    key_patterns::excuse_wider(&mut deleting, patterns);
    let role = if deleting.is_empty() { Role::Detail } else { Role::Confirm(sentence(&deleting)) };
    seen.add(&new.origin, Effect::RecordsDeleted, role).measures.push(Measure::Queue(name.clone()));
}
