//! Decides how a partition's cursor moves. Pure.
//!
//! A batch is stored as an attempt before it is sent, and its sequence number follows from the offset that it must get. The
//! source therefore accepts one batch for each position, whichever run sends it, and its log shows which one that was.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_record::{ProducerFields, Record};
use tidemill_types::{
    Offset, Version,
    mirror::revert::{
        MAX_REVERT_ATTEMPTS, MAX_REVERT_POSITIONS, RevertAttempt, RevertCursor, RevertProducer,
    },
};

/// The local offsets that groups have committed in a partition. No batch spans one.
pub(super) type Cuts = BTreeSet<Offset>;

/// What the source has from the cursor on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail {
    /// Its high watermark.
    pub(super) end: Offset,
    /// The first batch, unless there is none or the source has deleted it.
    pub(super) batch: Option<TailBatch>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TailBatch {
    pub(super) producer: i64,
    pub(super) next: Offset,
    /// That of its last record, unless compaction has emptied it.
    pub(super) fingerprint: Option<u64>,
}

/// The cursor of a partition that was promoted at `end`.
pub(super) fn initial(end: Offset) -> RevertCursor {
    RevertCursor {
        version: Version(0),
        local: end,
        source: end,
        producer: None,
        attempts: Vec::new(),
        positions: BTreeMap::new(),
        end: None,
        is_finished: false,
    }
}

/// It is stored, so it must not change. It leaves out the timestamp, which the source may replace.
pub(super) fn fingerprint(record: &Record) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325;
    for field in
        [&record.key, &record.value].into_iter().chain(record.headers.iter().map(|header| &header.value))
    {
        let length = field.as_ref().map_or(u64::MAX, |bytes| bytes.len() as u64);
        for byte in length.to_be_bytes().iter().chain(field.as_deref().unwrap_or_default()) {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    hash
}

/// Adds an attempt, and returns the producer's fields for its batch.
pub(super) fn propose(
    cursor: &mut RevertCursor,
    producer: RevertProducer,
    attempt: RevertAttempt,
) -> ProducerFields {
    if !cursor.attempts.contains(&attempt) {
        cursor.attempts.drain(..cursor.attempts.len().saturating_sub(MAX_REVERT_ATTEMPTS - 1));
        cursor.attempts.push(attempt);
    }
    (cursor.producer, cursor.end) = (Some(producer), None);
    let sequence = (cursor.source.0 - producer.origin.0) & i64::from(i32::MAX);
    ProducerFields {
        id: producer.id,
        epoch: producer.epoch,
        base_sequence: i32::try_from(sequence).unwrap_or(0),
    }
}

/// Moves the cursor past an attempt that the source has accepted.
pub(super) fn confirm(cursor: &mut RevertCursor, attempt: RevertAttempt, cuts: &Cuts) {
    let passed = cuts.range(cursor.local..).take_while(|cut| **cut <= attempt.first);
    for cut in passed.take(MAX_REVERT_POSITIONS.saturating_sub(cursor.positions.len())) {
        cursor.positions.insert(*cut, cursor.source);
    }
    (cursor.local, cursor.source) = (attempt.until, Offset(cursor.source.0 + i64::from(attempt.count)));
    cursor.attempts.clear();
}

/// Confirms the attempt that the source has accepted, if any. Returns false if no attempt explains where the source ends.
pub(super) fn reconcile(cursor: &mut RevertCursor, tail: Tail, cuts: &Cuts) -> bool {
    if tail.end == cursor.source {
        return true;
    }
    let is_own =
        |batch: TailBatch| batch.next == tail.end && cursor.producer.is_some_and(|p| p.id == batch.producer);
    let fitting =
        || cursor.attempts.iter().filter(|attempt| cursor.source.0 + i64::from(attempt.count) == tail.end.0);
    // Only attempts of one record can have the same count. If that record is gone, the earliest choice loses nothing.
    let seen = tail.batch.and_then(|batch| batch.fingerprint);
    let same =
        fitting().filter(|attempt| Some(attempt.fingerprint) == seen).max_by_key(|attempt| attempt.until);
    let accepted = same.or_else(|| fitting().min_by_key(|attempt| attempt.until));
    let Some(&accepted) = accepted.filter(|_| tail.batch.is_none_or(is_own)) else { return false };
    confirm(cursor, accepted, cuts);
    true
}

/// The closest local offset up to `position` whose place at the source is known, and that place. The cursor is at the end.
pub(super) fn translate(cursor: &RevertCursor, promoted: Offset, position: Offset) -> (Offset, Offset) {
    if position <= promoted {
        (position, position)
    } else if position >= cursor.local {
        (position, cursor.source)
    } else {
        cursor
            .positions
            .range(..=position)
            .next_back()
            .map_or((promoted, promoted), |(here, source)| (*here, *source))
    }
}
