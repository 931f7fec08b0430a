//! Decides what a mirror does about each topic of its source. Pure.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_broker_base::{
    api::{MirrorProblemKind, SettingDifferences, SourceTopic},
    config::BrokerConfig,
    error::quoted,
    metadata::gate::permit_change,
};
use tidemill_types::{
    ClusterId, TopicConfig, TopicId, TopicName, TopicRecord,
    gate::{Guard, Permit},
    mirror::{
        self, MAX_DIGEST_BYTES, MIRROR_DIGEST, MIRROR_SOURCE_TOPIC, MirrorRecord, MirrorSpec, MirrorState,
        MirrorStep, MirrorTopic, PromotionMode, StopReason, TopicCopy,
    },
    user::NamePattern,
};
use uuid::Uuid;

use super::settings;

/// The local topic with the name of a source's topic.
pub(super) struct LocalTopic {
    pub(super) record: Arc<TopicRecord>,
    pub(super) copy: Option<Arc<MirrorTopic>>,
    pub(super) is_claimed: bool,
    pub(super) is_deleted: bool,
    /// Whether none of its partitions has ever had a ledger.
    pub(super) is_unwritten: bool,
    /// What guards its records.
    pub(super) guard: Guard,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Keep,
    Step(Box<MirrorStep>),
    /// Fail back if the local topic has this digest.
    Compare(String),
    /// Change nothing, and report this problem or warning.
    Refuse(MirrorProblemKind, String),
}

fn step(step: MirrorStep) -> Decision {
    Decision::Step(Box::new(step))
}

fn cannot_copy(why: &str) -> Decision {
    Decision::Refuse(MirrorProblemKind::CopyFailed, why.to_owned())
}

fn exists(why: &str) -> Decision {
    Decision::Refuse(MirrorProblemKind::TopicExists, format!("a local topic has this name, and {why}"))
}

fn stop(copy: &MirrorTopic, reason: StopReason, detail: String) -> MirrorStep {
    MirrorStep::Stop { topic: copy.topic, version: copy.version, reason, detail }
}

/// What the source's cluster ID, and whether it has deleted the topic, mean for a topic of the mirror.
pub(super) fn check_source(copy: &MirrorTopic, cluster: &str, is_deleted: bool) -> Option<MirrorStep> {
    let is_same = copy.source_cluster == cluster;
    match &copy.state {
        MirrorState::Mirroring if !is_same => {
            let (before, now) = (quoted(&copy.source_cluster), quoted(cluster));
            let detail = format!("the source's cluster ID was {before} and is now {now}");
            Some(stop(
                copy,
                StopReason::SourceChanged,
                super::shortened(&detail, mirror::MAX_STOP_DETAIL_BYTES),
            ))
        }
        MirrorState::Mirroring if is_deleted => {
            Some(stop(copy, StopReason::SourceDeleted, "the source has deleted the topic".to_owned()))
        }
        MirrorState::Stopped { reason: StopReason::SourceChanged, .. } if is_same => {
            Some(MirrorStep::Resume { topic: copy.topic, version: copy.version })
        }
        _ => None,
    }
}

/// Whether the source's topic is itself a copy of a topic of this cluster.
pub(super) fn copies_from(source: &SourceTopic, own_cluster: ClusterId) -> bool {
    let origin = source.settings.as_ref().ok().and_then(|all| settings::value_of(all, MIRROR_SOURCE_TOPIC));
    let origin = origin.and_then(|text| Uuid::parse_str(text).ok());
    origin.is_some_and(|id| TopicId(id.as_u64_pair().1).in_cluster(own_cluster) == id)
}

/// The digest of the promotion that made the source's topic writable, if there was one.
fn digest_of(source: &SourceTopic) -> Option<String> {
    let digest = settings::value_of(source.settings.as_ref().ok()?, MIRROR_DIGEST)?;
    (digest.len() <= MAX_DIGEST_BYTES).then(|| digest.to_owned())
}

