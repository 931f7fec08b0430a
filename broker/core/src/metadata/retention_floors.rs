//! Stores the brokers' default retention in the protected topics that have none of their own, so that lowering it empties nothing.
//!
//! A change of a topic stores its floor too. This task covers the topics from an earlier release, and a default that was raised.

use std::{sync::Arc, time::Duration};

use tidemill_types::{ErrorCode, TopicRecord, meta::Command, protection::RETENTION_FLOOR_KEY};

use super::Metadata;
use crate::{access::RequestContext, deadline::Deadline, error::RequestError};

/// A round visits every topic, and busy metadata changes all the time.
const PAUSE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(metadata: Arc<Metadata>) {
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
        let ctx = RequestContext::system(Deadline::within(TIMEOUT));
        match metadata
            .propose(&ctx, &format!("store the retention floor of topic {}", topic.name), command)
            .await
        {
            // Another broker was faster, or the topic has changed. Either starts another round.
            Err(error) if matches!(error.code(), ErrorCode::Conflict | ErrorCode::UnknownTopic) => {}
            stored => stored.map(drop)?,
        }
    }
    Ok(())
}
