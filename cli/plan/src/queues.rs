//! How queues and their topics fit together, whether a Topic or the queue's `storage` declares them.

use std::collections::BTreeMap;

use tidemill_cli_admin::{
    manifest::queue_checks::{self, Problem},
    topic::changes::stored,
};
use tidemill_crd::{
    ConsumerGroup, Topic,
    group::GroupMode,
    plan::{Declares, new_storage_config},
    topic::Adoption,
};
use tidemill_topic_config::predict;
use tidemill_types::{
    TopicConfig,
    protection::{DELETE_ON_ACK, TOPIC_KEY},
};

use super::{
    clusters::Clusters,
    finding::{Effect, Findings},
    manifests::Manifests,
    objects::{ClusterKey, Item},
    topics,
};

/// What declares a topic.
#[derive(Clone, Copy)]
enum Source<'a> {
    Storage(&'a ConsumerGroup),
    Topic { topic: &'a Topic, is_new: bool },
}

/// The topics before or after the change. A removed one still counts, because its removal has a finding of its own.
struct Declared<'a>(BTreeMap<(ClusterKey<'a>, &'a str), Source<'a>>);

impl<'a> Declared<'a> {
    fn new(Manifests { groups, topics, .. }: &Manifests<'a>, is_after: bool) -> Self {
        let (mut all, sides) = (BTreeMap::new(), if is_after { 2 } else { 1 });
        for queue in [&groups.old, &groups.new].into_iter().take(sides).flat_map(|side| side.values()) {
            let queue = &queue.object;
            if queue.spec.storage.is_some() {
                all.insert((queue.cluster_key(), queue.group_name()), Source::Storage(queue));
            }
        }
        // A topic keeps the settings of its Topic, also once `storage` has replaced that.
        for (side, is_new) in [(&topics.old, false), (&topics.new, true)].into_iter().take(sides) {
            for topic in side.values().map(|item| &item.object) {
                all.insert((topic.cluster_key(), topic.topic_name()), Source::Topic { topic, is_new });
            }
        }
        Self(all)
    }

