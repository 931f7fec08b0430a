//! Reads the committed records of one partition on demand, from whichever broker owns it.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{Isolation, OffsetSpec, Record, StreamStart},
    deadline::Deadline,
    error::RequestError,
    memory::Charge,
};
use tidemill_types::{Offset, PartitionId};
use tokio::time::{Instant, sleep};

use super::{
    chunk::{Chunk, Room, Stop},
    fetch::{FetchTerms, fetch},
};
use crate::messages::Messages;

/// The pause after a failed fetch.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long fetched records are kept for a reader that is not ready for them.
const KEEP: Duration = Duration::from_secs(10);
/// One read returns about this much, or one larger record.
const READ_BYTES: usize = 64 << 10;
/// The last record is looked for among this many offsets in turn, because markers and aborted records can follow it.
const LAST_RECORD_SPANS: [i64; 3] = [1, 4, 256];

/// A position in a partition. It reads as the broker, so the caller checks the grants and charges the quotas.
pub struct Cursor {
    messages: Arc<Messages>,
    id: PartitionId,
    topic: Arc<str>,
    next: Offset,
    /// Earlier records are skipped. Unlike `next`, it can be after the end of the partition.
    first: Offset,
    /// What was fetched ahead, and when.
    ahead: Option<(Chunk, Arc<Charge>, Instant)>,
}

impl Cursor {
    /// How long it keeps memory that others wait for.
    pub const YIELD_AFTER: Duration = Duration::from_millis(50);

    /// Fails with a retryable error while the partition has no owner.
    pub async fn open(
        messages: Arc<Messages>,
        ctx: &RequestContext,
        (id, topic): (PartitionId, Arc<str>),
        start: StreamStart,
    ) -> Result<Self, RequestError> {
        let spec = match start {
            StreamStart::Time(ms) => OffsetSpec::Timestamp(ms.max(0)),
            StreamStart::Ago(age) => {
                let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                OffsetSpec::Timestamp(messages.node.clock().realtime_ms().saturating_sub(age_ms).max(0))
            }
            _ => OffsetSpec::Earliest,
        };
        let found = messages.reads.partition_offsets(ctx, &[(id, OffsetSpec::Latest), (id, spec)]).await;
        let [end, from] =
            <[_; 2]>::try_from(found).map_err(|_| RequestError::unexpected_response("find an offset"))?;
        let (end, from) = (end?, from?);
        let mut cursor = Self { messages, id, topic, next: from, first: Offset(0), ahead: None };
        cursor.first = match start {
            StreamStart::First | StreamStart::Time(_) | StreamStart::Ago(_) => from.min(end),
            StreamStart::Next => end,
            StreamStart::Offset(offset) => offset.max(from),
            StreamStart::Last => ctx.deadline.bound(cursor.find_last(from, end)).await??,
        };
        cursor.seek(cursor.first.min(end));
        Ok(cursor)
    }

    async fn find_last(&mut self, start: Offset, end: Offset) -> Result<Offset, RequestError> {
        for span in LAST_RECORD_SPANS {
            self.seek(Offset(end.0 - span).max(start));
            let mut last = None;
            while self.next < end {
                let records = self.read(usize::MAX).await?;
                last = records.iter().map(|(offset, _)| *offset).rfind(|offset| *offset < end).or(last);
            }
            if let Some(last) = last {
                return Ok(last);
            }
        }
        Ok(end)
    }

    /// Continues at an offset that is not after the end, and frees its memory.
    pub fn seek(&mut self, offset: Offset) {
        (self.next, self.ahead) = (offset, None);
    }

    /// Frees what was fetched ahead if it is old or others wait for the memory. Returns whether it still has some; the caller
    /// must then repeat the call within [`Self::YIELD_AFTER`].
    pub fn yield_memory(&mut self) -> bool {
        let keep = if self.messages.consume_budget.is_exhausted() { Self::YIELD_AFTER } else { KEEP };
        self.ahead.take_if(|(.., fetched_at)| fetched_at.elapsed() >= keep);
        self.ahead.is_some()
    }

    /// Returns up to `count` records, or none after a short wait. They share their buffers and their charge with what was
    /// fetched ahead. It fails only if a retry would not help.
    pub fn read(&mut self, count: usize) -> BoxFuture<'_, Result<Vec<(Offset, Record)>, RequestError>> {
        Box::pin(async move {
            if self.ahead.is_none() {
                self.fetch_ahead().await?;
            }
            let Some((chunk, ..)) = &mut self.ahead else { return Ok(Vec::new()) };
            let (mut part, _, stop) =
                chunk.take(&mut Room { records: count, bytes: READ_BYTES, is_empty: true });
            self.next = chunk.next;
            part.records.retain(|(offset, _)| *offset >= self.first);
            match stop {
                Stop::Unreadable(error) if part.records.is_empty() => return Err(error),
                Stop::ChunkEmpty if part.records.is_empty() => self.ahead = None,
                _ => {}
            }
            Ok(part.records)
        })
    }

    async fn fetch_ahead(&mut self) -> Result<(), RequestError> {
        if let Some(owner) = self.messages.router.owner_of(self.id) {
            let (ctx, wanted) =
                (RequestContext::system(Deadline::NONE), [(self.id, self.topic.clone(), self.next)]);
            let terms = FetchTerms::new(Isolation::ReadCommitted);
            let mut fetched = fetch(&self.messages, &ctx, &owner, &wanted, &terms).await?;
            self.ahead = fetched.chunks.pop().map(|chunk| (chunk, fetched.charge, Instant::now()));
            let Some((partition, error)) = fetched.failed.pop() else { return Ok(()) };
            tracing::debug!(%partition, %error, "cannot read a stream yet");
        }
        sleep(RETRY_DELAY).await;
        Ok(())
    }
}
