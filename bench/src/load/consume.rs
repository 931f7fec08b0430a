//! A replay through the Messages service's `Consume`.

use std::{collections::BTreeMap, time::Instant};

use anyhow::{Context, ensure};
use tidemill_client::{
    Client, ClientConfig,
    v1::{ConsumeRequest, messages_client::MessagesClient},
};
use tokio::time::timeout;

use crate::machine::job::PATIENCE;

/// Reads a topic with one stream and default settings, until it has `records` with a key. Fails unless every offset arrives once and in
/// order. Returns the seconds that it took.
pub(crate) async fn replay(address: &str, topic: &str, records: u64) -> anyhow::Result<f64> {
    let client = Client::connect(ClientConfig::new([address])).await?;
    let mut messages = MessagesClient::new(client.open_connection(address)?);
    let request = ConsumeRequest { topics: vec![topic.to_owned()], ..Default::default() };
    let begin = Instant::now();
    let mut stream = timeout(PATIENCE, messages.consume(request)).await??.into_inner();
    let mut next_offsets = BTreeMap::<u32, i64>::new();
    let mut read = 0;
    while read < records {
        let response = timeout(PATIENCE, stream.message()).await;
        let response = response.with_context(|| format!("timed out after {read} of {records} records"))??;
        for record in response.context("the stream ended")?.records {
            let next = next_offsets.entry(record.partition).or_default();
            ensure!(
                record.offset == *next,
                "partition {} returned offset {} instead of {next}",
                record.partition,
                record.offset
            );
            *next += 1;
            read += u64::from(record.key.is_some());
        }
    }
    Ok(begin.elapsed().as_secs_f64())
}
