//! A topic's partitions and their offsets.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_client::{At, Client, ErrorCode, OffsetQuery, TopicPartition};

use crate::error::CliError;

/// All partitions of a topic.
pub fn partitions<'a>(
    client: &'a Client,
    topic: &'a str,
) -> BoxFuture<'a, Result<Vec<TopicPartition>, CliError>> {
    Box::pin(async move {
        let count = client.partitions(topic).await?;
        let topic: Arc<str> = topic.into();
        Ok((0..count).map(|partition| TopicPartition { topic: topic.clone(), partition }).collect())
    })
}

/// The partition with this index among `all` partitions of a topic.
pub fn partition(topic: &str, all: &[TopicPartition], index: u32) -> Result<TopicPartition, CliError> {
    all.get(index as usize).cloned().ok_or_else(|| {
        let why = format!("topic {topic:?} has partitions 0 to {}", all.len().saturating_sub(1));
        CliError::new(format!("invalid partition {index}"), why, ErrorCode::UnknownPartition)
    })
}

/// One offset of each partition, in order.
pub fn offsets<'a>(
    client: &'a Client,
    partitions: &'a [TopicPartition],
    at: At,
) -> BoxFuture<'a, Result<Vec<Option<i64>>, CliError>> {
    Box::pin(async move {
        let query = |p: &TopicPartition| OffsetQuery { topic: p.topic.clone(), partition: p.partition, at };
        let queries: Vec<_> = partitions.iter().map(query).collect();
        let found = client.list_offsets(&queries).await?;
        Ok(found.into_iter().map(|r| r.offset).collect())
    })
}
