//! A promotion takes all of its topics or none. Otherwise an application's input could move without its last results.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_broker_base::{
    access::RequestContext,
    api::{MirrorProblem, MirrorProblemKind as Kind, SourcePositions, SourceTopics},
    error::RequestError,
};
use tidemill_runtime::MirrorRules;
use tidemill_types::{
    Offset, PartitionId, TopicId, TopicName, Version,
    meta::ControlAction,
    mirror::{MirrorChange, MirrorRecord, MirrorStep, PromotionMode},
};
use tokio::time::Instant;

use super::{
    Mirrors,
    ends::partitions,
    lead::{Lead, problem},
    plan,
    promotion::Readiness,
    table::OwnTopic,
};

/// The blocker of a topic that is ready itself.
pub(super) const WAITS_FOR_OTHERS: &str = "some topics are ready, and wait for the others of their promotion";
pub(super) const NEVER_COPIED: &str =
    "the mirror selects it and has never copied it; fix its problem, or exclude it from the mirror";
/// The most warnings about applications that a promotion splits.
const MAX_SPLITS: usize = 100;

/// The source's topics that should have a copy here.
pub(super) struct Selection {
    /// That of the mirror for which they were read.
    version: Version,
    listed: BTreeSet<TopicName>,
    /// The mirror names these exactly, and the source may only be hiding them.
    unlisted: BTreeSet<TopicName>,
}

impl Lead {
    fn selection_for(&self, mirror: &MirrorRecord) -> Option<&Selection> {
        self.selection.as_ref().filter(|selection| selection.version == mirror.version)
    }

    /// A status forgets these when the leader moves, so the log keeps those with which a promotion began.
    pub(super) fn log_warnings(&self, mirror: &str) {
        for problem in self.ahead_problems.iter().chain(&self.promotion_problems) {
            let topic = problem.topic.as_ref().map(TopicName::as_str);
            tracing::warn!(mirror, topic, warning = problem.message, "a promotion begins despite a warning");
        }
    }

    /// The selected topics that are not among the mirror's `own`, as far as the source has been read.
    pub(super) fn uncopied(&self, mirror: &MirrorRecord, own: &[OwnTopic]) -> Vec<TopicName> {
        let own: BTreeSet<&TopicName> = own.iter().map(|topic| &topic.record.name).collect();
        let all = self.selection.iter().flat_map(|s| s.listed.union(&s.unlisted));
        all.filter(|name| mirror.spec.selects(name) && !own.contains(name)).cloned().collect()
    }
}

pub(super) fn is_planned(mirror: &MirrorRecord, topic: &OwnTopic) -> bool {
    mirror.pending_promotion(&topic.record.name, &topic.copy) == Some(PromotionMode::Planned)
}

/// What one round knows about a mirror's planned promotion.
pub(super) struct Cutover<'a> {
    pub(super) mirror: &'a MirrorRecord,
    /// All its topics, in order of ID.
    pub(super) topics: &'a [OwnTopic],
    /// Those whose offsets the round has copied.
    pub(super) copied: &'a BTreeMap<&'a TopicName, &'a OwnTopic>,
    pub(super) source: &'a SourcePositions,
    pub(super) local_ends: &'a BTreeMap<PartitionId, Offset>,
    /// Why the copy of a topic's offsets is not the final one.
    pub(super) offset_blockers: &'a BTreeMap<TopicId, String>,
    pub(super) read_at: Instant,
    pub(super) quiet_period: Duration,
    pub(super) has_registry: bool,
}

