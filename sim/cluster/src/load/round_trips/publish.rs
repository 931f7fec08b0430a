//! Many callers that publish to one partition, each with one request at a time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use tidemill_client::{
    At, Client, OffsetQuery,
    v1::{self, messages_client::MessagesClient},
};
use tokio::time::{Instant, sleep};

use super::ROUND_TRIP;
use crate::{hosts::PORT, settle::PATIENCE};

const NAME: &str = "published";
const CALLERS: u32 = 64;
/// Requests of each caller.
const ROUNDS: usize = 8;
/// The first of them, which are not measured.
const WARM_UP: usize = 2;

pub(super) struct Topic<'a> {
    client: &'a Client,
    /// The offset of every acknowledged record.
    offsets: Vec<i64>,
}

impl<'a> Topic<'a> {
    pub(super) async fn create(client: &'a Client) -> Result<Self> {
        client.admin().create_topic(NAME, 1, [("retention.ms".to_owned(), "-1".to_owned())], true).await?;
        Ok(Self { client, offsets: Vec::new() })
    }

    /// The name of the broker that owns the partition.
    pub(super) async fn owner(&self) -> Result<String> {
        let end = Instant::now() + PATIENCE;
        loop {
            let topics = self.client.admin().describe([NAME]).await?.topics;
            let mut owners = topics.into_iter().flat_map(|topic| topic.partitions).map(|p| p.owner_name);
            if let Some(owner) = owners.find(|name| !name.is_empty()) {
                return Ok(owner);
            }
            ensure!(Instant::now() < end, "the partition has no owner");
            sleep(ROUND_TRIP).await;
        }
    }

    /// Returns the latencies. Every request must succeed.
    pub(super) async fn publish_at(&mut self, broker: &str) -> Result<Vec<Duration>> {
        let connection = self.client.open_connection(&format!("{broker}:{PORT}"))?;
        let callers = (0..CALLERS).map(|caller| {
            let mut stub = MessagesClient::new(connection.clone());
            async move {
                // Callers that start together would share every batch.
                sleep(ROUND_TRIP / CALLERS * caller).await;
                let mut published = Vec::new();
                for _ in 0..ROUNDS {
                    let (began, records) = (Instant::now(), vec![v1::Record::default()]);
                    let request = v1::PublishRequest { topic: NAME.into(), records, ..Default::default() };
                    let result = stub.publish(request).await?.into_inner().results.pop();
                    published.push((result.context("a response has no result")?.offset, began.elapsed()));
                }
                anyhow::Ok(published)
            }
        });
        let mut latencies = Vec::new();
        for published in try_join_all(callers).await? {
            ensure!(published.is_sorted_by_key(|(offset, _)| *offset), "out of order: {published:?}");
            self.offsets.extend(published.iter().map(|(offset, _)| offset));
            latencies.extend(published.iter().skip(WARM_UP).map(|(_, latency)| latency));
        }
        Ok(latencies)
    }

    /// Checks that every offset of the partition was returned for exactly one record, and returns their number.
    pub(super) async fn check(mut self) -> Result<usize> {
        let query = OffsetQuery { topic: NAME.into(), partition: 0, at: At::Latest };
        let end = self.client.list_offsets(&[query]).await?.pop().and_then(|found| found.offset);
        let (end, records) = (end.context("the partition has no end")?, self.offsets.len());
        self.offsets.sort_unstable();
        ensure!(self.offsets.into_iter().eq(0..end), "{records} records do not match {end} offsets");
        Ok(records)
    }
}
