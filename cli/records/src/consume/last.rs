//! `--last`: where the last records of a partition begin.

use std::{collections::VecDeque, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_common::{error::CliError, partitions::offsets};
use tidemill_client::{At, Client, Event, RecordFilter, TopicPartition};

use crate::{
    events::trouble,
    source::{Source, Step},
    stable_ends::stable_ends,
};

/// Partitions that are searched at once.
const CONCURRENCY: usize = 16;

/// A source that begins with the last `count` records of each partition that `filter` takes.
pub(super) async fn open(
    client: &Client,
    partitions: Vec<TopicPartition>,
    count: u32,
    follow: bool,
    filter: &RecordFilter,
) -> Result<Source, CliError> {
    let ends = if follow {
        offsets(client, &partitions, At::Latest).await?
    } else {
        stable_ends(client, &partitions).await?
    };
    let starts = offsets(client, &partitions, At::Earliest).await?;
    let searches = partitions.into_iter().zip(starts).zip(ends).map(|((partition, start), end)| async move {
        let (start, end) = (start.unwrap_or(0), end.unwrap_or(0));
        let first = search(client, &partition, start, end, count, filter).await?;
        Ok::<_, CliError>((partition, first, end))
    });
    Source::between(client, stream::iter(searches).buffered(CONCURRENCY).try_collect().await?, follow)
}

/// Compaction, transactions and the filter leave offsets without records, so the search goes further back until it has enough.
async fn search(
    client: &Client,
    partition: &TopicPartition,
    start: i64,
    end: i64,
    count: u32,
    filter: &RecordFilter,
) -> Result<i64, CliError> {
    let mut span = i64::from(count);
    if start >= end {
        return Ok(end);
    }
    loop {
        let from = end.saturating_sub(span).max(start);
        let mut source = Source::between(client, vec![(partition.clone(), from, end)], false)?;
        let mut last = VecDeque::new();
        while let Step::Events(events) = source.next(Duration::from_secs(1)).await? {
            for event in events {
                match event {
                    Event::Batch(mut batch) => {
                        batch.records.keep_matching(filter);
                        last.extend(batch.records.iter().map(|record| record.offset));
                    }
                    Event::Gap(_) => {}
                    other => trouble(other)?,
                }
            }
            last.drain(..last.len().saturating_sub(count as usize));
        }
        if last.len() == count as usize || from == start {
            return Ok(last.front().copied().unwrap_or(end));
        }
        span = span.saturating_mul(4);
    }
}
