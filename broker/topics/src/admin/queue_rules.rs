//! Refuses the changes to a topic that would lose or reorder the messages of its queues.

use std::sync::Arc;

use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe},
    error::RequestError,
    metadata::is_read_only,
    topic_config::retention_ms,
    topic_settings::{DEDUP_WINDOW, DELETE_ON_ACK},
};
use tidemill_queue::{Options, keys};
use tidemill_types::{GroupMode, GroupRecord, Subcode, TopicConfig, TopicName, TopicRecord};

use super::Admin;

fn deletes_on_ack(config: &TopicConfig) -> bool {
    config.settings.parse(DELETE_ON_ACK) == Some(true)
}

/// The size at which a topic's records are deleted, if there is one.
fn retention_bytes(config: &TopicConfig) -> Option<u64> {
    let refuses = tidemill_partition_log::refusing_size(config).is_some();
    config.retention_bytes.filter(|_| config.cleanup.policy.deletes() && !refuses)
}

fn is_lowered(old: Option<u64>, new: Option<u64>) -> bool {
    new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX)
}

/// Names a queue only to those who may see it.
fn label(ctx: &RequestContext, queue: &GroupRecord) -> String {
    match may_describe(ctx, Resource::Group(queue.name.as_str())) {
        true => format!("queue {}", queue.name),
        false => "a queue".to_owned(),
    }
}

fn refuse(field: &str, why: &str, allowed: &str) -> Result<(), RequestError> {
    Err(RequestError::invalid_because(field, why, allowed))
}

impl Admin {
    /// Checks that the topic `name`, which is `old` or does not exist, may get these partitions and this configuration.
    pub async fn check_queues(
        &self,
        ctx: &RequestContext,
        name: &TopicName,
        old: Option<&TopicRecord>,
        (partitions, config): (u32, &TopicConfig),
    ) -> Result<(), RequestError> {
        let broker = self.node.config();
        let compacts =
            config.cleanup.policy.compacts() && old.is_none_or(|old| !old.config.cleanup.policy.compacts());
        let grows = old.is_some_and(|old| partitions > old.partitions);
        if grows && old.is_some_and(|old| tidemill_broker_base::metadata::streams::is_stream(&old.config)) {
            return refuse(
                "partitions",
                &format!("topic {name} is a stream, which has one sequence of offsets"),
                "1",
            );
        }
        // The default retention waits for the queues.
        let time_ms = config.retention_ms.and_then(|_| retention_ms(config, broker));
        let stops_waiting = time_ms.is_some() && old.is_some_and(|old| old.config.retention_ms.is_none());
        let less_time = old.is_some_and(|old| is_lowered(retention_ms(&old.config, broker), time_ms));
        let less_size =
            old.is_some_and(|old| is_lowered(retention_bytes(&old.config), retention_bytes(config)));
        if !(compacts || grows || less_time || stops_waiting || less_size) {
            return Ok(());
        }
        self.metadata.refresh_metadata(ctx).await?;
        if compacts {
            self.check_compaction(ctx, name)?;
        }
        let Some(readers) = self.metadata.readers(name.as_str()) else { return Ok(()) };
        for (record, options) in readers.queues() {
            let queue = label(ctx, record);
            if grows && record.config.mode == GroupMode::FifoQueue {
                let why = format!(
                    "{queue} reads topic {name} and is FIFO, so more partitions would break the order of its keys"
                );
                return refuse("partitions", &why, "the current number; create a new queue for more");
            }
            let has_window = options.dedup_window_ms.is_some() || config.settings.get(DEDUP_WINDOW).is_some();
            if grows && (has_window || options.dedup_content) {
                let why = format!(
                    "{queue} deduplicates in each partition of topic {name}, so more partitions would let duplicates in"
                );
                return refuse(
                    "partitions",
                    &why,
                    "the current number, unless deduplication is turned off first",
                );
            }
            if (less_time || less_size) && deletes_on_ack(config) {
                let field = if less_time { "config.retention.ms" } else { "config.retention.bytes" };
                let why =
                    format!("a lower retention of topic {name} would delete messages that wait in {queue}");
                let allowed = format!(
                    "the current retention or more; purge the queue to free space, or also set {DELETE_ON_ACK}=false"
                );
                return refuse(field, &why, &allowed);
            }
            if (less_time || stops_waiting) && time_ms.is_some_and(|ms| ms <= options.delay_ms) {
                let why =
                    format!("topic {name} would delete the messages of {queue} before their delay ends");
                return refuse("config.retention.ms", &why, &format!("more than {}", options.delay_ms));
            }
        }
        Ok(())
    }

    fn check_compaction(&self, ctx: &RequestContext, name: &TopicName) -> Result<(), RequestError> {
        let is_endangered = |queue: &GroupRecord| {
            let options = Options::stored(&queue.config.settings);
            let is_own = options.topics.is_empty() && queue.name.as_str() == name.as_str();
            let uses = is_own || options.topics.iter().chain(&options.dead_letter_topic).any(|t| t == name);
            queue.config.mode != GroupMode::Stream
                && uses
                && !options.allow_compacted
                && !is_read_only(queue, name.as_str())
        };
        let found = self.metadata.mirror().table().groups().find(|queue| is_endangered(queue)).cloned();
        let Some(queue) = found else { return Ok(()) };
        let why = format!(
            "{} uses topic {name}, and compaction would delete waiting messages that share a key",
            label(ctx, &queue)
        );
        let allowed = format!("delete, unless the queue has {}=true", keys::ALLOW_COMPACTED);
        refuse("config.cleanup.policy", &why, &allowed)
    }

    /// The queue whose own topic this is, according to the mirror.
    pub fn queue_owning(&self, name: &str) -> Option<Arc<GroupRecord>> {
        let id = self.metadata.topic_id_of(name)?;
        let is_consumed = {
            let table = self.metadata.mirror().table();
            !table.is_tombstone(id) && deletes_on_ack(&table.topic(id)?.config)
        };
        let readers = self.metadata.readers(name).filter(|_| is_consumed)?;
        readers.queues().find(|(_, options)| options.topics.is_empty()).map(|(queue, _)| queue.clone())
    }

    /// Refuses to delete a queue's own topic. The caller has refreshed the metadata.
    pub(crate) fn check_not_own_topic(
        &self,
        ctx: &RequestContext,
        name: &str,
        is_claimed: bool,
    ) -> Result<(), RequestError> {
        let Some(queue) = self.queue_owning(name) else { return Ok(()) };
        let why = format!("topic {name} holds the messages of {}", label(ctx, &queue));
        let remedy = if is_claimed {
            "delete the queue first (its ConsumerGroup, with deletionPolicy: Delete), or keep the topic with deletionPolicy: Retain"
        } else {
            "`tidemill queue delete` deletes both"
        };
        refuse("topic", &why, &format!("a topic that is not a queue's own; {remedy}"))
            .map_err(|e| e.with_subcode(Subcode::TOPIC_OF_QUEUE))
    }
}
