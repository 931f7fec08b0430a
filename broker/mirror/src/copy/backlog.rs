//! How long a compacted partition's missing records have waited, across takeovers. It does no I/O.
//!
//! An owner that stays behind leaves a note in the quorum, and the next owner continues from it. Without a note, the copy was
//! about current at its last append. A quiet partition gets a note too, because its last append is long ago.

use std::time::Duration;

use tidemill_types::{
    Offset,
    mirror::{Backlog, MAX_BACKLOG_SAMPLES},
};

use super::{follower::Moment, lag::Lag};

/// A note is renewed this many times in `delete.retention.ms`, which limits how much it overstates.
const NOTES_PER_RETENTION: u32 = 16;
/// The same for a quiet partition. A new owner overstates its wait by at most this part of `delete.retention.ms`.
const QUIET_NOTES_PER_RETENTION: u32 = 4;
/// The quiet partitions that a broker copies for one mirror store at most one note in this time, on average.
const QUIET_NOTE_SPACING: Duration = Duration::from_secs(1);
/// The time of a sample that only shows where a quiet log ended. A restored log that ends earlier counts from its last append.
const UNKNOWN_MS: i64 = 0;
/// The least time between two notes, and the least lag that gets one.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// A lag of this much always gets a note.
const MAX_UNNOTED: Duration = Duration::from_secs(30);
/// The same for a first copy, whose exemption only a note preserves.
const MAX_UNNOTED_FIRST_COPY: Duration = Duration::from_secs(1);
/// The samples that the partitions of a topic share. Each has at least one.
const SAMPLES_PER_TOPIC: usize = 32_768;

/// What the quorum should store for the partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Note {
    Store(Backlog),
    Clear,
}

/// How many partitions share the limits on notes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sharing {
    /// Those of the topic.
    pub(super) in_topic: u32,
    /// Those that this broker copies for the mirror.
    pub(super) on_broker: u32,
}

#[derive(Debug)]
pub(super) struct Waiting {
    /// As [`Backlog::samples`], for what the source had before this owner first heard from it.
    inherited: Vec<(Offset, i64)>,
    /// When an earlier owner last knew the source's end, until this one knows it.
    earlier_contact_ms: Option<i64>,
    /// The log has never caught up. Its wait is not limited, because a large topic could otherwise never be copied.
    is_first_copy: bool,
    /// Whether the quorum may have a note.
    is_stored: bool,
    /// The contact time of that note, if it is certain and still describes the copy.
    noted_ms: Option<i64>,
    /// The durable end, and about when the log reached it.
    last_append: Option<(Offset, i64)>,
}

pub(super) fn elapsed(from_ms: i64, to_ms: i64) -> Option<Duration> {
    u64::try_from(to_ms.saturating_sub(from_ms)).ok().map(Duration::from_millis)
}

fn note_interval(retention: Duration) -> Duration {
    MIN_INTERVAL.max(retention / NOTES_PER_RETENTION)
}

/// At most `limit` samples. A merged one has the earlier time, so no wait is understated.
fn thinned(samples: Vec<(Offset, i64)>, limit: usize) -> Vec<(Offset, i64)> {
    let times = || samples.iter().map(|(_, ms)| *ms);
    let span = times().max().unwrap_or(0).saturating_sub(times().min().unwrap_or(0));
    let spacing = (span / i64::try_from(limit).unwrap_or(1)).saturating_add(1);
    let mut kept: Vec<(Offset, i64)> = Vec::new();
    for (end, ms) in samples {
        match kept.last_mut() {
            Some((last, since)) if ms.saturating_sub(*since) < spacing => *last = end,
            _ => kept.push((end, ms)),
        }
    }
    kept
}

impl Waiting {
    /// For a log that ends at `end`, was last written at `last_append_ms`, and has the note `stored`.
    pub(super) fn new(end: Offset, last_append_ms: Option<i64>, stored: Option<&Backlog>) -> Self {
        let noted_ms = stored.map(|note| note.contact_ms);
        let known =
            |&(end, ms): &(Offset, i64)| (end, last_append_ms.filter(|_| ms == UNKNOWN_MS).unwrap_or(ms));
        Self {
            inherited: stored.iter().flat_map(|note| &note.samples).map(known).collect(),
            last_append: last_append_ms.map(|ms| (end, ms)),
            earlier_contact_ms: noted_ms.or(last_append_ms),
            is_first_copy: end == Offset(0) || stored.is_some_and(|note| note.is_first_copy),
            is_stored: stored.is_some(),
            noted_ms,
        }
    }

    pub(super) fn is_first_copy(&self) -> bool {
        self.is_first_copy
    }

    /// The source has reported its high watermark.
    pub(super) fn hear(&mut self, source_end: Offset) {
        if let Some(ms) = self.earlier_contact_ms.take()
            && self.inherited.last().is_none_or(|(last, _)| *last < source_end)
        {
            self.inherited.push((source_end, ms));
        }
    }

