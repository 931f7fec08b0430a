//! The leader's round for topics: it creates, adopts, grows, configures, resyncs and stops them.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{MirrorProblem, MirrorProblemKind as Kind, SettingDifferences, SourceTopics},
    error::{RequestError, quoted},
};
use tidemill_types::{
    Offset, TopicName, TopicRecord,
    meta::{ControlAction, Rejection},
    mirror::{MirrorChange, MirrorRecord, MirrorState, MirrorStep, StopReason},
};
use uuid::Uuid;

use super::{
    Mirrors,
    ends::{digest, settled},
    lead::problem,
    omissions::{SettingWarnings, skipped_topic},
    plan::{self, Decision, LocalTopic, Planner},
    round_context,
    table::Table,
};

/// An adopted or resumed topic may need another step at once, such as more partitions.
const PASSES: usize = 3;

/// A read-only topic that may be able to fail back.
struct Candidate {
    topic: Arc<TopicRecord>,
    source_topic: Option<Uuid>,
    digest: String,
}

#[derive(Default)]
struct Plan {
    steps: Vec<(TopicName, MirrorStep)>,
    candidates: Vec<Candidate>,
    problems: Vec<MirrorProblem>,
}

impl Mirrors {
    /// Makes the mirror's topics follow the source's, on its leader. `mirror` is the record for which the source was read. What
    /// cannot be done for one topic becomes a problem in the status. A steady state sends no command.
    ///
    /// # Errors
    /// This broker no longer leads the mirror, the mirror has changed, or the quorum is unavailable.
    pub fn follow_topics<'a>(
        &'a self,
        mirror: &'a MirrorRecord,
        source: SourceTopics,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let ctx = &round_context();
            self.with_lead(&mirror.name, |lead| lead.contact = Some(Ok(())));
            Box::pin(self.note_cluster(ctx, mirror, &source.cluster)).await?;
            for pass in 1..=PASSES {
                let (table, record, _) = Box::pin(self.begin_periodic_round(ctx, mirror)).await?;
                let Plan { mut steps, candidates, mut problems } = self.plan(&table, &record, &source);
                Box::pin(self.compare(ctx, &candidates, &mut steps, &mut problems)).await;
                let (names, steps): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
                let results = self.take_steps(ctx, (&record.name, Some(record.version)), steps).await?;
                let mut is_changed = false;
                for (name, result) in names.iter().zip(results) {
                    match result {
                        // The next pass plans with what has changed.
                        Ok(()) | Err(Rejection::VersionMismatch { .. }) => is_changed = true,
                        Err(why) => problems.push(problem(Kind::CopyFailed, Some(name), &why.to_string())),
                    }
                }
                if !is_changed || pass == PASSES {
                    self.end_round(&record, record.spec == mirror.spec, &source, problems);
                    break;
                }
                self.read_table(ctx).await?;
                self.metadata.refresh_metadata(ctx).await?;
            }
            Ok(())
        })
    }

    /// Stores the source's cluster ID, unless topics of another cluster prevent that.
    async fn note_cluster(
        &self,
        ctx: &RequestContext,
        mirror: &MirrorRecord,
        cluster: &str,
    ) -> Result<(), RequestError> {
        let (table, record, _) = self.begin_periodic_round(ctx, mirror).await?;
        let is_accepted = {
            let own = table.topics.values().filter(|copy| copy.mirror.as_ref() == Some(&record.name));
            record.accepts_cluster(cluster, own.map(AsRef::as_ref))
        };
        if !is_accepted || record.source_cluster.as_deref() == Some(cluster) {
            return Ok(());
        }
        let change = MirrorChange::SetSourceCluster { version: record.version, cluster: cluster.to_owned() };
        let command = ControlAction::ChangeMirror { name: record.name.clone(), change };
        self.metadata.control(ctx, "store the source's cluster ID", command).await?;
        self.read_table(ctx).await.map(drop)
    }

    fn local_topic(&self, table: &Table, name: &TopicName) -> Option<LocalTopic> {
        let record = self.metadata.mirror().table().topic_by_name(name)?.clone();
        // Those who see the mirror's problems may not be allowed to see the queue.
        let guard = self.metadata.topic_guard(None, &record, &record.config);
        let metadata = self.metadata.mirror().table();
        let copy = table.topics.get(&record.id).cloned();
        let is_unwritten = copy.is_none()
            && metadata.partitions_of(record.id).all(|p| p.chain.is_empty() && p.log_start == Offset(0));
        Some(LocalTopic {
            is_claimed: metadata.topic_control(record.id).is_some_and(|control| control.claim.is_some()),
            is_deleted: metadata.is_tombstone(record.id),
            is_unwritten,
            guard,
            record,
            copy,
        })
    }

    fn plan(&self, table: &Table, mirror: &MirrorRecord, source: &SourceTopics) -> Plan {
        let (mut plan, deleted) = (Plan::default(), source.deleted.iter().collect::<BTreeSet<_>>());
        let own = self.topics_of(table, &mirror.name);
        for topic in &own {
            let step = plan::check_source(&topic.copy, &source.cluster, deleted.contains(&topic.record.name));
            plan.steps.extend(step.map(|step| (topic.record.name.clone(), step)));
        }
        let mut planner = Planner {
            mirror,
            source_cluster: &source.cluster,
            own_cluster: self.node.cluster_id(),
            broker: self.node.config(),
            differences: SettingDifferences::default(),
        };
        let mut warnings = SettingWarnings::default();
        for topic in source.topics.iter().filter(|topic| mirror.spec.selects(&topic.name)) {
            let local = self.local_topic(table, &topic.name);
            match (planner.decide(topic, local.as_ref()), local) {
                (Decision::Step(step), _) => plan.steps.push((topic.name.clone(), *step)),
                (Decision::Refuse(kind, why), _) => {
                    plan.problems.push(problem(kind, Some(&topic.name), &why));
                }
                (Decision::Compare(digest), Some(local)) => {
                    plan.candidates.push(Candidate { topic: local.record, source_topic: topic.id, digest });
                }
                (Decision::Keep | Decision::Compare(_), _) => {}
            }
            warnings.add(&topic.name, std::mem::take(&mut planner.differences));
        }
        // A topic that the mirror has already gets a problem of its own, or is promoted.
        let listed = source.topics.iter().map(|topic| &topic.name);
        let known: BTreeSet<&TopicName> = listed.chain(own.iter().map(|topic| &topic.record.name)).collect();
        for name in plan::unlisted(&mirror.spec, &known) {
            let why =
                "the source does not list it: it does not exist there, or the source's user may not see it";
            plan.problems.push(problem(Kind::TopicNotFound, Some(&name), why));
        }
        if mirror.source_cluster.as_ref() != Some(&source.cluster) {
            let why = format!(
                "the source is now cluster {}; correct its address, or resync the topics to accept it",
                quoted(&source.cluster)
            );
            plan.problems.push(problem(Kind::Stopped(StopReason::SourceChanged), None, &why));
        }
        if source.topics.iter().any(|topic| topic.id.is_none()) {
            let why =
                "the source has no topic IDs, so a topic that is deleted and created again may go unnoticed";
            plan.problems.push(problem(Kind::NoTopicIds, None, why));
        } else if let Some(topic) = own.iter().find(|topic| {
            topic.copy.source_topic.is_none() && matches!(topic.copy.state, MirrorState::Mirroring)
        }) {
            let why = "it was first copied without a topic ID, so deleting and creating it again may go unnoticed until a resync";
            plan.problems.push(problem(Kind::NoTopicIds, Some(&topic.record.name), why));
        }
        plan.problems.extend(warnings.problems());
        plan.problems.extend(source.skipped.iter().filter_map(|topic| skipped_topic(topic, &known)));
        plan
    }

    /// Adopts the candidates that end where the source's copy of them was promoted. The step names the version that was
    /// read-only before the owners were asked, so no write fits in between.
    async fn compare(
        &self,
        ctx: &RequestContext,
        candidates: &[Candidate],
        steps: &mut Vec<(TopicName, MirrorStep)>,
        problems: &mut Vec<MirrorProblem>,
    ) {
        let topics: Vec<Arc<TopicRecord>> =
            candidates.iter().map(|candidate| candidate.topic.clone()).collect();
        let all = self.owner_ends(ctx, &topics).await;
        for (Candidate { topic, source_topic, digest: theirs }, ends) in candidates.iter().zip(all) {
            let id = topic.id.in_cluster(self.node.cluster_id());
            match settled(&ends).map(|ends| digest(id, ends.iter().map(|end| end.end))) {
                Ok(ours) if theirs.split('-').next() == Some(ours.as_str()) => {
                    let (version, source_topic) = (topic.version, *source_topic);
                    let step = MirrorStep::Adopt {
                        topic: topic.id,
                        version,
                        source_topic,
                        failback: true,
                        source_digest: Some(theirs.clone()),
                    };
                    steps.push((topic.name.clone(), step));
                }
                Ok(_) => {
                    let why = "the local topic does not end where the source's copy of it was promoted; export its \
                               extra records, then resync it";
                    problems.push(problem(Kind::Stopped(StopReason::Diverged), Some(&topic.name), why));
                }
                Err(why) => {
                    let why = format!("the failback waits: {why}");
                    problems.push(problem(Kind::TopicExists, Some(&topic.name), &why));
                }
            }
        }
    }

    fn end_round(
        &self,
        mirror: &MirrorRecord,
        is_current: bool,
        source: &SourceTopics,
        problems: Vec<MirrorProblem>,
    ) {
        if is_current {
            self.note_selection(mirror, source);
        }
        let own_cluster = self.node.cluster_id();
        let independent = source.topics.iter().filter(|topic| !plan::copies_from(topic, own_cluster));
        let independent: BTreeSet<_> =
            independent.filter_map(|topic| self.metadata.topic_id_of(topic.name.as_str())).collect();
        self.with_lead(&mirror.name, |lead| {
            lead.topic_problems = problems;
            lead.followed = is_current.then_some(mirror.version);
            for (topic, is_confirmed) in &mut lead.written {
                *is_confirmed = independent.contains(topic);
            }
        });
    }
}
