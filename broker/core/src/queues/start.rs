//! Fixes where a queue starts in its topics.
//!
//! The coordinator resolves `latest` when it opens a topic, and skips everything that was stored before. So it must have opened
//! the topic before a request that declares the queue, or sends to it, succeeds. The same holds for `earliest` in a topic that
//! has lost records before, because the queue must count only those that are deleted later. No such request comes before a
//! record that is produced to a topic which was created later, so the queue reads that topic from offset 0.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tidemill_queue::{Options, keys};
use tidemill_types::{GroupConfig, GroupName, GroupRecord, Offset, StartAt, TopicId};

use super::{
    Queues,
    definition::{Definition, topic_names},
    requests::Describe,
};
use crate::{access::RequestContext, error::RequestError};

/// A queue's record, and its topics that are open.
type Opened = (Weak<GroupRecord>, Vec<TopicId>);

/// The queues whose start this broker knows to be fixed.
#[derive(Default)]
pub(super) struct Started(Mutex<BTreeMap<GroupName, Opened>>);

impl Started {
    /// Forgets the queues that were changed or deleted.
    pub(super) fn sweep(&self) {
        self.0.lock().retain(|_, (record, _)| record.strong_count() > 0);
    }

    fn contains(&self, queue: &Definition) -> bool {
        self.0.lock().get(queue.name()).is_some_and(|(record, topics)| {
            record.as_ptr() == Arc::as_ptr(&queue.record)
                && queue.topics.iter().all(|t| topics.contains(&t.id))
        })
    }
}

/// Whether the start depends on when a topic is opened. A time in the future resolves to the end, as `latest` does.
pub(super) fn is_relative(start_at: Option<StartAt>) -> bool {
    matches!(start_at, Some(StartAt::Latest | StartAt::Timestamp(_)))
}

/// Whether every topic still began at offset 0 when the queue got it. That is not known of a queue without an ID.
pub(super) fn has_whole_topics(queue: &Definition) -> bool {
    queue.options.id != 0 && !has_trimmed_topics(queue)
}

/// Whether the topic was created after the queue listed it, so that none of its records is older than the queue's start.
pub(super) fn is_created_later(queue: &Definition, topic: TopicId) -> bool {
    let newest: Option<u64> = queue.record.config.settings.parse(keys::NEWEST_TOPIC);
    newest.is_some_and(|newest| topic.0 > newest)
}

fn has_trimmed_topics(queue: &Definition) -> bool {
    queue.record.config.settings.get(keys::TRIMMED_TOPICS).is_some()
}

impl Queues {
    /// Notes in `config` whether it adds a topic that has lost its first records.
    pub(super) fn mark_trimmed(&self, name: &GroupName, old: Option<&Options>, config: &mut GroupConfig) {
        let new = Options::stored(&config.settings);
        let is_added = |topic: &str| old.is_none_or(|old| topic_names(name, old).all(|known| known != topic));
        let is_trimmed = |topic: &str| {
            let Ok(topic) = self.metadata.any_topic(topic) else { return false };
            let table = self.metadata.mirror().table();
            topic.partitions().any(|id| table.partition(id).is_some_and(|p| p.log_start > Offset(0)))
        };
        if new.id != 0 && topic_names(name, &new).any(|topic| is_added(topic) && is_trimmed(topic)) {
            config.settings.set(keys::TRIMMED_TOPICS, Some(true.to_string()));
        }
    }

    /// Notes in `config` which of its topics exist, if its start depends on when they are opened.
    pub(super) fn mark_newest(&self, name: &GroupName, old: Option<&Options>, config: &mut GroupConfig) {
        let new = Options::stored(&config.settings);
        if new.id == 0 || !is_relative(config.start_at) {
            config.settings.set(keys::NEWEST_TOPIC, None);
            return;
        }
        let is_marked = config.settings.get(keys::NEWEST_TOPIC).is_some();
        if is_marked && old.is_some_and(|old| old.topics == new.topics) {
            return;
        }
        let existing = topic_names(name, &new).filter_map(|topic| self.metadata.any_topic(topic).ok());
        let newest = existing.map(|topic| topic.id.0).max().unwrap_or(0);
        config.settings.set(keys::NEWEST_TOPIC, Some(newest.to_string()));
    }

    /// Returns once the queue is certain to read every record that is stored from now on.
    pub(super) async fn fix_start(
        self: &Arc<Self>,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Result<(), RequestError> {
        let started = &self.started;
        let can_move = is_relative(queue.record.config.start_at) || has_trimmed_topics(queue);
        if !can_move || queue.topics.is_empty() || started.contains(queue) {
            return Ok(());
        }
        Box::pin(self.call_queue(ctx, queue.name(), Describe)).await?;
        let topics = queue.topics.iter().map(|topic| topic.id).collect();
        started.0.lock().insert(queue.name().clone(), (Arc::downgrade(&queue.record), topics));
        Ok(())
    }

    /// [`Self::fix_start`] for a queue that has just been declared with `start_at`.
    pub(super) async fn fix_declared_start(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        start_at: Option<StartAt>,
    ) -> Result<(), RequestError> {
        if !is_relative(start_at) {
            return Ok(());
        }
        self.metadata.refresh_metadata(ctx).await?;
        self.fix_start(ctx, &self.definition(name)?).await
    }
}
