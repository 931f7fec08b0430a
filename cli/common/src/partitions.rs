//! A topic's partitions and their offsets.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_client::{At, Client, OffsetQuery, TopicPartition};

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
