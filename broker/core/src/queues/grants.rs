//! The grants on topics that a queue needs. The broker reads and moves messages as itself, so whoever connects a queue to a
//! topic, or takes messages from it, is checked against that topic.

use tidemill_queue::keys;
use tidemill_types::{GroupConfig, GroupMode, GroupName};

use super::definition::{Definition, topic_names};
use crate::{
    access::{Permission, RequestContext, Resource, authorize, authorize_or_manage},
    api::ShareConfig,
    error::RequestError,
};

/// Checks `read` on every topic of the queue.
pub(super) fn authorize_reader(ctx: &RequestContext, queue: &Definition) -> Result<(), RequestError> {
    topic_names(queue.name(), &queue.options)
        .try_for_each(|topic| authorize(ctx, Permission::Read, Resource::Topic(topic)))
}

/// Checks `read` on the topics that `config` lists, or `read` or `manage` on a queue's own topic.
pub(super) fn authorize_sources(
    ctx: &RequestContext,
    name: &GroupName,
    config: &GroupConfig,
) -> Result<(), RequestError> {
    // A consumer group's `share.` settings count too: they apply once it becomes a share group.
    let settings = ShareConfig::of(config).settings;
    let listed = settings.get(keys::TOPICS).unwrap_or_default().split(',').map(str::trim);
    let mut listed = listed.filter(|topic| !topic.is_empty()).peekable();
    if listed.peek().is_none() && config.mode != GroupMode::Stream {
        return authorize_or_manage(ctx, Permission::Read, Resource::Topic(name.as_str()));
    }
    listed.try_for_each(|topic| authorize(ctx, Permission::Read, Resource::Topic(topic)))
}

/// [`authorize_sources`], and `write` or `manage` on the dead-letter topic if it or the queue's topics change.
pub(super) fn authorize_config(
    ctx: &RequestContext,
    name: &GroupName,
    old: Option<&GroupConfig>,
    new: &GroupConfig,
) -> Result<(), RequestError> {
    authorize_sources(ctx, name, new)?;
    let (old, new) = (old.map(|old| ShareConfig::of(old).settings), ShareConfig::of(new).settings);
    let is_kept = |key| old.as_ref().is_some_and(|old| old.get(key) == new.get(key));
    match new.get(keys::DEAD_LETTER_TOPIC) {
        Some(dead) if !(is_kept(keys::DEAD_LETTER_TOPIC) && is_kept(keys::TOPICS)) => {
            authorize_or_manage(ctx, Permission::Write, Resource::Topic(dead))
        }
        _ => Ok(()),
    }
}
