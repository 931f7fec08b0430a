//! `CreateTopic`, `AlterTopic`, `DeleteTopic`.

use tidemill_types::exchange::Destination;
use tidemill_types::meta::{Change, Rejection, Reply};
use tidemill_types::{
    Cleanup, Epoch, Offset, PartitionId, PartitionRecord, TopicConfig, TopicId, TopicName, TopicRecord,
    Version,
};

use crate::State;
use crate::levels::LISTENERS_LEVEL;
use crate::limits::{MAX_HORIZON_MS, MAX_MESSAGE_BYTES, MAX_PARTITIONS, MAX_PARTITIONS_IN_ALL, MAX_TOPICS};
use crate::reject::{conflict, invalid, not_found};

pub(crate) fn check_config(c: &TopicConfig) -> Result<(), Rejection> {
    if c.cleanup.min_dirty_permille.is_some_and(|v| v > 1_000) {
        return Err(invalid("min_dirty_permille", "0 to 1000"));
    }
    if c.cleanup.delete_horizon_ms.is_some_and(|v| v > MAX_HORIZON_MS) {
        return Err(invalid("delete_horizon_ms", format_args!("at most {MAX_HORIZON_MS}")));
    }
    if !c.replication.is_valid() {
        return Err(invalid("replication", "1 <= ack quorum <= copies <= 7"));
    }
    for (field, ms) in [("retention_ms", c.retention_ms), ("roll_ms", c.roll_ms)] {
        if ms.is_some_and(|v| v <= 0) {
            return Err(invalid(field, "above 0"));
        }
    }
    for (field, bytes) in [("retention_bytes", c.retention_bytes), ("roll_bytes", c.roll_bytes)] {
        if bytes == Some(0) {
            return Err(invalid(field, "above 0"));
        }
    }
    if c.max_message_bytes.is_some_and(|v| !(1..=MAX_MESSAGE_BYTES).contains(&v)) {
        return Err(invalid("max_message_bytes", format_args!("1 to {MAX_MESSAGE_BYTES}")));
    }
    Ok(())
}

impl State {
    fn check_room(&self, more: u32) -> Result<(), Rejection> {
        if self.partitions.len() + more as usize > MAX_PARTITIONS_IN_ALL {
            return Err(conflict(format_args!(
                "a cluster can have at most {MAX_PARTITIONS_IN_ALL} partitions"
            )));
        }
        Ok(())
    }

    pub(crate) fn add_partitions(
        &mut self,
        topic: TopicId,
        indexes: std::ops::Range<u32>,
        out: &mut Vec<Change>,
    ) {
        for index in indexes {
            let partition = PartitionRecord {
                id: PartitionId { topic, index },
                version: Version(1),
                owner: None,
                epoch: Epoch(0),
                assigned: None,
                chain: Vec::new(),
                log_start: Offset(0),
            };
            self.put_partition(partition, out);
        }
    }

    pub(crate) fn create_topic(
        &mut self,
        name: &TopicName,
        partitions: u32,
        config: &TopicConfig,
        out: &mut Vec<Change>,
    ) -> Result<Reply, Rejection> {
        self.new_topic(name, partitions, config, out).map(Reply::Topic)
    }

    pub(crate) fn new_topic(
        &mut self,
        name: &TopicName,
        partitions: u32,
        config: &TopicConfig,
        out: &mut Vec<Change>,
    ) -> Result<TopicRecord, Rejection> {
        if !(1..=MAX_PARTITIONS).contains(&partitions) {
            return Err(invalid("partitions", format_args!("1 to {MAX_PARTITIONS}")));
        }
        check_config(config)?;
        self.check_level(config)?;
        // Older binaries would treat such a topic as an internal one.
        let is_own_letters = tidemill_types::own_letters::is_name(name.as_str());
        let needed = if is_own_letters { tidemill_types::give_up::GIVE_UP_LEVEL } else { LISTENERS_LEVEL };
        let level = self.counters.feature_level;
        if name.as_str().starts_with("__") && !name.is_internal() && level < needed {
            return Err(Rejection::FeatureLevel { needed, level });
        }
        if let Some(there) = self.names.get(name) {
            self.check_no_tombstone(*there)?;
            return Err(Rejection::Exists { what: format!("topic {name}") });
        }
        if self.topics.len() >= MAX_TOPICS {
            return Err(conflict(format_args!("at most {MAX_TOPICS} topics")));
        }
        self.check_room(partitions)?;
        self.check_tenant_partitions(name, partitions)?;
        let topic = TopicRecord {
            id: TopicId(self.counters.next_topic),
            version: Version(1),
            name: name.clone(),
            partitions,
            config: self.config_to_store(None, config),
            created_ms: self.counters.wall_ms,
            deleting: false,
        };
        self.counters.next_topic += 1;
        self.put_topic(topic.clone(), out);
        self.add_partitions(topic.id, 0..partitions, out);
        Ok(topic)
    }

    /// A configuration that somebody has set is no longer unknown. One that keeps the hold was not set by anybody.
    pub(crate) fn config_to_store(&self, topic: Option<TopicId>, config: &TopicConfig) -> TopicConfig {
        let mut config = self.with_mirror_keys(topic, config);
        let stored = topic.and_then(|id| self.topic(id)).map(|old| &old.config);
        self.ignore_given_hold(&mut config.settings, stored.map(|old| &old.settings));
        let stays_unknown = config.is_held() && stored.is_some_and(TopicConfig::is_unknown);
        if self.check_rebuild_level().is_ok() && !stays_unknown {
            config.settings.set(tidemill_types::rebuild::RESTORE_SETTINGS, None);
        }
        config
    }

