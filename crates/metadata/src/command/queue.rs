//! `Queues`, and the end of temporary queues.
//!
//! A temporary queue's record is stored among those of groups, so that a name belongs to only one of them. The commands and
//! queries of groups do not see it.

use tidemill_types::meta::{Change, QueueChange, Rejection, Reply};
use tidemill_types::{
    GroupConfig, GroupMode, GroupName, GroupRecord, SessionId, Settings, TopicConfig, TopicId, TopicName,
    Version, own_letters,
};

use crate::State;
use crate::levels::QUEUE_CHANGES_LEVEL;
use crate::reject::{conflict, invalid, not_found};

impl State {
    pub(crate) fn change_queues(
        &mut self,
        session: SessionId,
        changes: &[QueueChange],
        out: &mut Vec<Change>,
    ) -> Result<Reply, Rejection> {
        let level = self.counters.feature_level;
        if level < QUEUE_CHANGES_LEVEL {
            return Err(Rejection::FeatureLevel { needed: QUEUE_CHANGES_LEVEL, level });
        }
        let mut results = Vec::with_capacity(changes.len());
        for change in changes {
            results.push(match change {
                QueueChange::Create { name, config, topic } => {
                    self.create_queue(session, name, config, topic.as_ref(), out)
                }
                QueueChange::Delete { name, id, topic, version, .. } => {
                    self.delete_queue(session, name, (*id, *version), *topic, out)
                }
                QueueChange::Configure { name, id, version, settings } => {
                    self.configure_queue(session, name, (*id, *version), settings, out)
                }
            });
        }
        Ok(Reply::Queues { revision: self.revision(), results })
    }

    fn create_queue(
        &mut self,
        session: SessionId,
        name: &GroupName,
        config: &GroupConfig,
        topic: Option<&(u32, TopicConfig)>,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        if config.mode == GroupMode::Stream {
            return Err(invalid("mode", "the mode of a queue"));
        }
        if config.host_session().is_some_and(|host| host != session || topic.is_some()) {
            return Err(invalid("config", "a temporary queue has the sender's session and no topic"));
        }
        if self.groups.contains(name) {
            return Err(Rejection::Exists { what: format!("group {name}") });
        }
        self.check_group(name, config)?;
        // The queue may have been deleted since its broker asked, and nothing would then remove its dead letters.
        if let Some(owner) = config.settings.get(own_letters::OWNER_KEY)
            && !GroupName::new(owner).is_ok_and(|owner| self.groups.contains(&owner))
        {
            return Err(not_found("queue", owner));
        }
        if let Some((partitions, topic_config)) = topic {
            let topic_name = TopicName::new(name.as_str()).ok().filter(|name| !name.is_internal());
            let topic_name = topic_name.ok_or_else(|| invalid("name", "the name of a user topic"))?;
            self.new_topic(&topic_name, *partitions, topic_config, out)?;
        }
        self.put_group(name, config, out);
        Ok(())
    }

    fn find_queue(
        &self,
        name: &GroupName,
        id: u64,
        version: Option<Version>,
    ) -> Result<&GroupRecord, Rejection> {
        let found = self.group(name).filter(|g| g.config.mode != GroupMode::Stream && g.queue_id() == id);
        let queue = found.ok_or_else(|| not_found("queue", name))?;
        if version.is_some_and(|version| version != queue.version) {
            return Err(Rejection::VersionMismatch { current: queue.version });
        }
        Ok(queue)
    }

    fn configure_queue(
        &mut self,
        session: SessionId,
        name: &GroupName,
        (id, version): (u64, Version),
        settings: &Settings,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        let queue = self.find_queue(name, id, Some(version))?;
        let config = GroupConfig { settings: settings.clone(), ..queue.config.clone() };
        // The broker that holds a temporary queue records the effect of its policies.
        let hosts = [queue.config.host_session(), config.host_session()];
        let is_held = hosts == [Some(session); 2] && self.check_policies_level().is_ok();
        if hosts != [None; 2] && !is_held {
            return Err(invalid("name", "the name of a stored queue"));
        }
        self.check_group(name, &config)?;
        self.check_bound_topic(name, &config)?;
        self.put_group(name, &config, out);
        Ok(())
    }

    fn delete_queue(
        &mut self,
        session: SessionId,
        name: &GroupName,
        (id, version): (u64, Option<Version>),
        topic: Option<TopicId>,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        let queue = self.find_queue(name, id, version)?;
        if queue.config.host_session().is_some_and(|host| host != session) {
            return Err(conflict(format_args!("another broker holds the temporary queue {name}")));
        }
        let is_free = |id: &TopicId| {
            self.topic(*id).is_some() && self.topic_control(*id).is_none_or(|control| control.claim.is_none())
        };
        self.check_queue_unprotected(queue)?;
        if let Some(topic) = topic.filter(is_free) {
            self.check_may_remove(topic)?;
            self.remove_topic(topic, out)?;
        }
        self.drop_group(name, out);
        Ok(())
    }

    /// Removes the records of the temporary queues of a session, or of all sessions. It visits every group, which is cheaper
    /// than an index, because sessions rarely end.
    pub(crate) fn drop_temporary_queues(&mut self, session: Option<SessionId>, out: &mut Vec<Change>) {
        let is_ended = |host: SessionId| session.is_none_or(|ended| ended == host);
        let ended = self.groups().filter(|group| group.config.host_session().is_some_and(is_ended));
        let names: Vec<GroupName> = ended.map(|group| group.name.clone()).collect();
        for name in &names {
            self.drop_group(name, out);
        }
    }
}
