//! Where the messages of a queue are.
//!
//! Requests use the same code for both kinds of storage. What differs is in three files: this one, `sends/storage.rs` for
//! appending, and `bodies/storage.rs` for bodies and extents.

use std::sync::Arc;

use tidemill_broker_base::{error::RequestError, metadata::Topic};
use tidemill_types::{GroupName, PartitionId};

use super::{
    Catalog,
    definition::{Definition, topic_names},
};
use crate::hosted::table::Hosted;

#[derive(Clone)]
pub(crate) enum Storage {
    /// In the partitions of the queue's topics, from which feeds read them into its index.
    Log,
    /// In the memory of one broker, which indexes each message as it appends it. Only that broker has the [`Hosted`].
    Memory(Option<Arc<Hosted>>),
}

impl Storage {
    /// Set on the broker that has the messages in its memory.
    pub(crate) fn hosted(&self) -> Option<&Arc<Hosted>> {
        match self {
            Self::Log => None,
            Self::Memory(hosted) => hosted.as_ref(),
        }
    }
}

impl Definition {
    /// The topics that are in the metadata. Only they have feeds, transactions and retention.
    pub(crate) fn log_topics(&self) -> &[Topic] {
        match self.storage {
            Storage::Log => &self.topics,
            Storage::Memory(_) => &[],
        }
    }

    pub(crate) fn log_partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.log_topics().iter().flat_map(Topic::partitions)
    }
}

impl Catalog {
    /// The topic that new messages of the queue go to, or its stand-in.
    pub(crate) fn append_topic(&self, queue: &Definition) -> Result<Topic, RequestError> {
        match (&queue.storage, queue.topics.first()) {
            (Storage::Memory(_), Some(stand_in)) => Ok(stand_in.clone()),
            _ => self.metadata.topic(topic_names(queue.name(), &queue.options).next().unwrap_or_default()),
        }
    }

    /// The queues that get what is appended to `topic`, which is a topic or the [`Self::append_topic`] of `queue`.
    pub(crate) fn recipients(&self, queue: Option<&Definition>, topic: &Topic) -> Vec<GroupName> {
        match queue {
            Some(queue @ Definition { storage: Storage::Memory(_), .. }) => vec![queue.name().clone()],
            _ => self.metadata.all_readers(&self.metadata.mirror().table(), &topic.name),
        }
    }

    /// Whether everything that was appended to such a topic has been deleted.
    pub(crate) fn is_deleted(&self, queue: Option<&Definition>, topic: &Topic) -> bool {
        match queue {
            Some(queue @ Definition { storage: Storage::Memory(_), .. }) => {
                !self.definition(queue.name()).is_ok_and(|now| now.options.id == queue.options.id)
            }
            _ => self.metadata.live_topic_name(topic.id).is_none(),
        }
    }

    /// Whether a queue that this broker coordinates, or one of its topics, has been changed or deleted since it was read.
    pub(crate) fn is_replaced(&self, queue: &Definition) -> bool {
        if let Some(hosted) = queue.storage.hosted() {
            return hosted.messages.lock().is_closed();
        }
        let table = self.metadata.mirror().table();
        let same =
            |t: &Topic| table.topic(t.id).is_some_and(|now| !now.deleting && now.partitions == t.count.get());
        !(table.group(queue.name()).is_some_and(|now| Arc::ptr_eq(now, &queue.record))
            && queue.topics.iter().all(same))
    }
}
