//! The topics and queues of the scenario, with their settings and the changes to them.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{Client, ClientError, v1};
use tokio::time::sleep;

use super::{LIST_PAUSE, Run, queue, topic::Log};
use crate::oracle::{Account, Setting};

/// Outlasts a run, but not most jumps of a clock.
pub(super) const LONG_MS: u64 = 120_000;
/// The time to live of the queue with delays.
const HOUR_MS: u64 = 3_600_000;
/// With few keys, most records are replaced. With many, an early tombstone stays the last record of its key.
const KEYS: [u64; 2] = [4, 9];

enum Kind {
    Topic(Log),
    /// Nobody receives its messages, so they stay until they expire.
    IdleQueue,
    /// A worker acknowledges its messages once their delays have ended.
    DelayQueue,
}

/// A topic with one partition, or a queue.
pub(super) struct Subject {
    pub(super) name: &'static str,
    pub(super) account: Mutex<Account>,
    kind: Kind,
    /// Those that it is created with.
    settings: Vec<(Setting, u64)>,
    /// If there are any, the first setting changes between its initial value and these.
    other_values: Vec<u64>,
}

impl Subject {
    pub(super) fn all(rng: &mut StdRng) -> [Self; 5] {
        use Setting::{CompactionLag, Delay, Retention, TombstoneRetention, Ttl};
        let new = |name, kind, settings: &[(Setting, u64)], other_values: &[u64]| Self {
            name,
            account: Mutex::new(Account::created_with(settings)),
            kind,
            settings: settings.to_vec(),
            other_values: other_values.to_vec(),
        };
        let topic = |name, keys, settings: &[(Setting, u64)], other_values: &[u64]| {
            new(name, Kind::Topic(Log::new(name, keys)), settings, other_values)
        };
        let keys = KEYS[rng.random_range(0..KEYS.len())];
        let tombstone_ms = if rng.random_bool(0.5) { 1_000 } else { LONG_MS };
        let mut short = || rng.random_range(3_000..7_000);
        [
            topic("recent", 0, &[(Retention, short())], &[short(), LONG_MS]),
            topic("archive", 0, &[(Retention, LONG_MS)], &[]),
            topic("profiles", keys, &[(CompactionLag, short()), (TombstoneRetention, tombstone_ms)], &[]),
            new("offers", Kind::IdleQueue, &[(Ttl, short())], &[short(), LONG_MS]),
            new("reminders", Kind::DelayQueue, &[(Delay, short()), (Ttl, HOUR_MS)], &[0, short()]),
        ]
    }

    /// Those of the restore scenario: a topic whose retention is extended after the backup, one whose retention stays, one that is
    /// undeleted, one that is deleted, and a queue whose time to live is extended.
    pub(super) fn for_restores(short_ms: u64) -> [Self; 5] {
        let new = |name, kind, setting: (Setting, u64)| Self {
            name,
            account: Mutex::new(Account::created_with(&[setting])),
            kind,
            settings: vec![setting],
            other_values: Vec::new(),
        };
        let topic = |name, ms| new(name, Kind::Topic(Log::new(name, 0)), (Setting::Retention, ms));
        [
            topic("extended", short_ms),
            topic("expiring", short_ms),
            topic("undeleted", HOUR_MS),
            topic("deleted", HOUR_MS),
            new("offers", Kind::IdleQueue, (Setting::Ttl, short_ms)),
        ]
    }

    /// A topic in which no record is ever due.
    pub(super) fn keeping_everything(name: &'static str) -> Self {
        let (account, kind) = (Mutex::new(Account::created_with(&[])), Kind::Topic(Log::new(name, 0)));
        Self { name, account, kind, settings: Vec::new(), other_values: Vec::new() }
    }

    pub(super) fn has_worker(&self) -> bool {
        matches!(self.kind, Kind::DelayQueue)
    }

    /// Whether a reader has listed all of it since `time`.
    pub(super) fn is_listed_since(&self, time: Duration) -> bool {
        self.account.lock().observations.iter().any(|seen| seen.during.start >= time && seen.end == i64::MAX)
    }

    pub(super) async fn create(&self, client: &Client) -> Result<(), ClientError> {
        let settings = self.settings.iter().map(|(setting, value)| pair(*setting, *value));
        if let Kind::Topic(log) = &self.kind {
            return client
                .admin()
                .create_topic(self.name, 1, settings.chain(log.config()), true)
                .await
                .map(drop);
        }
        let (name, settings) = (self.name.to_owned(), settings.collect());
        client
            .queues()
            .create(v1::CreateQueueRequest { name, settings, ..Default::default() })
            .await
            .map(drop)
    }

