//! What users did with one partition or queue, and what they saw of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use super::{Request, Span, Timeline};

/// A setting that removes records or holds them back. Its values are milliseconds, unless it says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    /// The age at which a record may go.
    Retention,
    /// A record may go once so many bytes follow it.
    RetentionBytes,
    /// The age at which compaction may remove a record. A topic without this setting is not compacted.
    CompactionLag,
    /// The age at which compaction may remove the last record of a key, if that is a tombstone.
    TombstoneRetention,
    /// A queue's time to live. A message keeps the one that applied at its send (Q11).
    Ttl,
    /// The delay of the messages that have none of their own.
    Delay,
}

impl Setting {
    /// The key by which users set it.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::Retention => "retention.ms",
            Self::RetentionBytes => "retention.bytes",
            Self::CompactionLag => "min.compaction.lag.ms",
            Self::TombstoneRetention => "delete.retention.ms",
            Self::Ttl => "queue.ttl.ms",
            Self::Delay => "queue.delay.ms",
        }
    }
}

/// A record or message that was sent, and may be stored.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    /// Its age counts from the beginning of this span.
    pub sent: Span,
    /// Where it was acknowledged. A record without an offset is never missed, but may replace others.
    pub offset: Option<i64>,
    /// Its key, in a compacted topic.
    pub key: Option<u64>,
    /// Whether it deletes that key.
    pub is_tombstone: bool,
    /// The most that it counts towards a size limit.
    pub bytes: u64,
    /// The message's own time to live.
    pub ttl_ms: Option<u64>,
    /// The message's own delay.
    pub delay_ms: Option<u64>,
}

impl Record {
    /// A plain record that is not acknowledged yet.
    #[must_use]
    pub fn sent_at(began: Duration) -> Self {
        let sent = Span::since(began);
        Self { sent, offset: None, key: None, is_tombstone: false, bytes: 0, ttl_ms: None, delay_ms: None }
    }
}

/// A user's request to remove records: a truncation, a purge, or a worker's acknowledgement.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The offsets that it may remove, if they were sent before it took effect.
    pub offsets: Range<i64>,
    /// When it was requested.
    pub span: Span,
}

/// A reader's list of everything that is there.
#[derive(Clone, Debug)]
pub struct Observation {
    /// From before its first request until after its last response.
    pub during: Range<Duration>,
    /// The offsets that it found.
    pub present: BTreeSet<i64>,
    /// It says nothing about this offset and later ones. `i64::MAX` if the reader reached the end.
    pub end: i64,
}

/// A message that a worker received.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    /// Its index in [`Account::records`].
    pub record: usize,
    /// After the response arrived.
    pub at: Duration,
}

/// The history of one partition or queue, in true time. A setting that is not recorded removes nothing.
#[derive(Clone, Debug, Default)]
pub struct Account {
    /// What users requested.
    pub settings: BTreeMap<Setting, Timeline<u64>>,
    /// What they sent, except what is known not to be stored.
    pub records: Vec<Record>,
    /// What they asked to remove.
    pub removals: Vec<Removal>,
    /// What they found, in order.
    pub observations: Vec<Observation>,
    /// What they received.
    pub deliveries: Vec<Delivery>,
}

impl Account {
    /// The account of a partition or queue that was created with these settings.
    #[must_use]
    pub fn created_with(settings: &[(Setting, u64)]) -> Self {
        let span = Span { began: Duration::ZERO, ended: Duration::ZERO, is_final: true };
        let timeline = |value| Timeline(vec![Request { value, span, succeeded: true }]);
        let all = [(Setting::Delay, 0)].iter().chain(settings);
        Self {
            settings: all.map(|(setting, value)| (*setting, timeline(*value))).collect(),
            ..Self::default()
        }
    }

    /// Records a change that is about to be requested. It counts as possible for ever, unless [`Self::confirm_change`] follows.
    pub fn begin_change(&mut self, setting: Setting, value: u64, at: Duration) {
        let request = Request { value, span: Span::since(at), succeeded: false };
        self.settings.entry(setting).or_default().0.push(request);
    }

    /// Records that the latest change of `setting` has succeeded.
    pub fn confirm_change(&mut self, setting: Setting, span: Span) {
        if let Some(request) = self.settings.get_mut(&setting).and_then(|timeline| timeline.0.last_mut()) {
            (request.span, request.succeeded) = (span, true);
        }
    }
}
