//! Finds a reason for each record that disappeared. Where the time or the outcome of a request is uncertain, the cluster gets the
//! benefit of the doubt.

use std::{collections::BTreeMap, fmt, ops::Range, time::Duration};

use super::{Account, Delivery, Record, Setting};

/// Why a record was allowed to disappear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// A user removed it.
    Requested,
    /// It was older than the retention.
    Retention,
    /// The records after it filled the size limit.
    Size,
    /// A later record has its key, and it was older than the compaction lag.
    Replaced,
    /// It was a tombstone, and was kept for long enough.
    Tombstone,
    /// Its time to live had ended.
    Expired,
}

/// Something that happened although nothing allowed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// An acknowledged record disappeared.
    Deleted {
        /// Its offset.
        offset: i64,
        /// When it was sent.
        sent: Duration,
        /// When a reader missed it.
        missed: Duration,
    },
    /// A message was delivered before its delay had ended.
    DeliveredEarly {
        /// When it was sent.
        sent: Duration,
        /// The shortest delay that may apply to it.
        delay: Duration,
        /// When a worker received it.
        received: Duration,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deleted { offset, sent, missed } => {
                write!(f, "offset {offset} was sent at {sent:?} and gone at {missed:?}, which nothing allows")
            }
            Self::DeliveredEarly { sent, delay, received } => {
                write!(
                    f,
                    "a message was sent at {sent:?} with a delay of {delay:?}, and delivered at {received:?}"
                )
            }
        }
    }
}

/// What the oracle found in an account.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The number of records that disappeared for each reason.
    pub removed: BTreeMap<Reason, usize>,
    /// The number of deliveries that waited for their delay.
    pub delayed: usize,
    /// Deletions first, then deliveries.
    pub violations: Vec<Violation>,
}

impl Account {
    /// Checks every disappearance and every delivery. The cluster's time may be off by `tolerance`.
    #[must_use]
    pub fn verdict(&self, tolerance: Duration) -> Verdict {
        let mut verdict = Verdict::default();
        for record in &self.records {
            let Some(offset) = record.offset else { continue };
            let Some(gone) = self.disappearance(record, offset) else { continue };
            match self.reason(record, offset, &gone, tolerance) {
                Some(reason) => *verdict.removed.entry(reason).or_default() += 1,
                None => {
                    let (sent, missed) = (record.sent.began, gone.end);
                    verdict.violations.push(Violation::Deleted { offset, sent, missed });
                }
            }
        }
        for &Delivery { record, at: received } in &self.deliveries {
            let record = &self.records[record];
            let (sent, delay) = (record.sent.began, self.delay(record, received));
            if received + tolerance < sent.saturating_add(delay) {
                verdict.violations.push(Violation::DeliveredEarly { sent, delay, received });
            } else if !delay.is_zero() {
                verdict.delayed += 1;
            }
        }
        verdict
    }

    /// From the last moment at which the record was certainly there to the first at which it certainly was not.
    fn disappearance(&self, record: &Record, offset: i64) -> Option<Range<Duration>> {
        let mut last_seen = record.sent.began;
        for observation in &self.observations {
            if observation.present.contains(&offset) {
                last_seen = last_seen.max(observation.during.start);
            } else if record.sent.ended < observation.during.start && offset < observation.end {
                return Some(last_seen..observation.during.end);
            }
        }
        None
    }

    fn reason(
        &self,
        record: &Record,
        offset: i64,
        gone: &Range<Duration>,
        tolerance: Duration,
    ) -> Option<Reason> {
        let sent = record.sent;
        let is_older =
            |ms, at: Duration| sent.began.saturating_add(Duration::from_millis(ms)) <= at + tolerance;
        let outlived = |setting| self.values(setting, gone.start, gone.end).any(|(ms, at)| is_older(ms, at));
        let later = |at: Duration| {
            let follows =
                move |other: &&Record| other.sent.began <= at && other.offset.is_none_or(|o| o > offset);
            self.records.iter().filter(follows)
        };
        let is_requested = self.removals.iter().any(|removal| {
            removal.offsets.contains(&offset)
                && removal.span.began <= gone.end
                && sent.began <= removal.span.horizon()
        });
        let overflows = self
            .values(Setting::RetentionBytes, gone.start, gone.end)
            .any(|(limit, at)| later(at).map(|other| other.bytes).sum::<u64>() >= limit);
        let is_compactable = record.key.is_some() && outlived(Setting::CompactionLag);
        // The queue chooses a time to live by the append time, which may be off.
        let queue_ttls =
            self.values(Setting::Ttl, sent.began.saturating_sub(tolerance), sent.ended + tolerance);
        let mut ttls = queue_ttls.map(|(ms, _)| ms).chain(record.ttl_ms);
        let reasons = [
            (Reason::Requested, is_requested),
            (Reason::Retention, outlived(Setting::Retention)),
            (Reason::Size, overflows),
            (Reason::Replaced, is_compactable && later(gone.end).any(|other| other.key == record.key)),
            (
                Reason::Tombstone,
                is_compactable && record.is_tombstone && outlived(Setting::TombstoneRetention),
            ),
            (Reason::Expired, ttls.any(|ms| is_older(ms, gone.end))),
        ];
        reasons.into_iter().find(|(_, applies)| *applies).map(|(reason, _)| reason)
    }

    /// The shortest delay that a message may have had.
    fn delay(&self, record: &Record, received: Duration) -> Duration {
        let of_queue = self.values(Setting::Delay, record.sent.began, record.sent.horizon().min(received));
        Duration::from_millis(record.delay_ms.or_else(|| of_queue.map(|(ms, _)| ms).min()).unwrap_or(0))
    }

    fn values(
        &self,
        setting: Setting,
        from: Duration,
        to: Duration,
    ) -> impl Iterator<Item = (u64, Duration)> {
        self.settings.get(&setting).into_iter().flat_map(move |timeline| timeline.between(from, to))
    }
}