    /// Deletes a topic. Its records stay until the purge.
    pub(super) async fn delete(&self, run: &Run, purge_after_ms: i64) -> Result<()> {
        let topics =
            vec![v1::TopicDeletion { name: self.name.to_owned(), purge_after_ms, ..Default::default() }];
        let response =
            run.client.control().delete_topics(v1::DeleteTopicsRequest { topics, dry_run: false }).await?;
        let done = response.results.first().map(v1::DeletionResult::done);
        ensure!(done == Some(v1::DeletionDone::Tombstoned), "{} is not deleted: {response:?}", self.name);
        Ok(())
    }

    /// Declares a topic again with its first settings, which undeletes it. It fails if the topic was purged.
    pub(super) async fn undelete(&self, run: &Run) -> Result<()> {
        let Kind::Topic(log) = &self.kind else { return Ok(()) };
        let config =
            self.settings.iter().map(|(setting, value)| pair(*setting, *value)).chain(log.config()).collect();
        let topics =
            vec![v1::TopicWish { name: self.name.to_owned(), partitions: 1, config, ..Default::default() }];
        let request = v1::ApplyTopicsRequest { topics, ..Default::default() };
        let response = run.client.control().apply_topics(request).await?;
        let done = response.results.first().map(v1::TopicResult::done);
        let is_kept = matches!(
            done,
            Some(v1::TopicDone::Undeleted | v1::TopicDone::Changed | v1::TopicDone::Unchanged)
        );
        ensure!(is_kept, "{} cannot be undeleted: {response:?}", self.name);
        Ok(())
    }

    pub(super) async fn write(self: Arc<Self>, run: Arc<Run>, rng: StdRng) -> Result<()> {
        match &self.kind {
            Kind::Topic(log) => Box::pin(log.write(&run)).await,
            Kind::IdleQueue | Kind::DelayQueue => {
                queue::send(&self, &run, rng).await;
                Ok(())
            }
        }
    }

    /// Writes one more record to a topic. Compaction spares the last ledger, which can hold every record after an outage.
    pub(super) async fn extend(&self, run: &Run) -> Result<()> {
        let Kind::Topic(log) = &self.kind else { return Ok(()) };
        Box::pin(log.probe(run)).await
    }

    /// Lists what is there, once.
    pub(super) async fn list(&self, run: &Run) -> Result<()> {
        match &self.kind {
            Kind::Topic(log) => Box::pin(log.list(run, &self.account)).await,
            Kind::IdleQueue | Kind::DelayQueue => queue::list(self, run).await,
        }
    }

    /// Lists what is there, until the run ends.
    pub(super) async fn watch(self: Arc<Self>, run: Arc<Run>) -> Result<()> {
        loop {
            sleep(LIST_PAUSE).await;
            if let Err(error) = self.list(&run).await {
                run.trace.line(format_args!("deletion: cannot list {}: {error:#}", self.name));
            }
        }
    }

    /// Changes the first setting while the writes last. A retention then gets its initial value, so that records expire in every run.
    pub(super) async fn change(self: Arc<Self>, run: Arc<Run>, mut rng: StdRng) -> Result<()> {
        let (setting, initial) = self.settings[0];
        let (mut values, mut current) = (self.other_values.clone(), initial);
        while !values.is_empty() && run.pause(&mut rng, 2_500..7_000).await {
            let index = rng.random_range(0..values.len());
            std::mem::swap(&mut current, &mut values[index]);
            if let Err(error) = self.alter(&run, setting, current).await {
                run.trace.line(format_args!("deletion: {error}"));
            }
        }
        if setting == Setting::Retention && !values.is_empty() {
            self.alter(&run, setting, initial).await?;
        }
        Ok(())
    }

    pub(super) async fn alter(&self, run: &Run, setting: Setting, value: u64) -> Result<(), ClientError> {
        let (began, change) = (crate::now(), [pair(setting, value)]);
        self.account.lock().begin_change(setting, value, began);
        match self.kind {
            Kind::Topic(_) => drop(run.client.admin().alter_topic(self.name, 0, change).await?),
            Kind::IdleQueue | Kind::DelayQueue => {
                drop(run.client.queues().alter(self.name, change.into()).await?);
            }
        }
        let span = run.disturbances.span(began, crate::now());
        self.account.lock().confirm_change(setting, span);
        run.trace.line(format_args!("deletion: {setting:?} of {} is now {value}: {span:?}", self.name));
        Ok(())
    }
}

fn pair(setting: Setting, value: u64) -> (String, String) {
    (setting.key().to_owned(), value.to_string())
}