    fn source(&self, cluster: ClusterKey<'_>, name: &str) -> Option<Source<'a>> {
        let all: &BTreeMap<(ClusterKey<'_>, &str), Source<'a>> = &self.0;
        all.get(&(cluster, name)).copied()
    }

    fn problems(&self, queue: &'a ConsumerGroup, clusters: &Clusters) -> Vec<Problem> {
        let find = |name: &str| Some(self.source(queue.cluster_key(), name)?.config(clusters));
        queue_checks::problems(queue, &find, "no Topic among the manifests declares")
    }
}

impl Source<'_> {
    fn config(self, clusters: &Clusters) -> TopicConfig {
        match self {
            Self::Storage(queue) => predict(TopicConfig::default(), &new_storage_config(queue, None)),
            Self::Topic { topic, is_new } => {
                let cluster = if is_new { clusters.after(topic) } else { clusters.before(topic) };
                // An invalid Topic has a finding of its own.
                stored(&topics::applied(topic, cluster).unwrap_or_default())
            }
        }
    }
}

/// Reports the problems that the change gives a queue, and the effects of its `storage`.
pub(super) fn plan(all: &Manifests<'_>, findings: &mut Findings) {
    let Manifests { clusters, topics, groups, .. } = all;
    let [before, after] = [false, true].map(|is_after| Declared::new(all, is_after));
    let old_queues = groups.old.values().map(|old| &old.object);
    let old_queues: BTreeMap<_, _> =
        old_queues.map(|old| ((old.cluster_key(), old.group_name()), old)).collect();
    for new in groups.new.values().filter(|new| new.object.spec.mode != GroupMode::Stream) {
        let (cluster, name) = (new.object.cluster_key(), new.object.group_name());
        let old = old_queues.get(&(cluster, name)).copied();
        let mut problems = after.problems(&new.object, clusters);
        if let Some(old) = old.filter(|_| !problems.is_empty()) {
            let known = before.problems(old, clusters);
            problems.retain(|problem| !known.contains(problem));
        }
        for problem in problems {
            match problem {
                Problem::Missing(why) => findings.add(&new.origin, Effect::UnknownReference, why),
                Problem::Unsuitable(why) => findings.add(&new.origin, Effect::Advice, why),
            };
        }
        report_storage(new, [before.source(cluster, name), after.source(cluster, name)], clusters, findings);
    }
    for new in topics.new.values().filter(|new| new.spec["adoption"] != "Take") {
        let name = new.object.topic_name();
        if let Some(Source::Storage(_)) = before.source(new.object.cluster_key(), name) {
            let effect = if new.spec["adoption"] == "IfMatches" { Effect::Advice } else { Effect::Rejected };
            let message =
                format!("Exists: the storage of queue {name} has created its topic; set adoption to Take");
            findings.add(&new.origin, effect, message);
        }
    }
}

/// The sources are those of the queue's own topic before and after the change.
fn report_storage(
    new: &Item<ConsumerGroup>,
    [before, after]: [Option<Source<'_>>; 2],
    clusters: &Clusters,
    findings: &mut Findings,
) {
    let (queue, name) = (&new.object, new.object.group_name());
    let Some(storage) = queue.spec.storage else { return };
    let partitions = match (before, after) {
        (None, Some(Source::Topic { topic, is_new: true })) if topic.spec.adoption != Adoption::Take => {
            let message = format!(
                "a Topic also declares topic {name}, and is refused if the queue creates it first; remove one of them"
            );
            findings.add(&new.origin, Effect::Advice, message);
            return;
        }
        (None, _) | (_, Some(Source::Topic { is_new: true, .. })) => return,
        (Some(Source::Storage(old)), _) => old.spec.storage.unwrap_or_default().partition_count(),
        (Some(source @ Source::Topic { topic, .. }), _) => {
            if source.config(clusters).settings.parse(DELETE_ON_ACK) != Some(true) {
                let message =
                    format!("Exists: topic {name} has no deleteOnAck, so storage cannot take it over");
                findings.add(&new.origin, Effect::Rejected, message);
                return;
            }
            topic.spec.partitions.unsigned_abs()
        }
    };
    let wanted = storage.partition_count();
    if wanted <= partitions {
        return;
    }
    let delivery = queue.spec.delivery.clone().unwrap_or_default();
    let (effect, consequence) = if queue.spec.mode == GroupMode::FifoQueue {
        (Effect::Rejected, "would break the order of its keys")
    } else if delivery.dedup_window.is_some() || delivery.dedup_by_content == Some(true) {
        (Effect::Rejected, "would let duplicates in")
    } else {
        (Effect::KeysMove, "cannot be undone")
    };
    let message = format!("topic {name} grows from {partitions} to {wanted} partitions, which {consequence}");
    findings.add(&new.origin, effect, message);
}

/// Reports the topic that is deleted together with the removed queue `old`.
pub(super) fn report_deleted_storage(
    old: &Item<ConsumerGroup>,
    all: &Manifests<'_>,
    findings: &mut Findings,
) {
    let (queue, name) = (&old.object, old.object.group_name());
    if queue.spec.storage.is_none() {
        return;
    }
    let Manifests { clusters, topics, groups, .. } = all;
    let is_own = |topic: &Topic| topic.cluster_key() == queue.cluster_key() && topic.topic_name() == name;
    let is_reader = |Item { object: group, .. }: &Item<ConsumerGroup>| {
        group.spec.mode != GroupMode::Stream
            && group.cluster_key() == queue.cluster_key()
            && group.spec.topics.iter().any(|topic| topic == name)
    };
    // A queue that the same change creates may come too late.
    let is_shared =
        groups.new.iter().any(|(id, new)| is_reader(new) && groups.old.get(id).is_some_and(is_reader));
    if is_shared || topics.objects().any(is_own) {
        return;
    }
    // The default applies only to the topics that were created while it was set.
    let may_be_protected = new_storage_config(queue, clusters.old_defaults(queue)).contains_key(TOPIC_KEY);
    let condition = if may_be_protected { " unless it has deletion protection" } else { "" };
    let message = format!("topic {name} is deleted{condition}, and its records are purged after 3d");
    findings.add(&old.origin, Effect::TopicDeleted, message);
}
