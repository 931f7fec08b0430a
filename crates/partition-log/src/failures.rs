//! What keeps failing in the partition logs of a broker. A log that works has no entry, and so needs no memory here.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_transaction::Isolation;
use tidemill_types::{EntryId, Epoch, Offset, PartitionId};

/// The time between two repetitions of a read that failed.
const RETRY_READ_AFTER: Duration = Duration::from_secs(2);

/// What a log cannot do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// Take the partition over, which reads and writes wait for.
    Takeover,
    /// Get appended records acknowledged.
    Write,
    /// Read the records at some offset.
    Read,
    /// Move ledgers to object storage.
    Upload,
    /// Compact the partition.
    Compaction,
}

/// An activity of a log that has not succeeded since it first failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of its log.
    pub epoch: Epoch,
    /// What fails.
    pub activity: Activity,
    /// The time from the first failure to the latest one.
    pub lasted: Duration,
    /// The latest error.
    pub error: String,
}

/// One partition in one epoch.
pub(crate) type LogId = (PartitionId, Epoch);

/// How far a log's writes are: its high watermark and the last acknowledged entry of its open ledger.
pub(crate) type Position = (Offset, EntryId);

/// The arguments of a read.
#[derive(Clone, Copy)]
pub(crate) struct Read {
    pub(crate) offset: Offset,
    pub(crate) isolation: Isolation,
}

struct Entry {
    since: Duration,
    latest: Duration,
    error: String,
    /// Where the writes are stuck.
    position: Option<Position>,
    /// The read to repeat, unless that is being done now.
    read: Option<Read>,
}

impl Entry {
    fn new(now: Duration, error: &str) -> Self {
        Self { since: now, latest: now, error: error.to_owned(), position: None, read: None }
    }
}

/// The failures of all logs. Times are those of the boot clock.
#[derive(Default)]
pub struct Failures(Mutex<BTreeMap<LogId, BTreeMap<Activity, Entry>>>);

impl Failures {
    /// The failures that have lasted at least this long, in order of partition.
    #[must_use]
    pub fn lasting(&self, at_least: Duration) -> Vec<Failure> {
        let mut found = Vec::new();
        for (&(partition, epoch), entries) in &*self.0.lock() {
            for (&activity, entry) in entries {
                let lasted = entry.latest.saturating_sub(entry.since);
                if lasted >= at_least {
                    found.push(Failure { partition, epoch, activity, lasted, error: entry.error.clone() });
                }
            }
        }
        found
    }

    fn with<T>(&self, log: LogId, f: impl FnOnce(&mut BTreeMap<Activity, Entry>) -> T) -> T {
        let mut logs = self.0.lock();
        let mut entries = logs.remove(&log).unwrap_or_default();
        let result = f(&mut entries);
        if !entries.is_empty() {
            logs.insert(log, entries);
        }
        result
    }

    /// Records a failed attempt.
    pub(crate) fn failed(&self, log: LogId, activity: Activity, now: Duration, error: &str) {
        self.with(log, |entries| {
            let entry = entries.entry(activity).or_insert_with(|| Entry::new(now, error));
            entry.latest = now;
            error.clone_into(&mut entry.error);
        });
    }

    /// The activity has succeeded, or is no longer needed.
    pub(crate) fn clear(&self, log: LogId, activity: Activity) {
        self.with(log, |entries| entries.remove(&activity));
    }

    /// The log is gone.
    pub(crate) fn forget(&self, log: LogId) {
        self.0.lock().remove(&log);
    }

    /// Records what the log waits for at a maintenance tick. The wait counts as a failure until the position changes. Returns
    /// whether the log has any failure.
    pub(crate) fn waiting(&self, log: LogId, now: Duration, wait: Option<(Activity, Position)>) -> bool {
        self.with(log, |entries| {
            entries.retain(|activity, entry| entry.position.is_none_or(|at| wait == Some((*activity, at))));
            if let Some((activity, position)) = wait {
                let why = "the bookies or the metadata quorum do not respond";
                let entry = entries.entry(activity).or_insert_with(|| Entry::new(now, why));
                (entry.latest, entry.position) = (now, Some(position));
            }
            !entries.is_empty()
        })
    }

    /// Gives the reason for the log's current wait, if it has one.
    pub(crate) fn explain_wait(&self, log: LogId, why: &str) {
        self.with(log, |entries| {
            for entry in entries.values_mut().filter(|entry| entry.position.is_some()) {
                why.clone_into(&mut entry.error);
            }
        });
    }

    /// Remembers a read that failed, unless an earlier one still fails.
    pub(crate) fn read_failed(&self, log: LogId, now: Duration, read: Read, error: &str) {
        self.with(log, |entries| {
            entries
                .entry(Activity::Read)
                .or_insert_with(|| Entry { read: Some(read), ..Entry::new(now, error) });
        });
    }

    /// The read to repeat, if that is due. The caller must report the result to [`Self::read_repeated`].
    pub(crate) fn claim_read(&self, log: LogId, now: Duration) -> Option<Read> {
        let mut logs = self.0.lock();
        let entry = logs.get_mut(&log)?.get_mut(&Activity::Read)?;
        if now < entry.latest + RETRY_READ_AFTER { None } else { entry.read.take() }
    }

    pub(crate) fn read_repeated(&self, log: LogId, now: Duration, read: Read, error: Option<String>) {
        self.with(log, |entries| {
            if let (Some(entry), Some(error)) = (entries.remove(&Activity::Read), error) {
                entries.insert(Activity::Read, Entry { latest: now, error, read: Some(read), ..entry });
            }
        });
    }
}
