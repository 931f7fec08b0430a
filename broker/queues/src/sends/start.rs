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
use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_types::{GroupName, GroupRecord, StartAt, TopicId};

use super::Sends;
use crate::{
    calls::requests::Describe,
    catalog::{
        definition::Definition,
        start::{has_trimmed_topics, is_relative},
    },
};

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

impl Sends {
    /// Returns once the queue is certain to read every record that is stored from now on.
    pub(crate) async fn fix_start(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Result<(), RequestError> {
        let started = &self.started;
        let can_move = is_relative(queue.record.config.start_at) || has_trimmed_topics(queue);
        if !can_move || queue.topics.is_empty() || started.contains(queue) {
            return Ok(());
        }
        Box::pin(self.calls.call_queue(ctx, queue.name(), Describe)).await?;
        let topics = queue.topics.iter().map(|topic| topic.id).collect();
        started.0.lock().insert(queue.name().clone(), (Arc::downgrade(&queue.record), topics));
        Ok(())
    }

    /// [`Self::fix_start`] for a queue that has just been declared with `start_at`.
    pub(crate) async fn fix_declared_start(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        start_at: Option<StartAt>,
    ) -> Result<(), RequestError> {
        if !is_relative(start_at) {
            return Ok(());
        }
        self.metadata.refresh_metadata(ctx).await?;
        self.fix_start(ctx, &self.catalog.definition(name)?).await
    }
}
