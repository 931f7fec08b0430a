//! Which topics existed when the quorum was lost, and with which settings.

use std::collections::BTreeMap;

use tidemill_metadata::State;
use tidemill_types::{
    TopicConfig, TopicId, TopicName, TopicRecord, Version,
    mirror::{MIRROR_STATE, is_mirrored},
    rebuild::{FORMER_CLEANUP, Finding, FindingKind, RESTORE_SETTINGS, SETTINGS_UNKNOWN},
};

use super::{Setup, promotion::Stamped, sources::Sources};
use crate::envelope::{TopicStamp, cleanup_digest};

/// A topic of the backup or of a header.
pub(super) struct Topic {
    pub(super) record: TopicRecord,
    /// Whether the backup lacks it, or has an older record.
    pub(super) is_changed: bool,
    /// Whether a ledger was opened for it after the backup.
    pub(super) was_written: bool,
    /// What its newest header says, if the backup has it as a mirror topic.
    pub(super) stamped: Stamped,
    pub(super) finding: Option<Finding>,
}

pub(super) fn finding(kind: FindingKind, topic: &TopicName, text: &str) -> Finding {
    Finding { kind, topic: topic.clone(), partition: None, text: text.to_owned() }
}

/// All topics in order of ID, and for each name the topic that had it last.
pub(super) fn collect(
    state: &State,
    sources: &Sources<'_>,
    setup: &Setup,
) -> (Vec<Topic>, BTreeMap<TopicName, TopicId>) {
    let unchanged = |record: &TopicRecord| Topic {
        record: record.clone(),
        is_changed: false,
        was_written: false,
        stamped: Stamped::Unchanged,
        finding: None,
    };
    let mut topics: BTreeMap<TopicId, Topic> =
        state.topics().map(|record| (record.id, unchanged(record))).collect();
    let mut stamps: BTreeMap<TopicId, &TopicStamp> = BTreeMap::new();
    for ledger in sources.ledgers.values().flatten() {
        let Some(stamp) = ledger.header.map(|header| &header.topic) else { continue };
        let newest = stamps.entry(stamp.id).or_insert(stamp);
        if newest.version < stamp.version {
            *newest = stamp;
        }
        if let Some(topic) = topics.get_mut(&stamp.id) {
            topic.was_written |= ledger.record.is_none();
        }
    }
    for stamp in stamps.into_values() {
        match topics.get_mut(&stamp.id) {
            Some(topic) if topic.record.version < stamp.version => update(topic, stamp),
            Some(_) => {}
            None => {
                topics.insert(stamp.id, found(stamp, setup));
            }
        }
    }
    // A name is free only once its topic is gone for good, and IDs increase.
    let names = topics.values().map(|topic| (topic.record.name.clone(), topic.record.id)).collect();
    (topics.into_values().collect(), names)
}

fn note_cleanup(config: &mut TopicConfig, stamp: &TopicStamp) {
    config.settings.set(FORMER_CLEANUP, Some(stamp.cleanup_digest.to_string()));
}

fn update(topic: &mut Topic, stamp: &TopicStamp) {
    let record = &mut topic.record;
    record.version = Version(stamp.version.0 + 1);
    record.partitions = record.partitions.max(stamp.partitions);
    record.config.replication = stamp.replication;
    topic.is_changed = true;
    if is_mirrored(&record.config) {
        topic.stamped = Stamped::of(&record.config, stamp);
        if topic.stamped != Stamped::Unknown {
            return;
        }
    }
    if cleanup_digest(&record.config) == stamp.cleanup_digest || record.name.is_internal() {
        return;
    }
    let config = &mut record.config;
    tidemill_topic_config::keep_everything(config);
    note_cleanup(config, stamp);
    config.settings.set(MIRROR_STATE, None);
    config.settings.set(RESTORE_SETTINGS, Some(SETTINGS_UNKNOWN.to_owned()));
    let text = "its retention or compaction changed after the backup, so it keeps all records until it is configured";
    topic.finding = Some(finding(FindingKind::SettingsUnknown, &record.name, text));
}

fn found(stamp: &TopicStamp, setup: &Setup) -> Topic {
    let internal = || {
        setup
            .internal_topics
            .iter()
            .filter(|(name, _)| *name == stamp.name.as_str())
            .map(|(_, config)| config)
    };
    let known = internal()
        .find(|config| cleanup_digest(config) == stamp.cleanup_digest)
        .or_else(|| internal().next());
    let config = known.map_or_else(
        || {
            let mut config = TopicConfig::unknown(stamp.replication);
            note_cleanup(&mut config, stamp);
            config
        },
        |config| TopicConfig { replication: stamp.replication, ..config.clone() },
    );
    let text = "the backup does not have it, so it keeps all records until it is configured";
    Topic {
        finding: known.is_none().then(|| finding(FindingKind::TopicFound, &stamp.name, text)),
        record: TopicRecord {
            id: stamp.id,
            version: Version(stamp.version.0 + 1),
            name: stamp.name.clone(),
            partitions: stamp.partitions,
            config,
            created_ms: stamp.created_ms,
            deleting: false,
        },
        is_changed: true,
        was_written: true,
        stamped: Stamped::Unchanged,
    }
}