/// The topics that the mirror selects by their exact names, and that are not among the `known` ones.
pub(super) fn unlisted(spec: &MirrorSpec, known: &BTreeSet<&TopicName>) -> BTreeSet<TopicName> {
    let exact = spec.topics.include.iter().filter(|pattern| matches!(pattern, NamePattern::Exact(_)));
    let names = exact.filter_map(|pattern| TopicName::new(pattern.text()).ok());
    names.filter(|name| spec.selects(name) && !known.contains(name)).collect()
}

pub(super) struct Planner<'a> {
    pub(super) mirror: &'a MirrorRecord,
    /// The cluster that responds as the source.
    pub(super) source_cluster: &'a str,
    pub(super) own_cluster: ClusterId,
    pub(super) broker: &'a BrokerConfig,
    /// The settings that were skipped or changed.
    pub(super) differences: SettingDifferences,
}

impl Planner<'_> {
    pub(super) fn decide(&mut self, source: &SourceTopic, local: Option<&LocalTopic>) -> Decision {
        let is_accepted = self.mirror.source_cluster.as_deref() == Some(self.source_cluster);
        let is_loop = copies_from(source, self.own_cluster);
        let Some(local) = local else {
            return if is_accepted && !is_loop { self.create(source) } else { Decision::Keep };
        };
        let (topic, copy) = (&local.record, local.copy.as_deref());
        let is_itself = source.id == Some(topic.id.in_cluster(self.own_cluster));
        if local.is_deleted {
            return cannot_copy("the local topic is deleted and not purged yet");
        }
        if is_accepted && self.mirror.resync_of(topic.id).is_some() {
            if is_itself || is_loop {
                return cannot_copy("a resync would delete the original, which the source only copies");
            }
            return match self.wanted(source, Some(local)) {
                Ok(copy) => step(MirrorStep::Recreate { topic: topic.id, version: topic.version, copy }),
                Err(why) => cannot_copy(&why),
            };
        }
        match copy.filter(|copy| !matches!(copy.state, MirrorState::Promoted(_))) {
            Some(copy) if copy.mirror.as_ref() == Some(&self.mirror.name) => self.follow(source, local, copy),
            _ if !is_accepted || is_loop => Decision::Keep,
            None if is_itself && copy.is_some() => Decision::Keep,
            _ if is_itself => cannot_copy("the source is this cluster"),
            Some(MirrorTopic { mirror: Some(other), .. }) => exists(&format!("mirror {other} copies it")),
            Some(copy) if copy.source_cluster == self.source_cluster => step(MirrorStep::Attach(topic.id)),
            Some(_) => exists("it was copied from another cluster; resync it to replace its records"),
            None => self.adopt(source, local),
        }
    }

    fn is_forced(&self, source: &SourceTopic) -> bool {
        self.mirror.spec.promotion_of(&source.name) == Some(PromotionMode::Forced)
    }

    fn create(&mut self, source: &SourceTopic) -> Decision {
        if self.is_forced(source) {
            let why = "the source has this topic, and it is not copied because its promotion is forced";
            return Decision::Refuse(MirrorProblemKind::SourceWritten, why.to_owned());
        }
        match self.wanted(source, None) {
            Ok(copy) => step(MirrorStep::Create(copy)),
            Err(why) => cannot_copy(&why),
        }
    }

    /// The copy that the source's topic should have. A claimed topic keeps its configuration.
    fn wanted(&mut self, source: &SourceTopic, local: Option<&LocalTopic>) -> Result<TopicCopy, String> {
        let base = local.map_or_else(TopicConfig::default, |local| local.record.config.clone());
        let config = match &source.settings {
            _ if local.is_some_and(|local| local.is_claimed) => base,
            Ok(given) => settings::copy(&base, given, self.broker, &mut self.differences)
                .map_err(|error| format!("the source's settings cannot be copied: {error}"))?,
            Err(why) => return Err(format!("the source's settings cannot be read: {why}")),
        };
        Ok(TopicCopy {
            name: source.name.clone(),
            partitions: source.partitions,
            config,
            source_topic: source.id,
            source_digest: digest_of(source),
        })
    }

    /// For a topic of this mirror that is not promoted.
    fn follow(&mut self, source: &SourceTopic, local: &LocalTopic, copy: &MirrorTopic) -> Decision {
        let topic = &local.record;
        if copy.state != MirrorState::Mirroring || copy.source_cluster != self.source_cluster {
            return Decision::Keep;
        }
        let detail = match copy.source_topic.zip(source.id) {
            Some((before, now)) if before != now => {
                Some(format!("its ID at the source was {before} and is now {now}"))
            }
            // With the same ID, fewer partitions only mean that the response is old.
            None if source.partitions < topic.partitions => Some(format!(
                "the source had {} partitions and now has {}",
                topic.partitions, source.partitions
            )),
            _ => None,
        };
        if let Some(detail) = detail {
            return step(stop(copy, StopReason::SourceRecreated, detail));
        }
        let partitions = source.partitions.max(topic.partitions);
        let mut wanted =
            self.wanted(source, Some(local)).and_then(|wanted| self.permit(local, wanted.config));
        if wanted.is_err() && partitions > topic.partitions {
            wanted = self.permit(local, topic.config.clone());
        }
        let (mut config, permit) = match wanted {
            Ok(permitted) => permitted,
            Err(why) => return cannot_copy(&why),
        };
        config.settings.set_held_since_ms(topic.config.settings.held_since_ms());
        let source_digest = digest_of(source).filter(|digest| Some(digest) != copy.source_digest.as_ref());
        if partitions == topic.partitions && config == topic.config && source_digest.is_none() {
            return self.check_claim(source, local);
        }
        step(permit.update_mirrored(topic, partitions, config, source_digest))
    }

    /// Returns `config`, if the gate allows it.
    fn permit(&self, local: &LocalTopic, config: TopicConfig) -> Result<(TopicConfig, Permit), String> {
        let defaults = tidemill_topic_config::Defaults::new(self.broker.retention_ms);
        let deletions = tidemill_topic_config::deletions(&local.record.config, &config, defaults);
        permit_change("the source's settings cannot be copied", &local.guard, &deletions)
            .map(|permit| (config, permit))
            .map_err(|error| error.to_string())
    }

    /// Warns if a claimed topic's own configuration can delete records that the source keeps.
    fn check_claim(&self, source: &SourceTopic, local: &LocalTopic) -> Decision {
        let keys = match &source.settings {
            Ok(given) if local.is_claimed => settings::overridden(&local.record.config, given, self.broker),
            _ => Vec::new(),
        };
        if keys.is_empty() {
            return Decision::Keep;
        }
        let why = format!(
            "its Topic can delete records that the source keeps: {}; give the Topic the source's settings",
            keys.join(", ")
        );
        Decision::Refuse(MirrorProblemKind::SettingsOverridden, why)
    }

    /// For an ordinary or promoted topic.
    fn adopt(&self, source: &SourceTopic, local: &LocalTopic) -> Decision {
        let (topic, promoted) = (&local.record, local.copy.as_deref());
        let is_from_source = promoted.is_some_and(|copy| copy.source_cluster == self.source_cluster);
        let is_to_promote = self.mirror.spec.promotion_of(&topic.name).is_some();
        let is_frozen = self.is_forced(source) || (promoted.is_some() && is_to_promote);
        if let (Err(why), None) = (&source.settings, promoted) {
            // They would say whether the source copies this very topic.
            return cannot_copy(&format!("the source's settings cannot be read: {why}"));
        }
        // The digest that the source had during the copy is from before the promotion here, and must not undo it.
        let earlier = promoted.and_then(|copy| copy.source_digest.as_ref());
        let digest = digest_of(source).filter(|digest| Some(digest) != earlier);
        if promoted.is_none() && local.is_unwritten && topic.partitions <= source.partitions && !is_frozen {
            let (topic, version) = (topic.id, topic.version);
            return step(MirrorStep::Adopt {
                topic,
                version,
                source_topic: source.id,
                failback: false,
                source_digest: digest,
            });
        }
        match (digest, promoted) {
            (Some(digest), _) if mirror::is_set_read_only(&topic.config) && !is_frozen => {
                Decision::Compare(digest)
            }
            (_, Some(copy)) if is_from_source && copy.mirror.is_none() => step(MirrorStep::Attach(topic.id)),
            (_, Some(copy)) if is_from_source || copy.mirror.as_ref() == Some(&self.mirror.name) => {
                Decision::Keep
            }
            _ if is_frozen => exists("it is not adopted while its promotion is requested"),
            (Some(_), _) => exists("it is writable; set read.only=true on it to fail back"),
            _ if topic.partitions > source.partitions => exists("it has more partitions than the source's"),
            _ => exists(
                "it has been in use; exclude it from the mirror, or delete it if you do not need its records",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tidemill_types::{
        Version,
        mirror::{MirrorPromotion, Promoted, READ_ONLY},
    };

    use super::*;
    use crate::mirrors::settings::tests::settings;

    const HERE: ClusterId = ClusterId(Uuid::from_u128(9 << 64));
    const ID: Option<Uuid> = Some(Uuid::from_u128(7));

    fn record(promote: Option<PromotionMode>) -> MirrorRecord {
        let promote = promote.map(|mode| MirrorPromotion { topics: vec![NamePattern::parse("*")], mode });
        MirrorRecord {
            name: "m".to_owned(),
            version: Version(1),
            spec: MirrorSpec { promote, ..MirrorSpec::of_everything("old") },
            claim: None,
            source_cluster: Some("east".to_owned()),
            resync_ids: Vec::new(),
            resyncing: Vec::new(),
        }
    }

    fn source(partitions: u32, explicit: &[(&str, &str)]) -> SourceTopic {
        SourceTopic {
            name: TopicName::new("t").unwrap(),
            id: ID,
            partitions,
            settings: Ok(settings(explicit)),
        }
    }

    fn copy(state: MirrorState) -> MirrorTopic {
        MirrorTopic {
            topic: TopicId(1),
            version: Version(5),
            mirror: Some("m".to_owned()),
            source: "old".to_owned(),
            source_cluster: "east".to_owned(),
            source_topic: ID,
            state,
            requested: None,
            flags_offsets: false,
            resync: None,
            lost: Vec::new(),
            backlogs: BTreeMap::new(),
            earlier_ends: Vec::new(),
            source_digest: None,
            started: BTreeSet::new(),
        }
    }

    fn promoted() -> MirrorTopic {
        copy(MirrorState::Promoted(Promoted {
            mode: PromotionMode::Planned,
            at_ms: 0,
            ends: vec![],
            digest: None,
        }))
    }

    /// A topic of two partitions that has records.
    fn local(copy: Option<MirrorTopic>, keys: &[(&str, &str)]) -> LocalTopic {
        let settings = keys.iter().copied().collect();
        let config = TopicConfig { retention_ms: Some(3_600_000), settings, ..TopicConfig::default() };
        let (id, name) = (TopicId(1), TopicName::new("t").unwrap());
        let record = TopicRecord {
            id,
            version: Version(3),
            name,
            partitions: 2,
            config,
            created_ms: 0,
            deleting: false,
        };
        let (record, copy) = (Arc::new(record), copy.map(Arc::new));
        LocalTopic {
            record,
            copy,
            is_claimed: false,
            is_deleted: false,
            is_unwritten: false,
            guard: Guard::default(),
        }
    }

    /// The decision in a word.
    fn decide(mirror: &MirrorRecord, source: &SourceTopic, local: Option<&LocalTopic>) -> &'static str {
        let (broker, differences) = (&BrokerConfig::default(), SettingDifferences::default());
        match (Planner { mirror, source_cluster: "east", own_cluster: HERE, broker, differences })
            .decide(source, local)
        {
            Decision::Keep => "keep",
            Decision::Compare(_) => "compare",
            Decision::Refuse(kind, _) => kind.name(),
            Decision::Step(step) => match *step {
                MirrorStep::Create(_) => "create",
                MirrorStep::Recreate { .. } => "recreate",
                MirrorStep::Adopt { .. } => "adopt",
                MirrorStep::Attach(_) => "attach",
                MirrorStep::Update { .. } => "update",
                MirrorStep::Stop { .. } => "stop",
                other => panic!("{other:?}"),
            },
        }
    }

    #[test]
    fn a_topic_is_created_only_with_its_settings_and_never_just_to_be_forced() {
        let unreadable = SourceTopic { settings: Err("denied".to_owned()), ..source(2, &[]) };
        assert_eq!(decide(&record(None), &source(2, &[]), None), "create");
        assert_eq!(decide(&record(None), &unreadable, None), "CopyFailed");
        assert_eq!(decide(&record(Some(PromotionMode::Forced)), &source(2, &[]), None), "SourceWritten");
    }

    #[test]
    fn a_mirror_topic_follows_its_source_and_a_steady_state_takes_no_step() {
        let (mirror, own) = (record(None), local(Some(copy(MirrorState::Mirroring)), &[]));
        let claimed = LocalTopic { is_claimed: true, ..local(Some(copy(MirrorState::Mirroring)), &[]) };
        let compacted = source(2, &[("cleanup.policy", "compact")]);
        for (source, local, expected) in [
            (source(2, &[]), &own, "keep"),
            (source(1, &[]), &own, "keep"),
            (source(3, &[]), &claimed, "update"),
            (compacted.clone(), &own, "update"),
            (source(2, &[]), &claimed, "keep"),
            (compacted, &claimed, "SettingsOverridden"),
            (SourceTopic { id: Some(Uuid::from_u128(8)), ..source(2, &[]) }, &own, "stop"),
            (SourceTopic { id: None, ..source(1, &[]) }, &own, "stop"),
        ] {
            assert_eq!(decide(&mirror, &source, Some(local)), expected, "{source:?}");
        }
    }

    #[test]
    fn a_protected_topic_gets_no_setting_from_its_source_that_deletes_records() {
        let mut protected = local(Some(copy(MirrorState::Mirroring)), &[]);
        protected.guard.protector = Some(tidemill_types::protection::Protector::UnnamedQueue);
        for (retention, expected) in [("1000", "CopyFailed"), ("7200000", "update")] {
            let source = source(2, &[("retention.ms", retention)]);
            assert_eq!(decide(&record(None), &source, Some(&protected)), expected, "{retention}");
        }
    }

    #[test]
    fn an_existing_topic_is_adopted_if_it_is_unwritten_or_can_fail_back() {
        let unwritten = LocalTopic { is_unwritten: true, ..local(None, &[]) };
        let read_only = [(READ_ONLY, "true")];
        let left = MirrorTopic { mirror: None, ..copy(MirrorState::Mirroring) };
        let with_digest = || source(2, &[(MIRROR_DIGEST, "d")]);
        for (source, local, expected) in [
            (source(2, &[]), &unwritten, "adopt"),
            (source(1, &[]), &unwritten, "TopicExists"),
            (source(2, &[]), &local(None, &read_only), "TopicExists"),
            (with_digest(), &local(None, &[]), "TopicExists"),
            (with_digest(), &local(None, &read_only), "compare"),
            (with_digest(), &local(Some(promoted()), &[]), "keep"),
            (with_digest(), &local(Some(promoted()), &read_only), "compare"),
            (source(2, &[]), &local(Some(left), &[]), "attach"),
        ] {
            assert_eq!(decide(&record(None), &source, Some(local)), expected, "{source:?}");
        }
        let still_listed = record(Some(PromotionMode::Planned));
        assert_eq!(decide(&still_listed, &with_digest(), Some(&local(Some(promoted()), &read_only))), "keep");
    }

    #[test]
    fn only_a_later_promotion_of_the_source_causes_a_failback() {
        let (mirror, source_digest) = (record(None), Some("hash-4".to_owned()));
        let showing = |digest| source(2, &[(MIRROR_DIGEST, digest)]);
        let following = MirrorTopic { source_digest: source_digest.clone(), ..copy(MirrorState::Mirroring) };
        let following = local(Some(following), &[]);
        assert_eq!(decide(&mirror, &showing("hash-4"), Some(&following)), "keep");
        assert_eq!(decide(&mirror, &showing("hash-9"), Some(&following)), "update");
        let read_only = local(Some(MirrorTopic { source_digest, ..promoted() }), &[(READ_ONLY, "true")]);
        assert_eq!(decide(&mirror, &showing("hash-4"), Some(&read_only)), "keep");
        // No record was written between the two promotions of the source.
        assert_eq!(decide(&mirror, &showing("hash-9"), Some(&read_only)), "compare");
    }

    #[test]
    fn a_topic_is_missed_only_if_it_is_selected_by_its_exact_name() {
        let mut spec = MirrorSpec::of_everything("old");
        spec.topics.include = ["listed", "hidden", "excluded", "other-*"].map(NamePattern::parse).to_vec();
        spec.topics.exclude = vec![NamePattern::parse("ex*")];
        let [listed, hidden] = ["listed", "hidden"].map(|name| TopicName::new(name).unwrap());
        assert_eq!(unlisted(&spec, &BTreeSet::from([&listed])), BTreeSet::from([hidden]));
    }

    #[test]
    fn a_cluster_never_copies_its_own_topic_or_a_copy_of_it() {
        let own_id = TopicId(1).in_cluster(HERE);
        let unwritten = LocalTopic { is_unwritten: true, ..local(None, &[]) };
        let looped = source(2, &[(MIRROR_SOURCE_TOPIC, &own_id.to_string())]);
        let itself = SourceTopic { id: Some(own_id), ..source(2, &[]) };
        assert_eq!([None, Some(&unwritten)].map(|local| decide(&record(None), &looped, local)), ["keep"; 2]);
        assert_eq!(decide(&record(None), &itself, Some(&unwritten)), "CopyFailed");
        let resyncing = MirrorRecord { resyncing: vec![(TopicId(1), "1".to_owned())], ..record(None) };
        let decisions =
            [looped, itself, source(2, &[])].map(|source| decide(&resyncing, &source, Some(&unwritten)));
        assert_eq!(decisions, ["CopyFailed", "CopyFailed", "recreate"]);
    }

    #[test]
    fn only_a_change_of_the_cluster_is_undone_when_the_source_returns() {
        let stopped = |reason| copy(MirrorState::Stopped { reason, detail: String::new() });
        let stops =
            |cluster, is_deleted| match check_source(&copy(MirrorState::Mirroring), cluster, is_deleted) {
                Some(MirrorStep::Stop { reason, .. }) => Some(reason),
                _ => None,
            };
        assert_eq!([stops("east", false), stops("east", true)], [None, Some(StopReason::SourceDeleted)]);
        assert_eq!(stops("west", true), Some(StopReason::SourceChanged));
        assert!(check_source(&stopped(StopReason::SourceChanged), "east", false).is_some());
        assert!(check_source(&stopped(StopReason::Diverged), "east", false).is_none());
    }
}
