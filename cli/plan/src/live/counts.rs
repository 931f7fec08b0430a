//! Counts the records that a change deletes. It reads offsets and sizes, and never a record.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use tidemill_cli_admin::queue::numbers::total;
use tidemill_cli_common::{from::now_ms, progress::plural};
use tidemill_client::{At, Client, ClientError, ErrorCode, OffsetQuery, v1};
use tidemill_types::{
    TopicConfig,
    cleanup::{OVERFLOW_REJECT, RETENTION_OVERFLOW},
    setting::Deletion,
};

use super::observation::Observation;

/// Topics and queues that are counted at once.
const AT_ONCE: usize = 32;

/// The part of a topic's records that a change deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Nothing,
    All,
    /// Those that exceed an age in ms, or a size of each partition.
    Beyond {
        age_ms: Option<i64>,
        bytes: Option<u64>,
    },
    /// It depends on their keys, or on what queues have settled.
    Unknown,
}

impl Part {
    /// For the `deletions` of a topic that gets the settings `after`, which name its retention.
    pub(super) fn of(deletions: &[Deletion], after: &TopicConfig) -> Self {
        let is_limit = |deletion: &Deletion| {
            deletion.key.starts_with("retention.")
                || (deletion.key == "cleanup.policy" && !after.cleanup.policy.compacts())
        };
        if deletions.is_empty() {
            Self::Nothing
        } else if deletions.iter().all(is_limit) {
            let changes = |key: &str| deletions.iter().any(|deletion| deletion.key != key);
            let refuses = after.settings.get(RETENTION_OVERFLOW) == Some(OVERFLOW_REJECT);
            Self::Beyond {
                age_ms: after.retention_ms.filter(|ms| *ms != i64::MAX && changes("retention.bytes")),
                bytes: after.retention_bytes.filter(|_| !refuses && changes("retention.ms")),
            }
        } else {
            Self::Unknown
        }
    }
}

/// Something whose records are counted.
pub(super) enum Measure {
    Topic {
        name: String,
        partitions: u32,
        part: Part,
    },
    /// A queue that can lose any of its messages.
    Queue(String),
}

impl Measure {
    pub(super) fn topic(topic: &v1::TopicState, part: Part) -> Self {
        Self::Topic { name: topic.name.clone(), partitions: topic.partitions, part }
    }
}

/// Counts the measures of all observations. An observation gets a total only if all of its measures could be counted.
pub(super) async fn fill(client: &Client, timeout: Duration, all: &mut [Observation]) {
    // Partitions without an owner must not cost one timeout each.
    let gave_up = &std::cell::Cell::new(false);
    let measures = all.iter().flat_map(|observation| &observation.measures);
    let one = |measure| async move {
        if !gave_up.get()
            && let Ok(counted) = tokio::time::timeout(timeout, Box::pin(count(client, measure))).await
        {
            return counted;
        }
        gave_up.set(true);
        Err(ClientError::new(ErrorCode::DeadlineExceeded, "the cluster did not respond in time"))
    };
    let results: Vec<_> = stream::iter(measures).map(one).buffered(AT_ONCE).collect().await;
    let mut results = results.into_iter();
    for observation in all.iter_mut().filter(|observation| !observation.measures.is_empty()) {
        let (mut lines, mut sum) = (Vec::new(), Some(0));
        for (measure, result) in observation.measures.iter().zip(&mut results) {
            sum = sum.zip(result.as_ref().ok()).map(|(sum, (lost, _))| sum + lost);
            lines.push(result.unwrap_or_else(|error| {
                let (Measure::Topic { name, .. } | Measure::Queue(name)) = measure;
                (u64::MAX, format!("The records of {name} cannot be counted: {}", error.message))
            }));
        }
        // A long list is cut, so the total and the largest losses come first.
        lines.sort_by_key(|(lost, _)| std::cmp::Reverse(*lost));
        if let Some(sum) = sum.filter(|_| lines.len() > 1) {
            observation.details.push(format!("In total, that is {}.", plural(sum, "record")));
        }
        observation.details.extend(lines.into_iter().map(|(_, line)| line));
        observation.records = sum;
    }
}

