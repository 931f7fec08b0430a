//! What a queue needs to know about its topics: where it writes, what deletes their records, and their deduplication windows.

use tidemill_broker_base::{
    error::RequestError,
    metadata::Topic,
    topic_settings::{DEDUP_WINDOW, DELETE_ON_ACK},
};
use tidemill_types::{ErrorCode, TopicId};

use super::{Catalog, definition::Definition};

/// The deduplication window of a FIFO queue unless one is configured: that of SQS.
pub const FIFO_WINDOW_MS: u64 = 300_000;

impl Catalog {
    /// Whether the queue's topic is deleted with it, unless a resource manages that.
    pub(crate) fn has_own_topic(&self, queue: &Definition) -> bool {
        queue.options.topics.is_empty()
            && queue.topics.first().is_some_and(|topic| self.deletes_on_ack(topic.id))
            && self.queues_of_topic(queue.name().as_str()).iter().eq([queue.name()])
    }

    /// The topic that a binding or a redrive writes to. It fails for a temporary queue.
    pub(crate) fn first_topic(&self, queue: &Definition) -> Result<Topic, RequestError> {
        if queue.is_temporary() {
            let why = format!("queue {} is temporary, and has no topic", queue.name());
            return Err(RequestError::new(ErrorCode::Unsupported, why));
        }
        self.append_topic(queue)
    }

    pub(crate) fn topic_window(&self, topic: &Topic) -> Option<u64> {
        self.metadata.mirror().table().topic(topic.id)?.config.settings.parse(DEDUP_WINDOW)
    }

    pub(crate) fn queue_window(
        &self,
        topic: &Topic,
        fifo: bool,
        options: &tidemill_queue::Options,
    ) -> Option<u64> {
        let implied = (fifo || options.dedup_content).then_some(FIFO_WINDOW_MS);
        options.dedup_window_ms.or_else(|| self.topic_window(topic)).or(implied)
    }

    /// The longest deduplication window of a topic and its queues.
    pub(crate) fn longest_window(&self, topic: &Topic) -> Option<u64> {
        let queues =
            self.queues_of_topic(&topic.name).into_iter().filter_map(|name| self.definition(&name).ok());
        let windows = queues.filter_map(|queue| self.queue_window(topic, queue.is_fifo(), &queue.options));
        windows.chain(self.topic_window(topic)).max()
    }

    pub(crate) fn deletes_on_ack(&self, topic: TopicId) -> bool {
        self.metadata
            .mirror()
            .table()
            .topic(topic)
            .is_some_and(|t| t.config.settings.parse(DELETE_ON_ACK) == Some(true))
    }
}
