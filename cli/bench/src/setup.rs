//! The topic and the defaults that several benchmarks use.

use std::time::Duration;

use tidemill_cli_common::{
    error::CliError,
    output,
    partitions::{offsets, partitions},
};
use tidemill_client::{At, Client, ErrorCode, TopicPartition};

/// A reader that gets nothing for so long gives up, at least.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// Records per second of `bench e2e` without `--rate`: far from saturation, so that latency is that of the system and
/// not that of a queue.
pub(super) const E2E_RATE: u64 = 1_000;

/// The partitions of the topic, which is created when it is missing; each has an owner.
pub(super) async fn ensure(
    client: &Client,
    topic: &str,
    count: u32,
) -> Result<Vec<TopicPartition>, CliError> {
    match client.partitions(topic).await {
        Ok(found) if found != count => {
            output::note(&format!("note: topic {topic} exists with {found} partitions"));
        }
        Ok(_) => {}
        Err(e) if e.code == Some(ErrorCode::UnknownTopic) => {
            client.admin().create_topic(topic, count, [], true).await?;
        }
        Err(e) => return Err(e.into()),
    }
    let all = partitions(client, topic).await?;
    offsets(client, &all, At::Latest).await?;
    Ok(all)
}
