//! Replicates the topics of a cluster that began with a single bookie, once it has more.
//!
//! Offsets, transactions, queues and the topics that no manifest manages would otherwise depend on one disk for ever.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tidemill_types::{BookieState, MemberRole, Replication, TopicRecord, meta::Command};

use super::Metadata;
use crate::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    topic_config::{self, WANTED_REPLICATION},
};

const PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns at once unless a topic has a single replica that nobody chose, although this broker's `max-copies` allows more.
pub async fn run(metadata: Arc<Metadata>) {
    if wanted(&metadata).copies == 1 || unreplicated(&metadata).is_empty() {
        return;
    }
    let task = metadata.node.background().task("replication after growth");
    let task = task.on_change(metadata.mirror().changed()).min_pause(PAUSE);
    task.run_with(&*metadata, |metadata| Box::pin(round(metadata))).await;
}

fn wanted(metadata: &Metadata) -> Replication {
    metadata.node.config().clamp(Replication::default())
}

fn unreplicated(metadata: &Metadata) -> Vec<Arc<TopicRecord>> {
    let table = metadata.mirror().table();
    table
        .topics()
        .filter(|topic| {
            let is_lowered = topic.config.settings.get(WANTED_REPLICATION).is_some();
            !topic.deleting
                && (is_lowered || (topic.name.is_internal() && topic.config.replication.copies == 1))
        })
        .cloned()
        .collect()
}

fn writable_bookies(metadata: &Metadata) -> usize {
    let table = metadata.mirror().table();
    table
        .members()
        .filter(|m| m.role == MemberRole::Bookie && m.session.is_some() && m.state == BookieState::Rw)
        .count()
}

async fn round(metadata: &Metadata) -> Result<(), RequestError> {
    let replication = wanted(metadata);
    if metadata.client().session().is_none()
        || writable_bookies(metadata) < usize::from(replication.ack_quorum)
    {
        return Ok(());
    }
    let ctx = RequestContext::system(Deadline::within(TIMEOUT));
    for topic in unreplicated(metadata) {
        let mut config = topic_config::apply(topic.config.clone(), &HashMap::new(), metadata.node.config())?;
        if topic.name.is_internal() && config.replication.copies == 1 {
            config.replication = replication;
        }
        let config = Some(config);
        let command =
            Command::AlterTopic { topic: topic.id, version: Some(topic.version), partitions: None, config };
        metadata.propose(&ctx, &format!("replicate topic {}", topic.name), command).await?;
    }
    Ok(())
}