impl<'a> Cutover<'a> {
    /// Returns the topics whose promotion may begin now, and notes in `lead` what is in the way. Pure.
    pub(super) fn decide(&self, lead: &mut Lead) -> Vec<&'a OwnTopic> {
        let source_ends: BTreeMap<_, _> = self.source.ends.iter().map(|(name, ends)| (name, ends)).collect();
        let (mut quiet, mut ready) = (std::mem::take(&mut lead.quiet), Vec::new());
        lead.blockers.clear();
        for topic in self.topics.iter().filter(|topic| is_planned(self.mirror, topic)) {
            let (id, name) = (topic.record.id, &topic.record.name);
            let mut since = quiet.remove(&id);
            let result = match lead.selection_for(self.mirror) {
                None => Err("the source's topics have not been read yet".to_owned()),
                Some(selection) if topic.copy.state.is_source_deleted() => {
                    if selection.listed.contains(name) {
                        Err("the source has deleted it, and its successor is not copied; resync it"
                            .to_owned())
                    } else {
                        Ok(())
                    }
                }
                Some(_) if !self.copied.contains_key(name) => Err("it does not follow the source".to_owned()),
                Some(_) => Readiness {
                    source: source_ends.get(name).copied(),
                    local: partitions(&topic.record).map(|id| self.local_ends.get(&id).copied()).collect(),
                    groups: self.offset_blockers.get(&id).or(self.source.errors.first()).map(String::as_str),
                    quiet_period: self.quiet_period,
                }
                .check(&mut since, self.read_at),
            };
            lead.quiet.extend(since.map(|since| (id, since)));
            match result {
                Ok(()) => ready.push(topic),
                Err(why) => drop(lead.blockers.insert(id, why)),
            }
        }
        let mut uncopied = lead.uncopied(self.mirror, self.topics);
        uncopied.retain(|name| self.mirror.spec.promotion_of(name) == Some(PromotionMode::Planned));
        lead.promotion_problems = self.splits();
        lead.promotion_problems
            .extend(uncopied.iter().map(|name| problem(Kind::PromotionBlocked, Some(name), NEVER_COPIED)));
        if (!lead.blockers.is_empty() || !uncopied.is_empty()) && MirrorRules::current().topics_move_together
        {
            lead.blockers.extend(ready.drain(..).map(|topic| (topic.record.id, WAITS_FOR_OTHERS.to_owned())));
        }
        if let Some(why) = lead.schemas.blocker(self.has_registry && !ready.is_empty(), self.read_at) {
            lead.blockers.extend(ready.drain(..).map(|topic| (topic.record.id, why.to_owned())));
        }
        ready
    }

    /// Warns of the source's groups and producers that use topics inside and outside the promotion.
    fn splits(&self) -> Vec<MirrorProblem> {
        let own: BTreeMap<&TopicName, &OwnTopic> = self.topics.iter().map(|t| (&t.record.name, t)).collect();
        let moving: BTreeSet<&TopicName> =
            self.topics.iter().filter(|t| is_planned(self.mirror, t)).map(|t| &t.record.name).collect();
        if moving.is_empty() {
            return Vec::new();
        }
        let stays = |name: &TopicName| {
            !moving.contains(name) && own.get(name).is_none_or(|topic| !topic.copy.state.has_left_source())
        };
        let split = |user: &str, topics: BTreeSet<&TopicName>| {
            let inside = topics.iter().find(|name| moving.contains(**name))?;
            let outside = topics.iter().find(|name| stays(name))?;
            let why = format!("{user} also uses topic {outside}, which the promotion leaves out");
            Some(problem(Kind::PromotionSplits, Some(*inside), &why))
        };
        let source = self.source;
        let groups =
            source.groups.iter().filter_map(|g| split(&format!("group {}", g.name), source.topics_of(g)));
        let producers = source
            .producers
            .iter()
            .filter_map(|topics| split("a transaction or a producer", topics.iter().collect()));
        let unknown = source.producers_error.iter().map(|why| {
            let why = format!(
                "cannot tell whether transactions also use topics that the promotion leaves out: {why}"
            );
            problem(Kind::PromotionSplits, None, &why)
        });
        unknown.chain(groups).chain(producers).take(MAX_SPLITS).collect()
    }
}

impl Mirrors {
    /// Whether topics of the mirror wait for a planned promotion, as far as this broker knows.
    #[must_use]
    pub fn has_planned_promotion(&self, mirror: &MirrorRecord) -> bool {
        self.topics_of(&self.last_table(), &mirror.name).iter().any(|topic| is_planned(mirror, topic))
    }

    /// Remembers the topics that were read from the source for this version of the mirror.
    pub(super) fn note_selection(&self, mirror: &MirrorRecord, source: &SourceTopics) {
        let own_cluster = self.node.cluster_id();
        let originals = source.topics.iter().filter(|topic| !plan::copies_from(topic, own_cluster));
        let selection = Selection {
            version: mirror.version,
            listed: originals.map(|topic| topic.name.clone()).collect(),
            unlisted: plan::unlisted(&mirror.spec, &source.topics.iter().map(|topic| &topic.name).collect()),
        };
        self.with_lead(&mirror.name, |lead| lead.selection = Some(selection));
    }

    /// Stores `Promoting` for all topics whose promotion is requested in this mode. The quorum refuses any other list.
    pub(super) async fn begin_promotions(
        &self,
        ctx: &RequestContext,
        mirror: &MirrorRecord,
        mode: PromotionMode,
        topics: &[OwnTopic],
    ) -> Result<(), RequestError> {
        if topics.is_empty() {
            return Ok(());
        }
        self.reserve_schema_ids(ctx, mirror).await?;
        if !MirrorRules::current().topics_move_together {
            let begin = |OwnTopic { copy, .. }: &OwnTopic| MirrorStep::BeginPromotion {
                topic: copy.topic,
                version: copy.version,
                mode,
            };
            let steps = topics.iter().map(begin).collect();
            return self.take_steps(ctx, (&mirror.name, Some(mirror.version)), steps).await.map(drop);
        }
        let topics = topics.iter().map(|topic| (topic.copy.topic, topic.copy.version)).collect();
        let change = MirrorChange::BeginPromotions { version: mirror.version, mode, topics };
        let command = ControlAction::ChangeMirror { name: mirror.name.clone(), change };
        let result = self.metadata.control(ctx, "begin a promotion", command).await;
        self.changed.notify_one();
        result.map(drop)
    }
}