    /// Older binaries do not know the fields of a cleanup.
    fn check_level(&self, config: &TopicConfig) -> Result<(), Rejection> {
        self.check_settings(&config.settings)?;
        if config.cleanup == Cleanup::default() { Ok(()) } else { self.check_compaction_level() }
    }

    pub(crate) fn check_no_tombstone(&self, topic: TopicId) -> Result<(), Rejection> {
        let tombstone = self.topic_control(topic).and_then(|c| c.tombstone.as_ref());
        let Some(t) = tombstone else { return Ok(()) };
        let name = self.topic(topic).map_or("", |t| t.name.as_str());
        let by = t.former.as_ref().map_or(String::new(), |f| format!(" by {}", f.owner));
        let why = format!("topic {name} was deleted{by} and is not purged yet");
        Err(Rejection::Tombstoned { why })
    }

    pub(crate) fn alter_topic(
        &mut self,
        topic: TopicId,
        version: Option<Version>,
        partitions: Option<u32>,
        config: Option<&TopicConfig>,
        out: &mut Vec<Change>,
    ) -> Result<Reply, Rejection> {
        let old = self.topic(topic).ok_or_else(|| not_found("topic", topic))?.clone();
        if version.is_some_and(|v| v != old.version) {
            return Err(Rejection::VersionMismatch { current: old.version });
        }
        self.check_no_tombstone(topic)?;
        if let (None, Some(config)) = (version, config) {
            self.check_unversioned_topic(&old, config)?;
        }
        self.check_may_grow(&old, partitions, config)?;
        self.changed_topic(&old, partitions, config, out).map(Reply::Topic)
    }

    /// The topic with another count or configuration; nothing is written when it is the same.
    pub(crate) fn changed_topic(
        &mut self,
        old: &TopicRecord,
        partitions: Option<u32>,
        config: Option<&TopicConfig>,
        out: &mut Vec<Change>,
    ) -> Result<TopicRecord, Rejection> {
        let mut new = old.clone();
        if let Some(count) = partitions {
            if count < old.partitions || count > MAX_PARTITIONS {
                return Err(invalid("partitions", format_args!("{} to {MAX_PARTITIONS}", old.partitions)));
            }
            if old.name.is_internal() && count != old.partitions {
                return Err(invalid("partitions", "cannot be changed for an internal topic"));
            }
            self.check_room(count - old.partitions)?;
            self.check_tenant_partitions(&old.name, count - old.partitions)?;
            new.partitions = count;
        }
        if let Some(config) = config {
            check_config(config)?;
            self.check_level(config)?;
            new.config = self.config_to_store(Some(old.id), config);
        }
        if new != *old {
            let growths = self.growths_after(old, &new)?;
            new.version.0 += 1;
            self.put_topic(new.clone(), out);
            self.put_growths(old.id, growths, out);
            self.note_topic_protection(old, &new, out);
            self.add_partitions(old.id, old.partitions..new.partitions, out);
            if !tidemill_types::mirror::refuses_writes(&new.config) {
                self.mirrors.cancel_resync(old.id);
                self.mirrors.reopen_revert(old.id);
            }
        }
        Ok(new)
    }

    /// A topic that somebody claims is deleted by its holder alone; a tombstone goes for good.
    pub(crate) fn delete_topic(&mut self, topic: TopicId, out: &mut Vec<Change>) -> Result<Reply, Rejection> {
        if let Some(holder) = self.topic_control(topic).and_then(|c| c.claim.clone()) {
            let name = self.topic(topic).map_or("", |t| t.name.as_str());
            let why = format!("topic {name} is claimed by {}", holder.owner);
            return Err(Rejection::Claimed { holder: Some(holder), why });
        }
        self.check_may_remove(topic)?;
        self.remove_topic(topic, out).map(|()| Reply::Done)
    }

    /// A tombstone was not protected when it was deleted, and a queue that lists it later must not keep it from being purged.
    pub(crate) fn check_may_remove(&self, topic: TopicId) -> Result<(), Rejection> {
        let live = self.topic(topic).filter(|_| self.check_no_tombstone(topic).is_ok());
        live.map_or(Ok(()), |topic| self.check_topic_unprotected(topic))
    }

    /// The records of all its ledgers go with it: for bookies they are gone for good, which R20(a) asks for.
    pub(crate) fn remove_topic(&mut self, topic: TopicId, out: &mut Vec<Change>) -> Result<(), Rejection> {
        let old = self.topic(topic).ok_or_else(|| not_found("topic", topic))?.clone();
        self.remove_partitions(&old, out);
        self.routing.remove_destination(&Destination::Topic(old.name.clone()), out);
        self.forget_topic(&old, out);
        Ok(())
    }

    pub(crate) fn remove_partitions(&mut self, topic: &TopicRecord, out: &mut Vec<Change>) {
        for index in 0..topic.partitions {
            let id = PartitionId { topic: topic.id, index };
            for ledger in self.ledgers_created_for(id) {
                self.drop_ledger(ledger);
            }
            self.discard_upload(id, None);
            self.partitions.remove(&id);
            self.tenants.sizes.remove(&id);
            out.push(Change::PartitionRemoved(id));
        }
    }

    /// Removes the records of a topic whose partitions are gone.
    pub(crate) fn forget_topic(&mut self, topic: &TopicRecord, out: &mut Vec<Change>) {
        self.names.remove(&topic.name);
        self.topics.remove(&topic.id);
        self.controls.remove(&topic.id);
        self.mirrors.remove_topic(topic.id);
        out.push(Change::TopicRemoved(topic.id));
    }
}
