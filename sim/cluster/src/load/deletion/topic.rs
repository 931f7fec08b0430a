//! The producer and the reader of a topic.

use std::time::Duration;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tidemill_client::At;
use tokio::sync::watch;

use super::Run;
use crate::{
    load::{self, Pace, Topic, Written, removed},
    oracle::Account,
    settle::ALIVE_WITHIN,
};

const PACE: Pace =
    Pace { pause: Duration::from_millis(600), patience: Duration::from_secs(20), compresses: false };
/// A read that gets nothing for so long reports what it has.
const READ_PATIENCE: Duration = Duration::from_secs(2);

/// A topic, and what was written to it.
pub(super) struct Log {
    topic: Topic,
    /// By the producer, and by the probes after it.
    written: [Written; 2],
}

impl Log {
    /// The topic is compacted if it has `keys`.
    pub(super) fn new(name: &'static str, keys: u64) -> Self {
        let topic =
            Topic { name, partitions: 1, producers: 1, keys, kept_bytes: 0, padding: 0, is_erased: false };
        Self { topic, written: Default::default() }
    }

    /// The settings that make removals prompt. Only closed ledgers are removed or compacted.
    pub(super) fn config(&self) -> Vec<(String, String)> {
        let mut config = vec![("roll.ms", "2000")];
        if self.topic.keys > 0 {
            config.extend([("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.1")]);
            // Otherwise a ledger stays open for a 32nd of the default retention.
            config.push(("retention.ms", "-1"));
        }
        config.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    pub(super) async fn write(&self, run: &Run) -> Result<()> {
        let (client, topic, written) = (run.client.clone(), self.topic.clone(), self.written[0].clone());
        load::produce(client, (topic, 0), PACE, run.stop.clone(), written, run.trace.clone()).await
    }

    pub(super) async fn probe(&self, run: &Run) -> Result<()> {
        load::probe(&run.client, &self.topic, &self.written[1], ALIVE_WITHIN, &run.trace).await
    }

    /// Reads the topic from offset 0, and brings `account` up to date.
    pub(super) async fn list(&self, run: &Run, account: &Mutex<Account>) -> Result<()> {
        let began = crate::now();
        let ends = watch::Sender::new(Some(load::offsets(&run.client, &self.topic, At::Latest).await?));
        let views = load::read(&run.client, &self.topic, &mut ends.subscribe(), READ_PATIENCE).await?;
        let view = views.get(&0).context("the partition was not read")?;
        let mut account = account.lock();
        account.records = removed::records(&self.topic, 0, &self.written);
        account.observations.push(removed::observation(view, began..crate::now()));
        Ok(())
    }
}
