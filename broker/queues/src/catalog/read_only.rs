//! Keeps a user who may only read a topic from affecting it through a queue.
//!
//! The queues of a topic decide when it deletes acknowledged records, whether it is deleted with its own queue, and which changes
//! and messages it refuses. A queue gets that say only from a user who manages the topic. Otherwise it is read-only on the topic.

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, permits},
    error::RequestError,
    metadata::is_read_only,
    topic_settings::DELETE_ON_ACK,
};
use tidemill_queue::{Options, keys};
use tidemill_types::{GroupConfig, GroupMode, GroupName, GroupRecord};

use super::{Catalog, definition::topic_names};

/// The topics that a group with this configuration reads as a queue.
fn topics(name: &GroupName, config: &GroupConfig) -> Vec<String> {
    if config.mode == GroupMode::Stream {
        return Vec::new();
    }
    let options = Options::stored(&config.settings);
    topic_names(name, &options).map(str::to_owned).collect()
}

/// The topics that `config` adds to the queue, and that the caller does not manage.
fn added_by_reader(
    ctx: &RequestContext,
    name: &GroupName,
    old: Option<&GroupRecord>,
    config: &GroupConfig,
) -> Vec<String> {
    let (before, mut added) =
        (old.map(|old| topics(name, &old.config)).unwrap_or_default(), topics(name, config));
    added
        .retain(|topic| !before.contains(topic) && !permits(ctx, Permission::Manage, Resource::Topic(topic)));
    added
}

impl Catalog {
    /// Checks `manage` on each topic that `config` adds and that deletes on acknowledgement. Such a topic would not keep the
    /// messages of a read-only queue.
    pub(crate) fn authorize_deleting_topics(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        old: Option<&GroupRecord>,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        for topic in added_by_reader(ctx, name, old, config) {
            if self.metadata.topic_id_of(&topic).is_some_and(|id| self.deletes_on_ack(id)) {
                authorize(ctx, Permission::Manage, Resource::Topic(&topic)).map_err(|e| {
                    let why = format!(
                        "topic {topic} has {DELETE_ON_ACK}=true, so a queue on it deletes its records"
                    );
                    RequestError::new(e.code(), format!("{why}, and {e}"))
                })?;
            }
        }
        Ok(())
    }

    /// Records in `config` on which of its topics the queue is read-only. That lasts for as long as it reads them, because a
    /// topic can begin to delete on acknowledgement, or be created again.
    pub(crate) fn mark_read_only(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        old: Option<&GroupRecord>,
        config: &mut GroupConfig,
    ) {
        let added = added_by_reader(ctx, name, old, config);
        let mut marked = topics(name, config);
        marked.retain(|topic| added.contains(topic) || old.is_some_and(|old| is_read_only(old, topic)));
        config.settings.set(keys::READ_ONLY_TOPICS, (!marked.is_empty()).then(|| marked.join(",")));
    }
}
