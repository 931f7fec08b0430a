//! Stores the brokers' default retention in the protected topics that have none of their own, so that lowering it empties nothing.
//! A protected queue stores one for the topics that it protects.
//!
//! A change of a topic or queue stores its floor too. This task covers those from an earlier release, and a default that was raised.

use std::{sync::Arc, time::Duration};

use tidemill_types::{ErrorCode, GroupConfig, TopicRecord, meta::Command, protection::RETENTION_FLOOR_KEY};

use super::Metadata;
use crate::{access::RequestContext, deadline::Deadline, error::RequestError};

/// A round visits every topic, and busy metadata changes all the time.
const PAUSE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);
/// The setting of a protected queue with the longest default retention that it has seen, in ms.
const QUEUE_FLOOR_KEY: &str = "internal.retention.floor.ms";

/// The least default retention of the topics that a queue protects, in ms.
pub fn queue_floor_ms(config: &GroupConfig) -> Option<u64> {
    config.settings.parse(QUEUE_FLOOR_KEY).filter(|_| config.is_protected())
}

/// Raises the floor of a protected queue to `default_ms`, and removes that of any other.
pub fn set_queue_floor(config: &mut GroupConfig, default_ms: u64) {
    let floor_ms = config.is_protected().then(|| queue_floor_ms(config).unwrap_or(0).max(default_ms));
    config.settings.set(QUEUE_FLOOR_KEY, floor_ms.map(|ms| ms.to_string()));
}

/// Stores the missing retentions whenever the metadata changes, until the broker stops.
pub async fn run(metadata: Arc<Metadata>) {
    let task = metadata.node.background().task("retention floors");
    let task = task.on_change(metadata.mirror().changed()).min_pause(PAUSE);
    task.run_with(&*metadata, |metadata| Box::pin(round(metadata))).await;
}

fn needs_floor(topic: &TopicRecord, default_ms: u64) -> bool {
    let config = &topic.config;
    config.retention_ms.is_none()
        && config.is_protected()
        && config.settings.parse::<u64>(RETENTION_FLOOR_KEY).is_none_or(|floor_ms| floor_ms < default_ms)
}

async fn round(metadata: &Metadata) -> Result<(), RequestError> {
    if metadata.client().session().is_none() {
        return Ok(());
    }
    let default_ms = metadata.node.config().retention_ms;
    let topics: Vec<Arc<TopicRecord>> = {
        let table = metadata.mirror().table();
        let is_live = |topic: &TopicRecord| !topic.deleting && !table.is_tombstone(topic.id);
        table.topics().filter(|topic| needs_floor(topic, default_ms) && is_live(topic)).cloned().collect()
    };
    for topic in topics {
        let mut config = topic.config.clone();
        config.set_retention_floor(default_ms);
        let (version, config) = (Some(topic.version), Some(config));
        let command = Command::AlterTopic { topic: topic.id, version, partitions: None, config };
        store(metadata, &format!("topic {}", topic.name), command).await?;
    }
    let is_low = |config: &GroupConfig| config.is_protected() && queue_floor_ms(config) < Some(default_ms);
    let queues: Vec<_> =
        metadata.mirror().table().groups().filter(|queue| is_low(&queue.config)).cloned().collect();
    for queue in queues {
        let mut config = queue.config.clone();
        set_queue_floor(&mut config, default_ms);
        let command =
            Command::ConfigureGroup { name: queue.name.clone(), version: Some(queue.version), config };
        store(metadata, &format!("queue {}", queue.name), command).await?;
    }
    Ok(())
}

async fn store(metadata: &Metadata, object: &str, command: Command) -> Result<(), RequestError> {
    let ctx = RequestContext::system(Deadline::within(TIMEOUT));
    match metadata.propose(&ctx, &format!("store the retention floor of {object}"), command).await {
        // Another broker was faster, or the object has changed. Either starts another round.
        Err(error) if matches!(error.code(), ErrorCode::Conflict | ErrorCode::UnknownTopic) => Ok(()),
        stored => stored.map(drop),
    }
}
