//! The order of the steps that append one partition. All I/O is behind [`Sides`], and the future can be dropped at any point.

use bytes::Bytes;
use tidemill_broker_core::RequestError;
use tidemill_record::BatchError;
use tidemill_types::{
    Offset,
    mirror::revert::{RevertCursor, RevertProducer},
};

use super::{
    batch::Packer,
    cursor::{self, Cuts, Tail},
};
use crate::tools::{
    reader::Item,
    run::{Result, refused, unavailable},
};

/// The quorum, the local log and the source, for one partition. After an error, a change may or may not have happened.
pub(super) trait Sides {
    async fn load(&self) -> Result<RevertCursor>;
    /// Returns false if the stored cursor has another version.
    async fn store(&self, cursor: &RevertCursor) -> Result<bool>;
    /// The first committed local record at or after `from`.
    async fn read(&mut self, from: Offset) -> Result<Option<&Item>>;
    async fn tail(&self, from: Offset) -> Result<Tail>;
    /// A producer ID and epoch that have not written this partition.
    async fn new_producer(&self) -> Result<(i64, i16)>;
    /// Returns the batch's offset, or `None` if the source has forgotten the producer.
    async fn send(&mut self, batch: Bytes) -> Result<Option<Offset>>;
}

/// What is appended.
pub(super) struct Goal<'a> {
    /// The final local end.
    pub(super) end: Offset,
    pub(super) cuts: &'a Cuts,
    /// The largest batch that the source accepts.
    pub(super) limit: usize,
}

/// Somebody else has written or truncated the source's partition.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("ends at offset {found} at the source instead of {expected}, so it was written or truncated there")]
pub(super) struct Foreign {
    expected: Offset,
    found: Offset,
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
pub(super) fn unpackable(error: BatchError) -> RequestError {
    refused(format!("a record cannot be written to the source: {error}"))
}

/// The cursor, after the attempt that the source has accepted. It changes nothing.
pub(super) async fn locate(sides: &impl Sides, cuts: &Cuts) -> Result<Result<RevertCursor, Foreign>> {
    let mut cursor = sides.load().await?;
    loop {
        let tail = sides.tail(cursor.source).await?;
        if cursor::reconcile(&mut cursor, tail, cuts) {
            return Ok(Ok(cursor));
        }
        // Another run may have appended more since the cursor was read.
        let latest = sides.load().await?;
        if latest.version == cursor.version {
            return Ok(Err(Foreign { expected: cursor.source, found: tail.end }));
        }
        cursor = latest;
    }
}

async fn save(sides: &impl Sides, cursor: &mut RevertCursor) -> Result<()> {
    if !sides.store(cursor).await? {
        return Err(unavailable("another revert is appending to the same partition"));
    }
    cursor.version.0 += 1;
    Ok(())
}

async fn pack(sides: &mut impl Sides, cursor: &RevertCursor, goal: &Goal<'_>) -> Result<Packer> {
    let (mut packer, mut from, mut stop) = (Packer::new(goal.limit), cursor.local, goal.end);
    while let Some(item) = sides.read(from).await?.filter(|item| item.offset < stop) {
        // Compaction may have changed what an open attempt had. A single record can be told from it afterwards.
        if !packer.add(item).map_err(unpackable)? || !cursor.attempts.is_empty() {
            break;
        }
        from = Offset(item.offset.0 + 1);
        stop = goal.cuts.range(from..).next().map_or(stop, |cut| stop.min(*cut));
    }
    Ok(packer)
}

/// Appends what the source lacks, and returns the final cursor. Call it again after an error that is retryable.
pub(super) async fn append(sides: &mut impl Sides, goal: &Goal<'_>) -> Result<Result<RevertCursor, Foreign>> {
    loop {
        let mut cursor = match locate(sides, goal.cuts).await? {
            Ok(cursor) if cursor.end != Some(goal.end) => cursor,
            settled => return Ok(settled),
        };
        loop {
            let packer = pack(sides, &cursor, goal).await?;
            let Some(attempt) = packer.attempt() else {
                cursor.end = Some(goal.end);
                save(sides, &mut cursor).await?;
                break;
            };
            let producer = if let Some(producer) = cursor.producer {
                producer
            } else {
                let (id, epoch) = sides.new_producer().await?;
                RevertProducer { id, epoch, origin: cursor.source }
            };
            let batch =
                packer.finish(Some(cursor::propose(&mut cursor, producer, attempt))).map_err(unpackable)?;
            save(sides, &mut cursor).await?;
            match sides.send(batch).await? {
                // If another run has added an attempt meanwhile, the next save fails.
                Some(offset) if offset == cursor.source && cursor.attempts.len() == 1 => {
                    cursor::confirm(&mut cursor, attempt, goal.cuts);
                }
                Some(_) => return Err(unavailable("checking which batch the source has accepted")),
                None => {
                    cursor.producer = None;
                    save(sides, &mut cursor).await?;
                    return Err(unavailable("the source has forgotten the revert's producer"));
                }
            }
        }
    }
}
