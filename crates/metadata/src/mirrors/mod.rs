//! Mirrors and their topics. Each topic's state is also published in its settings, so a watch delivers it with the topic.

mod growths;
mod promotion;
mod requests;
mod revert;
mod steps;

use std::{ops::Bound, sync::Arc};

use tidemill_types::{
    PartitionId, TopicConfig, TopicId, TopicRecord, Version,
    meta::{Change, ControlReply, Rejection},
    mirror::{
        self, MIRROR_KEYS, MirrorChange, MirrorPage, MirrorRecord, MirrorState, MirrorTopic, PromotedEnd,
        PromotionMode,
    },
};

use crate::levels::MIRRORS_LEVEL;
use crate::{State, cow::CowMap, reject::not_found};

/// A page ends with the topic that takes it above about this size.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Mirrors {
    /// Incremented on every change. The versions of the records are taken from it.
    pub(crate) version: Version,
    pub(crate) records: CowMap<String, Arc<MirrorRecord>>,
    pub(crate) topics: CowMap<TopicId, Arc<MirrorTopic>>,
    /// Of the partitions that a revert has reached. They change often, so `version` does not cover them.
    pub(crate) cursors: CowMap<PartitionId, Arc<mirror::revert::RevertCursor>>,
}

impl Mirrors {
    pub(crate) fn is_empty(&self) -> bool {
        self.version == Version(0)
    }

    /// Takes over the mirrors of a restored cluster. This cluster has no topics yet, and its own mirrors replace those with
    /// the same names, because they are the newer desired state.
    pub(crate) fn import(&mut self, from: Self) {
        let own = std::mem::replace(self, from);
        if own.is_empty() {
            return;
        }
        self.version = Version(self.version.max(own.version).0 + 1);
        for (name, record) in own.records.iter() {
            if self.records.contains(name) || self.records.len() < mirror::MAX_MIRRORS {
                self.records.insert(name.clone(), record.clone());
            }
        }
    }

    fn next_version(&mut self) -> Version {
        self.version.0 += 1;
        self.version
    }

    fn find(&self, name: &str) -> Result<&Arc<MirrorRecord>, Rejection> {
        self.records.get(name).ok_or_else(|| not_found("mirror", name))
    }

    fn topics_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<MirrorTopic>> {
        self.topics.iter().map(|(_, copy)| copy).filter(move |copy| copy.mirror.as_deref() == Some(name))
    }

    /// Stores a record under a new version. The caller publishes a changed state.
    fn put_topic(&mut self, copy: MirrorTopic) {
        if !matches!(copy.state, MirrorState::Promoted(_)) {
            self.forget_cursors(copy.topic);
        }
        let version = self.next_version();
        self.topics.insert(copy.topic, Arc::new(MirrorTopic { version, ..copy }));
    }

    /// Stores a change that no conditional command depends on.
    fn annotate_topic(&mut self, copy: MirrorTopic) {
        self.next_version();
        self.topics.insert(copy.topic, Arc::new(copy));
    }

    /// A resync must not outlast the state in which it was accepted, or it would purge records that were written since.
    pub(crate) fn cancel_resync(&mut self, topic: TopicId) {
        let waiting = self.records.iter().filter(|(_, record)| record.resync_of(topic).is_some());
        for mut record in waiting.map(|(_, record)| MirrorRecord::clone(record)).collect::<Vec<_>>() {
            record.resyncing.retain(|(id, _)| *id != topic);
            self.next_version();
            self.records.insert(record.name.clone(), Arc::new(record));
        }
    }

    /// A topic that waits for a resync in a backup may have been made writable, and written, after it.
    pub(crate) fn cancel_all_resyncs(&mut self) {
        let waiting = self.records.iter().flat_map(|(_, record)| &record.resyncing);
        for topic in waiting.map(|(topic, _)| *topic).collect::<Vec<_>>() {
            self.cancel_resync(topic);
        }
    }

    pub(crate) fn remove_topic(&mut self, topic: TopicId) {
        self.forget_cursors(topic);
        self.cancel_resync(topic);
        if self.topics.remove(&topic).is_some() {
            self.next_version();
        }
    }

    pub(crate) fn page(&self, after: Option<TopicId>, unless_version: Option<Version>) -> MirrorPage {
        let mut page = MirrorPage { version: self.version, ..MirrorPage::default() };
        if unless_version == Some(self.version) {
            return page;
        }
        if after.is_none() {
            page.mirrors = self.records.iter().map(|(_, record)| MirrorRecord::clone(record)).collect();
        }
        let mut bytes = 0;
        for (_, copy) in self.topics.range(after.as_ref().map_or(Bound::Unbounded, Bound::Excluded)) {
            if bytes > PAGE_BYTES {
                page.more = true;
                break;
            }
            let ends =
                if let MirrorState::Promoted(promoted) = &copy.state { promoted.ends.len() } else { 0 };
            let samples: usize = copy.backlogs.values().map(|backlog| 1 + backlog.samples.len()).sum();
            bytes += 256 + 16 * (ends + copy.lost.len() + samples + copy.earlier_ends.len());
            bytes += 4 * copy.started.len() + copy.source_digest.as_ref().map_or(0, String::len);
            page.topics.push(MirrorTopic::clone(copy));
        }
        page
    }
}

impl State {
    pub(crate) fn check_mirrors_level(&self) -> Result<(), Rejection> {
        let level = self.counters.feature_level;
        if level < MIRRORS_LEVEL {
            Err(Rejection::FeatureLevel { needed: MIRRORS_LEVEL, level })
        } else {
            Ok(())
        }
    }