    /// The record at the local end has this timestamp, so nothing that is missing is older.
    pub(super) fn starts_at(&mut self, timestamp_ms: i64) {
        for (_, ms) in &mut self.inherited {
            *ms = timestamp_ms.max(*ms);
        }
    }

    /// The copy has everything that the source lets it read.
    pub(super) fn catch_up(&mut self) {
        if std::mem::take(&mut self.is_first_copy) {
            self.noted_ms = None;
        }
    }

    /// For how long the source has had records after `end`.
    pub(super) fn waited(&self, lag: &Lag, end: Offset, at: Moment) -> Option<Duration> {
        let own = lag.oldest_after(end).map(|since| at.now - since);
        let inherited = self.inherited.iter().find(|(sampled, _)| *sampled > end);
        own.max(inherited.and_then(|(_, ms)| elapsed(*ms, at.wall_ms)))
    }

    /// Whether a wait of this length gets a note that the quorum does not have yet.
    pub(super) fn lacks_note(&self, waited: Duration, retention: Duration) -> bool {
        self.noted_ms.is_none() && waited >= MAX_UNNOTED.min(note_interval(retention))
    }

    /// How often the note of a log that ends at `end` is renewed, if it has been quiet for so long.
    fn quiet_interval(
        &mut self,
        end: Offset,
        retention: Duration,
        sharing: Sharing,
        contact_ms: i64,
    ) -> Option<Duration> {
        self.last_append.take_if(|(known, _)| *known != end);
        let (_, since_ms) = *self.last_append.get_or_insert((end, contact_ms));
        let interval = (retention / QUIET_NOTES_PER_RETENTION)
            .max(MIN_INTERVAL)
            .max(QUIET_NOTE_SPACING * sharing.on_broker);
        (end > Offset(0) && interval < retention && elapsed(since_ms, contact_ms)? >= interval)
            .then_some(interval)
    }

    /// The change that is due for a log that is durable up to `end`. `retention` is the
    /// source's `delete.retention.ms`, if it compacts. Call [`Self::noted`] once the quorum has stored the change.
    pub(super) fn next_note(
        &mut self,
        lag: &Lag,
        (end, sharing): (Offset, Sharing),
        retention: Option<Duration>,
        at: Moment,
    ) -> Option<Note> {
        let contact_ms = at.wall_ms_of(lag.last_contact()?);
        let interval = note_interval(retention.unwrap_or_default());
        let limit = if self.is_first_copy { MAX_UNNOTED_FIRST_COPY } else { MAX_UNNOTED.min(interval) };
        // A lag that stays near the limit must not store and clear in turn.
        let limit = if self.is_stored { limit / 2 } else { limit };
        let waited = self.waited(lag, end, at);
        let is_behind =
            waited.is_some_and(|waited| waited >= limit || (self.is_first_copy && self.is_stored));
        let quiet = self.quiet_interval(end, retention.unwrap_or_default(), sharing, contact_ms);
        let Some(interval) = (is_behind && retention.is_some()).then_some(interval).or(quiet) else {
            self.noted_ms = None;
            return self.is_stored.then_some(Note::Clear);
        };
        if self.noted_ms.is_some_and(|ms| elapsed(ms, contact_ms).is_none_or(|age| age < interval)) {
            return None;
        }
        let known = self.inherited.last().map_or(end, |(last, _)| end.max(*last));
        let own = lag.samples_after(known).map(|(sampled, since)| (sampled, at.wall_ms_of(since)));
        let samples = self.inherited.iter().copied().filter(|(sampled, _)| *sampled > end).chain(own);
        let share = (SAMPLES_PER_TOPIC / sharing.in_topic.max(1) as usize).clamp(1, MAX_BACKLOG_SAMPLES);
        let mut samples = thinned(samples.collect(), share);
        if samples.is_empty() {
            samples.push((end, UNKNOWN_MS));
        }
        self.is_stored = true;
        Some(Note::Store(Backlog { is_first_copy: self.is_first_copy, contact_ms, samples }))
    }

    /// The quorum has stored `note`.
    pub(super) fn noted(&mut self, note: &Note) {
        match note {
            Note::Store(stored) if stored.is_first_copy == self.is_first_copy => {
                self.noted_ms = Some(stored.contact_ms);
            }
            Note::Store(_) => {}
            Note::Clear => self.is_stored = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thinning_keeps_the_last_offset_and_never_makes_a_record_younger() {
        let samples: Vec<_> = (0..100).map(|n| (Offset(10 * n + 10), 1_000 * n)).collect();
        let quarters = [(250, 0), (500, 25_000), (750, 50_000), (1_000, 75_000)];
        assert_eq!(thinned(samples.clone(), 4), quarters.map(|(end, ms)| (Offset(end), ms)));
        assert_eq!(thinned(samples, 1), [(Offset(1_000), 0)]);
    }
}