/// The number of deleted records, and a sentence about them.
async fn count(client: &Client, measure: &Measure) -> Result<(u64, String), ClientError> {
    let (name, partitions, part) = match measure {
        Measure::Topic { name, partitions, part } => (name, *partitions, *part),
        Measure::Queue(name) => {
            let Some(counts) = client.queues().describe(name).await?.counts else {
                return Err(ClientError::new(ErrorCode::NotReady, "the queue reports no counts"));
            };
            let held = total(&counts);
            return Ok((held, format!("Queue {name} has {}.", plural(held, "message"))));
        }
    };
    let (held, lost) = of_topic(client, name, partitions, part).await?;
    let share = match part {
        Part::Nothing => "none of them".to_owned(),
        Part::All => format!("all {lost}"),
        Part::Beyond { .. } => format!("about {lost} of them now"),
        Part::Unknown => format!("up to {lost} of them"),
    };
    Ok((lost, format!("Topic {name} has {}, and the change deletes {share}.", plural(held, "record"))))
}

/// How many offsets a topic has, and how many of them are in `part`.
pub(super) async fn of_topic(
    client: &Client,
    name: &str,
    partitions: u32,
    part: Part,
) -> Result<(u64, u64), ClientError> {
    let topic: Arc<str> = name.into();
    // The starts are read before the ends, so that retention cannot move a start past its end in between.
    let list = async |at: At| {
        let query = |partition| OffsetQuery { topic: topic.clone(), partition, at };
        client.list_offsets(&(0..partitions).map(query).collect::<Vec<_>>()).await
    };
    let starts = list(At::Earliest).await?;
    let cuts = match part {
        Part::Beyond { age_ms: Some(ms), .. } => {
            list(At::Timestamp(now_ms().saturating_sub(ms).max(0))).await?
        }
        _ => starts.clone(),
    };
    let ends = list(At::Latest).await?;
    let (mut held, mut lost) = (0, 0);
    for ((start, kept), end) in starts.iter().zip(&cuts).zip(&ends) {
        let (first, last) = (start.offset.unwrap_or(0), end.offset.unwrap_or(0));
        let records = u64::try_from(last - first).unwrap_or(0);
        let mut deleted = match part {
            Part::All | Part::Unknown => records,
            _ => u64::try_from(kept.offset.unwrap_or(last) - first).unwrap_or(0),
        };
        if let Part::Beyond { bytes: Some(limit), .. } = part
            && deleted < records
        {
            let tiers = client.admin().describe_tiers(name, start.partition).await?;
            deleted = deleted.max(records.saturating_sub(fitting(&tiers, limit)));
        }
        held += records;
        lost += deleted.min(records);
    }
    Ok((held, lost))
}

/// How many records of a partition's average size fit into `limit` bytes.
fn fitting(tiers: &v1::PartitionTiers, limit: u64) -> u64 {
    let (records, bytes) = if tiers.local_bytes >= tiers.offloaded_bytes {
        (tiers.high_watermark - tiers.local_start, tiers.local_bytes)
    } else {
        (tiers.offloaded_end - tiers.log_start, tiers.offloaded_bytes)
    };
    let fitting = (u128::try_from(records).unwrap_or(0) * u128::from(limit)).checked_div(bytes.into());
    fitting.and_then(|records| u64::try_from(records).ok()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_limit_is_converted_with_the_larger_tier() {
        let local = v1::PartitionTiers { high_watermark: 100, local_bytes: 1_000, ..Default::default() };
        assert_eq!(fitting(&local, 250), 25);
        let offloaded =
            v1::PartitionTiers { local_start: 90, offloaded_end: 90, offloaded_bytes: 4_500, ..local };
        assert_eq!(fitting(&offloaded, 250), 5);
        assert_eq!(fitting(&v1::PartitionTiers::default(), 250), u64::MAX);
    }
}