    /// The record of a topic that is, or was, copied from a source.
    #[must_use]
    pub fn mirror_topic(&self, topic: TopicId) -> Option<&MirrorTopic> {
        self.mirrors.topics.get(&topic).map(AsRef::as_ref)
    }

    pub(crate) fn change_mirror(
        &mut self,
        name: &str,
        change: &MirrorChange,
        out: &mut Vec<Change>,
    ) -> Result<ControlReply, Rejection> {
        self.check_mirrors_level()?;
        match change {
            MirrorChange::Put { spec, claim, adoption } => {
                self.put_mirror(name, spec, claim.as_ref(), *adoption)
            }
            MirrorChange::Delete { uid } => self.delete_mirror(name, uid.as_deref()),
            MirrorChange::Release(uid) => Ok(self.release_mirror(name, uid)),
            MirrorChange::Resync(resync) => self.request_resync(name, resync),
            MirrorChange::Promote { topics, mode } => self.request_promotion(name, topics, *mode),
            MirrorChange::SetSourceCluster { version, cluster } => {
                self.set_source_cluster(name, *version, cluster)
            }
            MirrorChange::BeginPromotions { version, mode, topics } => {
                self.begin_promotions(name, *version, *mode, topics, out)
            }
            MirrorChange::Revert(change) => self.revert(name, change, out),
            MirrorChange::Steps { version, steps } => self.mirror_steps(name, *version, steps, out),
        }
    }

    /// Stores a topic's new state, and publishes it.
    fn put_mirror_topic(&mut self, copy: MirrorTopic, out: &mut Vec<Change>) {
        if let Some(old) = self.topic(copy.topic) {
            let mut new = old.clone();
            copy.publish(&mut new.config.settings);
            if new != *old {
                new.version.0 += 1;
                self.put_topic(new, out);
            }
        }
        self.mirrors.put_topic(copy);
    }

    /// `config` with the keys that show the state of `topic`, which no request can set or remove.
    pub(crate) fn with_mirror_keys(&self, topic: Option<TopicId>, config: &TopicConfig) -> TopicConfig {
        let mut config = config.clone();
        match topic.and_then(|topic| self.mirror_topic(topic)) {
            Some(copy) => copy.publish(&mut config.settings),
            None if self.counters.feature_level >= MIRRORS_LEVEL => {
                for key in MIRROR_KEYS {
                    config.settings.set(key, None);
                }
            }
            None => {}
        }
        config
    }

    /// Refuses a user's request for more partitions, unless the topic is writable before or after it.
    pub(crate) fn check_may_grow(
        &self,
        old: &TopicRecord,
        partitions: Option<u32>,
        config: Option<&TopicConfig>,
    ) -> Result<(), Rejection> {
        if self.counters.feature_level < MIRRORS_LEVEL || partitions.is_none_or(|n| n <= old.partitions) {
            return Ok(());
        }
        let stays_read_only =
            mirror::is_set_read_only(&old.config) && config.is_none_or(mirror::is_set_read_only);
        let why = if mirror::is_mirrored(&old.config) {
            "is a mirror topic, and has the partitions of its source until it is promoted"
        } else if stays_read_only {
            "has read.only=true"
        } else {
            return Ok(());
        };
        Err(Rejection::ReadOnly { why: format!("topic {} {why}", old.name) })
    }

    /// Adapts the mirrors to a restored state, whose partitions may end earlier than they did.
    pub(crate) fn prepare_mirrors(&mut self) {
        self.prepare_cursors();
        let records: Vec<_> = self.mirrors.records.iter().map(|(_, record)| record.clone()).collect();
        for record in records {
            let released = MirrorRecord { claim: None, ..MirrorRecord::clone(&record) };
            self.mirrors.records.insert(record.name.clone(), Arc::new(released));
        }
        let copies: Vec<_> = self.mirrors.topics.iter().map(|(_, copy)| copy.clone()).collect();
        for old in copies {
            let mut copy = MirrorTopic::clone(&old);
            let is_restored = |(index, promoted): (u32, &PromotedEnd)| {
                self.closed_end(PartitionId { topic: old.topic, index }) >= Some(promoted.end)
            };
            match &mut copy.state {
                // It has taken no writes, and has to catch up again.
                state @ MirrorState::Promoting(PromotionMode::Planned) => *state = MirrorState::Mirroring,
                // New records will reuse offsets that the source has, so it must not adopt this topic.
                MirrorState::Promoted(promoted) if !(0..).zip(&promoted.ends).all(is_restored) => {
                    promoted.digest = None;
                }
                _ => {}
            }
            if copy != *old {
                self.put_mirror_topic(copy, &mut Vec::new());
            }
        }
    }

    pub(crate) fn check_mirrors(&self) -> Result<(), String> {
        for (id, copy) in self.mirrors.topics.iter() {
            let Some(topic) = self.topic(*id) else {
                return Err(format!("a mirror's record of topic {id}, which is gone"));
            };
            if self.with_mirror_keys(Some(*id), &topic.config) != topic.config {
                return Err(format!("the settings of topic {id} do not show its mirror state"));
            }
            if copy.mirror.as_ref().is_some_and(|name| !self.mirrors.records.contains(name)) {
                return Err(format!("topic {id} belongs to a mirror that is gone"));
            }
        }
        for (id, _) in self.mirrors.records.iter().flat_map(|(_, record)| &record.resyncing) {
            if self.topic(*id).is_none_or(|topic| !mirror::refuses_writes(&topic.config)) {
                return Err(format!("topic {id} waits for a resync, but is writable or gone"));
            }
        }
        Ok(())
    }
}
